// The trash of the head, the newest files first.
import { $, element, list, paragraph, render, table } from "./elements.js";
import { size, time, total } from "./text.js";
import { describeKept, warnOfRollbacks } from "./warnings.js";

const SHOWN = 100;
const ROLLBACK_FAILS = "After the deletion it fails, unless there is another copy, as on another head.";

export function drawTrash(view) {
    const answer = view.state.get("trash");
    const trash = answer.value?.data ?? []; // The oldest first.
    const wanted = $("filter").value.toLowerCase();
    const matching = trash.filter(file => file.filename.toLowerCase().includes(wanted));
    const rows = matching.slice(-SHOWN).reverse().map(file => ({
        key: `${file.slot}/${file.filename}`,
        cells: [file.filename, size(file.size), time(file.removed),
            element("div", { class: "actions" },
                view.button("Restore", file.filename, tell => restore(view, file, tell), { key: file.slot, writer: null }))],
    }));
    const empty = trash.length ? "No name in the trash has this text." : "The trash is empty.";
    render($("trash"), table(["File", "Size", "Removed", ""], rows, answer.value ? empty : view.caption(answer)));
    const more = matching.length > SHOWN ? `, the ${SHOWN} newest are shown` : "";
    $("trash-size").textContent = trash.length ? total(answer.value.meta) + more : "";
    $("filter").hidden = !trash.length;
    render($("trash-actions"), trash.length > 0 && view.button("Empty the trash", "", tell => emptyTrash(view, tell)));
}

async function restore(view, { filename, slot }, tell) {
    const { data, kept } = await view.state.agent.request("POST", "/head/files/restore", { filenames: [filename], slot });
    tell(data.length > 0 && paragraph("The file is back in the store."), describeKept(view, kept, "Not restored"));
}

// As `cw-headctl files empty-trash`: only the files of the dialog are deleted.
async function emptyTrash(view, tell) {
    const { agent } = view.state;
    const plan = await agent.request("GET", "/head/files/trash");
    if (!plan.data.length)
        return tell(paragraph("The trash is empty."));
    const content = [
        warnOfRollbacks(plan.meta.rollbacks, ROLLBACK_FAILS),
        list(plan.data.toReversed(), file => `${file.filename}, ${size(file.size)}`),
    ];
    const question = `Delete ${total(plan.meta)} from the trash of ${view.name}?`;
    if (!await view.confirm(question, content, "Delete permanently", "I know that they cannot be restored"))
        return;
    for await (const done of agent.postPlan("/head/files/empty-trash", plan, ["filename", "slot"]))
        tell(paragraph(`Deleted permanently: ${total(done.meta)}.`), describeKept(view, done.kept, "Not deleted"));
}
