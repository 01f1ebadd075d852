// The unused files of the head's store, and its trash, the largest files first.
import { button, code, confirm, count, element, message, renderTable, size, time, render } from "./elements.js";

const SHOWN = 100;
const $ = id => document.getElementById(id);
const selected = () => [...document.querySelectorAll("#unused td input:checked")].map(box => box.value);

// Resolves to whether both lists could be read.
export async function renderFiles(agent, perform, nameOf) {
    const areRead = await Promise.all([
        list(agent, nameOf, "/head/files/unused", $("unused"), $("unused-size"), ["", "File", "Kind", "Size", "Modified"],
            file => [checkbox(file), file.filename, file.kind, size(file.size), time(file.modified)],
            "A cleanup would remove nothing.", renderUnmanaged),
        list(agent, nameOf, "/head/files/trash", $("trash"), $("trash-size"), ["File", "Size", "Removed", ""],
            file => [file.filename, size(file.size), time(file.removed), restore(file, perform)], "The trash is empty."),
    ]);
    renderRemove();
    return areRead.every(Boolean);
}

const checkbox = ({ filename }) =>
    element("input", { type: "checkbox", value: filename, "aria-label": filename, onchange: renderRemove });

const restore = ({ filename, slot }, perform) => button("Restore", filename, () =>
    perform(`restore ${filename}`, "POST", "/head/files/restore", { filenames: [filename], slot }));

async function list(agent, nameOf, path, table, total, titles, cells, empty, renderMeta = () => {}) {
    const { head } = agent;
    try {
        const { data, meta } = await agent.request("GET", path);
        if (agent.head !== head)
            return false;
        const rows = data.sort((a, b) => b.size - a.size).slice(0, SHOWN).map(file => ({ cells: cells(file) }));
        renderTable(table, titles, rows, empty);
        const more = data.length > SHOWN ? `, the ${SHOWN} largest are shown` : "";
        total.textContent = data.length ? `${count(meta.files, "file")}, ${size(meta.bytes)}${more}` : "";
        renderMeta(meta);
        return true;
    } catch (error) {
        render(table, element("caption", {}, message(error.message, error.steps, nameOf)));
        total.textContent = "";
        renderMeta({});
        return false;
    }
}

function renderUnmanaged({ unmanaged }) {
    $("unmanaged").hidden = !unmanaged?.files;
    if (unmanaged?.files)
        render($("unmanaged"), element("span", {},
            `Files of the site, which no cleanup takes: ${count(unmanaged.files, "file")}, ${size(unmanaged.bytes)}. `,
            "To see them, run this on that head: ", code("cw-headctl files unused")));
}

function renderRemove() {
    const files = selected().length;
    $("remove").disabled = !document.querySelector("#unused input");
    $("remove").textContent = `Move ${files ? count(files, "file") : "all"} to the trash`;
}

export function setUpFiles(perform) {
    renderRemove();
    $("remove").addEventListener("click", async () => {
        const filenames = selected(), what = filenames.length ? count(filenames.length, "file") : "all unused files";
        const text = "Files can be restored from the trash. The disk gets the space back when they expire.";
        if (!await confirm(`Move ${what} to the trash?`, text, filenames, "Move"))
            return;
        if (filenames.length)
            await perform("remove the files", "POST", "/head/files/remove", { filenames });
        else
            await perform("remove the unused files", "DELETE", "/head/files/unused");
    });
}
