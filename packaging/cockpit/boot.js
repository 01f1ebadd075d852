// The boot configurations: the image that each asks for, what the heads serve, and the way back to a former version.
import { $, badge, element, list, paragraph, render, table, warning } from "./elements.js";
import { count, message, nameOf, time } from "./text.js";

const SHOWN = 100;
const OBSTACLES = {
    "image-gone": "Its image was deleted.",
    "image-changed": "Its image has other content by now.",
    "file-gone": "One of its files is on no head any more.",
};

export function drawBootconfigs(view) {
    const answer = view.state.get("bootconfigs");
    const setsAnswer = view.state.get("sets");
    const sets = new Map(setsAnswer.value?.data.filter(set => set.url).map(set => [set.uid, set]));
    const isBehind = uid => Object.keys(sets.get(uid)?.behind ?? {}).length > 0;
    const bootconfigs = Object.entries(answer.value?.data ?? {})
        .sort(([uid, one], [otherUid, other]) => isBehind(otherUid) - isBehind(uid) || one.name.localeCompare(other.name));
    const nameImage = imageNamer(view);
    const rows = bootconfigs.slice(0, SHOWN).map(([uid, { name, image }]) => {
        const set = sets.get(uid);
        return {
            key: uid,
            isBad: set && Object.keys(set.behind).length > set.awaiting.length,
            cells: [
                [element("b", {}, name), element("div", { class: "dim" }, set?.url)],
                [image ? nameImage(image) : "–", set && describeServed(set)],
                set ? describeActive(set) : setsAnswer.value ? "–" : view.caption(setsAnswer),
                element("div", { class: "actions" }, view.button("History", name, tell => showHistory(view, uid, name, tell), { writer: null })),
            ],
        };
    });
    const caption = answer.value ? "There are no boot configurations." : view.caption(answer);
    render($("sets"), table(["Boot configuration", "Image", "Active on", ""], rows, caption));
    const active = sets.size && `${[...sets.keys()].filter(uid => !isBehind(uid)).length} of ${sets.size} active on all heads`;
    const more = bootconfigs.length > SHOWN && `${SHOWN} of ${count(bootconfigs.length, "boot configuration")} are shown`;
    $("sets-size").textContent = [active, more].filter(Boolean).join(", ");
}

function imageNamer(view) {
    const images = new Map(view.state.get("images").value?.data.map(image => [image.uid, image.name]));
    return uid => images.get(uid) ?? uid;
}

function describeServed({ other_images: others = {}, in_force: current }) {
    const served = new Set(Object.values(others).map(({ name, filename }) => name ?? `the file ${filename}`));
    const nodes = current.length ? "some nodes" : "nodes";
    return served.size > 0 && element("span", { class: "failed" }, ` (${nodes} get ${[...served].sort().join(", ")})`);
}

// Heads with the same reason share a line.
function describeActive({ in_force: current, behind, awaiting }) {
    const lines = [...Map.groupBy(Object.keys(behind), uid => behind[uid])].map(([reason, uids]) => {
        const isPending = uids.every(uid => awaiting.includes(uid));
        return element("div", { class: isPending ? "dim" : "failed" }, `${isPending ? "pending" : "not"} on ${uids.map(nameOf).join(", ")}: ${reason}`);
    });
    return [`${current.length} of ${current.length + Object.keys(behind).length}`, lines];
}

async function showHistory(view, uid, name, tell) {
    const answer = await view.state.own.request("GET", `/bootconfig/${uid}/history`);
    const stale = view.describeStale(view.state.own);
    const rows = answer.data.toReversed().map(version => {
        const { number, at, by, current, changed, refused, obstacle } = version;
        const values = { ...version, image: version.image_name ?? version.image };
        const back = element("button", { value: number, "aria-label": `Roll back to version ${number}` }, "Roll back");
        return {
            isBad: refused,
            cells: [
                [`${number ?? "–"} `, current && badge("current", "ok")],
                at ? [time(at), by && element("div", { class: "dim" }, by)] : "unknown",
                [changed.map(field => element("div", {}, `${field}: ${formatValue(values[field])}`)),
                    refused && element("div", { class: "failed" }, `Refused: ${refused}`),
                    obstacle && element("div", { class: "dim" }, OBSTACLES[obstacle] ?? obstacle)],
                number && !current && !obstacle && !stale && element("div", { class: "actions" }, back),
            ],
        };
    });
    const content = [stale && warning(stale), element("table", {}, table(["Version", "Made", "Changed", ""], rows))];
    const number = await view.ask(`History of ${name}, for all heads`, content);
    if (number)
        await rollBack(view, uid, number, tell);
}

const formatValue = value => value?.filename ?? (value || "–");

// The ETag ties the rollback to the values that the dialog shows.
async function rollBack(view, uid, number, tell) {
    const { own } = view.state;
    const { data: { [uid]: before }, etag } = await own.request("GET", `/bootconfig/${uid}`);
    const send = flags => own.request("POST", `/bootconfig/${uid}/rollback?to=${number}${flags}`, null, { "If-Match": etag });
    const nameImage = imageNamer(view);
    const describe = ({ data: { fields, restored }, meta: { warnings = [], warning_steps: steps = {} } = {} }) => [
        list(Object.keys(fields), field => {
            const [from, to] = [before[field], fields[field]].map(value => formatValue(field === "image" ? nameImage(value) : value));
            return `${field}: from ${from} to ${to}`;
        }),
        restored.map(filename => paragraph(`From the trash of ${view.ownName}: ${filename}`)),
        warnings.map(text => warning("Warning: ", message(text, steps[text]))),
    ];
    try {
        const plan = await send("&dry_run=1");
        if (!Object.keys(plan.data.fields).length)
            return tell(paragraph(`Nothing changed: ${before.name} has these values already.`));
        if (await view.confirm(`Roll back ${before.name} to version ${number}, from ${view.ownName} for all heads?`, describe(plan), "Roll back"))
            tell(paragraph(`Rolled back to version ${number}.`), describe(await send("")));
    } catch (failure) {
        if (failure.answer?.code !== "stale")
            throw failure;
        tell(warning(`Nothing was rolled back, because ${before.name} has changed meanwhile. Open its history again.`));
    }
}
