// What uses the disk of the head's store, and its unused files, the largest first.
import { $, element, list, paragraph, render, table, warning } from "./elements.js";
import { count, size, time, total } from "./text.js";
import { describeKept, warnOfRemoval, warnOfSearch } from "./warnings.js";

const SHOWN = 100;
const SHARES = {
    booted: "booted", unused_images: "unused images", unused_files: "unused files", of_site: "files of the site",
    kept: "kept", trash: "trash", other: "outside the store", free: "free",
};
// The sorted files of each answer. A store can have very many, and the page is drawn for each event.
const sorted = new WeakMap();
const bySize = (a, b) => b.size - a.size || (a.filename < b.filename ? -1 : 1);

export function drawFiles(view) {
    const answer = view.state.get("unused");
    const { data: unused = [], meta } = answer.value ?? {};
    const unmanaged = meta?.unmanaged ?? { files: 0, largest: [] };
    if (answer.value && view.selected.size)
        view.selected = view.selected.intersection(new Set([...unused, ...unmanaged.largest].map(file => file.filename)));
    render($("disk"), describeDisk(view.state.get("disk").value?.data, unmanaged.bytes ?? 0));
    drawList(view, "unused", unused, meta, answer.value ? "A cleanup would remove nothing." : view.caption(answer));
    drawList(view, "unmanaged", unmanaged.largest, unmanaged, "");
    $("of-site").hidden = !unmanaged.files;
    render($("search-warnings"), meta && warnOfSearch(view, meta));
    const filenames = [...view.selected];
    const moveAll = tell => moveToTrash(view, "DELETE", "/head/files/unused", null, tell);
    const moveSelected = tell => moveToTrash(view, "POST", "/head/files/remove", { filenames }, tell);
    render($("file-actions"), view.state.report && [
        meta && filenames.length > 0 && view.button(`Move ${count(filenames.length, "file")} to the trash`, "", moveSelected),
        unused.length > 0 && view.button("Move all to the trash", "", moveAll),
        view.button("Rescan", "the store", () => view.state.refresh(), { writer: null }),
    ]);
}

function drawList(view, id, files, totals, caption) {
    if (!sorted.has(files))
        sorted.set(files, files.toSorted(bySize));
    const rows = sorted.get(files).filter((file, i) => i < SHOWN || view.selected.has(file.filename)).map(file => ({
        key: file.filename,
        cells: [checkbox(view, file.filename), file.filename, file.kind, size(file.size), time(file.modified)],
    }));
    render($(id), table(["", "File", "Kind", "Size", "Modified"], rows, caption));
    const more = totals?.files > SHOWN ? `, the ${SHOWN} largest are shown` : "";
    $(`${id}-size`).textContent = files.length ? total(totals) + more : "";
}

function checkbox(view, filename) {
    const onchange = event => {
        view.selected[event.target.checked ? "add" : "delete"](filename);
        view.redraw();
    };
    return element("input", { type: "checkbox", "aria-label": filename, checked: view.selected.has(filename), onchange });
}

// As `cw-headctl files rm`: the request is a dry run, and its answer is sent back as the plan.
async function moveToTrash(view, method, path, body, tell) {
    const { agent } = view.state;
    const plan = await agent.request(method, `${path}?dry_run=1`, body);
    const { meta } = plan;
    const kept = body && describeKept(view, meta.kept, "Stays", meta.kept_total);
    if (!plan.data.length)
        return tell(paragraph("Nothing to move."), kept);
    if (meta.blocked)
        return tell(warnOfSearch(view, meta), paragraph("Nothing was moved. Fix that, or select the files one by one."));
    const content = [
        meta.refused && warning(`This looks like a mistake: ${meta.refused}`),
        warnOfSearch(view, meta),
        warnOfRemoval(meta),
        list(plan.data.toSorted(bySize), file => `${file.filename}, ${size(file.size)}`),
        kept,
        !meta.above_watermark && paragraph("Files can be restored from the trash. The disk gets the space back when they expire."),
    ];
    const promise = meta.refused ? "I have checked that no node needs these files" : "";
    if (!await view.confirm(`Move ${total(meta)} to the trash of ${view.name}?`, content, "Move", promise))
        return;
    // The agent cannot tell that the files of a plan were named one by one. Its dry run has allowed them.
    const force = meta.refused || meta.blockers ? "?force=1" : "";
    try {
        for await (const done of agent.postPlan(`/head/files/remove${force}`, plan, ["filename", "modified"])) {
            done.data.forEach(file => view.selected.delete(file.filename));
            tell(paragraph(`Moved to the trash: ${total(done.meta)}.`), describeKept(view, done.kept, "Not moved"), warnOfRemoval(done.meta));
        }
    } catch (failure) {
        if (failure.answer?.code !== "suspicious")
            throw failure;
        tell(warning("The agent has refused to go on, because the store or the objects have changed. Try again to see why."));
    }
    tell(kept);
}

// The agent's share of the unused files includes those of the site, which no cleanup takes.
function describeDisk(usage, siteBytes) {
    if (!usage)
        return null;
    const ofSite = Math.min(siteBytes, usage.unused_files.bytes);
    const divided = { ...usage, unused_files: usage.unused_files.bytes - ofSite, of_site: ofSite };
    const shares = Object.entries(SHARES).map(([key, title]) => ({ key, title, bytes: divided[key].bytes ?? divided[key] }));
    const parts = shares.filter(({ bytes }) => bytes).map(({ key, title, bytes }) => {
        // Cockpit's policy forbids the attribute `style`, so another width needs a new element.
        const width = 1000 * bytes / usage.size;
        const part = element("span", { "data-key": `${key} ${width}`, class: key, title: `${title}: ${size(bytes)}` });
        part.style.flexGrow = width;
        return part;
    });
    return [
        element("div", { class: "bar", role: "img", "aria-label": `${size(usage.free)} of ${size(usage.size)} are free` }, parts),
        list(shares, ({ key, title, bytes }) => [element("span", { class: key }), `${title} `, element("b", {}, size(bytes))]),
    ];
}
