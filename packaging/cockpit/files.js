// The unused files of the head's store, and its trash, the largest files first.
import { button, confirm, count, element, message, renderTable, size, time, render } from "./elements.js";

const SHOWN = 100;
const TITLES = ["", "File", "Kind", "Size", "Modified"];
const $ = id => document.getElementById(id);
const selected = () => [...document.querySelectorAll(":is(#unused, #unmanaged) td input:checked")].map(box => box.value);

// Resolves to whether both lists could be read.
export async function renderFiles(agent, perform, nameOf) {
    const areRead = await Promise.all([
        list(agent, nameOf, "/head/files/unused", $("unused"), $("unused-size"), TITLES, fileCells,
            "A cleanup would remove nothing.", renderUnmanaged),
        list(agent, nameOf, "/head/files/trash", $("trash"), $("trash-size"), ["File", "Size", "Removed", ""],
            file => [file.filename, size(file.size), time(file.removed), restore(file, perform)], "The trash is empty."),
    ]);
    renderRemove();
    return areRead.every(Boolean);
}

const checkbox = ({ filename }) =>
    element("input", { type: "checkbox", value: filename, "aria-label": filename, onchange: renderRemove });

const fileCells = file => [checkbox(file), file.filename, file.kind, size(file.size), time(file.modified)];

const restore = ({ filename, slot }, perform) => button("Restore", filename, () =>
    perform(`restore ${filename}`, "POST", "/head/files/restore", { filenames: [filename], slot }));

async function list(agent, nameOf, path, table, total, titles, cells, empty, renderMeta = () => {}) {
    const { head } = agent;
    try {
        const { data, meta } = await agent.request("GET", path);
        if (agent.head !== head)
            return false;
        renderFileTable(table, total, titles, cells, empty, data, meta);
        renderMeta(meta);
        return true;
    } catch (error) {
        render(table, element("caption", {}, message(error.message, error.steps, nameOf)));
        total.textContent = "";
        renderMeta({});
        return false;
    }
}

function renderFileTable(table, total, titles, cells, empty, files, totals) {
    const rows = files.sort((a, b) => b.size - a.size).slice(0, SHOWN).map(file => ({ cells: cells(file) }));
    renderTable(table, titles, rows, empty);
    const more = totals.files > SHOWN ? `, the ${SHOWN} largest are shown` : "";
    total.textContent = files.length ? `${count(totals.files, "file")}, ${size(totals.bytes)}${more}` : "";
}

function renderUnmanaged({ unmanaged = { files: 0, largest: [] } }) {
    $("of-site").hidden = !unmanaged.files;
    renderFileTable($("unmanaged"), $("unmanaged-size"), TITLES, fileCells, "", unmanaged.largest, unmanaged);
}

function renderRemove() {
    const files = selected().length;
    $("remove").disabled = !files && !document.querySelector("#unused input");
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
