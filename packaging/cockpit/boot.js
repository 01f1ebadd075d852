// The boot configurations, and on how many heads the current set of each is active.
import { element, message, render, renderTable } from "./elements.js";

const SHOWN = 100;
const $ = id => document.getElementById(id);

// Takes the settled answer of GET /bootconfigs/sets, or nothing. Without a boot directory, the table is hidden.
export function renderSets({ value, reason } = {}, nameOf) {
    const sets = (value?.data ?? []).filter(set => set.url), isBehind = set => Object.keys(set.behind).length > 0;
    $("boot").hidden = !sets.length && !reason;
    $("sets-size").textContent = sets.length ? `${sets.filter(set => !isBehind(set)).length} of ${sets.length} active on all heads` : "";
    if (reason)
        return render($("sets"), element("caption", {}, message(reason.message, reason.steps, nameOf)));
    sets.sort((a, b) => isBehind(b) - isBehind(a) || a.name.localeCompare(b.name));
    const rows = sets.slice(0, SHOWN).map(set => {
        const behind = Object.entries(set.behind);
        return {
            isBad: behind.length > set.awaiting.length,
            cells: [
                element("b", {}, set.name),
                set.url,
                element("span", {}, `${set.in_force.length} of ${set.in_force.length + behind.length}`, behind.map(([uid, why]) =>
                    set.awaiting.includes(uid)
                        ? element("span", { class: "dim" }, `, pending on ${nameOf(uid)}: ${why}`)
                        : element("span", { class: "failed" }, `, not on ${nameOf(uid)}: ${why}`))),
            ],
        };
    });
    renderTable($("sets"), ["Boot configuration", "URL", "Active on"], rows, "");
}
