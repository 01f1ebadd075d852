// The services of the head, those with a problem first.
import { $, badge, code, element, paragraph, render, table } from "./elements.js";
import { time } from "./text.js";

const LEVELS = ["failed", "warning", "ok"];
const isAvailable = ({ state }) => state === "ready" || state === "idle";

export function drawServices(view) {
    const answer = view.state.get(`services ${view.state.report?.uid}`);
    const services = (answer.value ?? [])
        .toSorted((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level) || a.name.localeCompare(b.name));
    const rows = services.map(service => ({
        key: service.name,
        isBad: service.level === "failed",
        cells: [
            [element("b", {}, service.name), element("div", { class: "dim" }, service.description)],
            badge(service.state, service.level !== "ok" || isAvailable(service) ? service.level : "off"),
            [view.message(service.reason, service.reason_steps),
                service.command && element("div", {}, view.message(service.command, service.command_steps))],
            time(service.since),
            service.enabled,
            element("div", { class: "actions" }, buttons(view, service)),
        ],
    }));
    const caption = answer.value ? "There are no services." : view.caption(answer);
    render($("services"), table(["Service", "State", "Reason", "Since", "At boot", ""], rows, caption));
    const expected = services.filter(service => service.expected);
    $("up").textContent = answer.value ? `${expected.filter(isAvailable).length} of ${expected.length} ready` : "";
}

function buttons(view, { name, possible_actions: verbs }) {
    const change = status => tell => changeServices(view, { status, services: [name] }, tell);
    const stop = async tell => {
        if (await view.confirm(`Stop ${name} on ${view.name}?`, paragraph("It stays down until it is started again."), "Stop"))
            await change("stop")(tell);
    };
    const byVerb = {
        start: view.button("Start", name, change("start"), { writer: null }),
        restart: view.button("Restart", name, change("restart"), { writer: null }),
        // Without the agent, this page could not start it again.
        stop: !name.startsWith("clusterware-head-agent") && view.button("Stop", name, stop, { writer: null }),
    };
    return verbs.map(verb => byVerb[verb]);
}

// Sends a request, and tells of each action that was not done. The table shows the others.
export async function changeServices(view, body, tell) {
    const { data: results } = await view.state.agent.request("POST", "/head/services", body).catch(failure => {
        if (!failure.answer?.data)
            throw failure;
        return failure.answer;
    });
    for (const { name, actions } of results) {
        for (const { action, result, detail, detail_steps: steps, journal } of actions.filter(one => one.result !== "done")) {
            const logs = ["cw-headctl", ...view.head ? ["--head", view.head] : [], "services", "logs", quote(name)];
            tell(element("p", { class: "failed" }, `Cannot ${action} ${name}: `, view.message(detail ?? result, steps)),
                journal.map(line => element("div", {}, element("samp", {}, line))),
                paragraph("To see why: ", code(logs.join(" "))));
        }
    }
}

// The name of a unit can have a backslash, but no quotation mark.
const quote = name => name.includes("\\") ? `'${name}'` : name;
