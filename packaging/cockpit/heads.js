// The heads of the cluster: who is up, who hears whom, and who has the database.
import { $, badge, element, render, table } from "./elements.js";
import { nameOf, time } from "./text.js";

const LEVELS = { up: "ok", down: "failed", maintenance: "off" };

export function drawHeads(view) {
    const answer = view.state.get("heads");
    const { report } = view.state;
    const witnesses = answer.value?.meta.witnesses ?? {};
    const heads = { ...answer.value?.data, ...witnesses };
    const members = report?.members?.all ?? [];
    const rows = Object.entries(heads).map(([uid, head]) => ({
        key: uid,
        isBad: head.state === "down",
        cells: [
            [element("b", {}, nameOf(uid)), uid in witnesses && element("div", { class: "dim" }, "witness")],
            [badge(head.state, LEVELS[head.state] ?? "warning"), head.state === "maintenance" && ` until ${time(head.maintenance)}`],
            time(head.since),
            hearing(Object.keys(heads).filter(other => other !== uid), head.heard_by, answer.value.meta.timeout),
            role(members.find(one => one.head === uid)),
        ],
    }));
    const caption = answer.value ? "There are no heads." : view.caption(answer);
    render($("heads"), table(["Head", "State", "Since", "Heard by", "Database"], rows, caption));
    $("database").textContent = database(report);
}

// Counts as `cw-headctl status` does.
function hearing(others, ages, timeout) {
    if (!others.length || !ages)
        return "–";
    const isHeardBy = uid => ages[uid] < timeout;
    const marks = others.map(uid =>
        element("span", { class: isHeardBy(uid) ? "ok" : "failed" }, ` ${isHeardBy(uid) ? "✓" : "✗ not by"} ${nameOf(uid)}`));
    return [`${others.filter(isHeardBy).length} of ${others.length}:`, marks];
}

function role(one) {
    if (!one)
        return "–";
    if (one.unchecked)
        return "not checked";
    if (!one.answers)
        return element("span", { class: "failed" }, one.no_leader ? "no leader" : "does not answer");
    return one.leader ? "leader" : one.voter ? "voter" : "learner";
}

function database(report) {
    if (!report?.database)
        return "";
    const { members, standing } = report;
    let answering = members ? `, ${members.well} of ${members.voters} voters answer` : "";
    if (members?.unchecked)
        answering = `, ${members.voters} voters: ${members.well} well, ${members.unchecked} not checked`;
    return `database: ${report.database.kind}${answering}${standing === "minority" ? ", no majority" : ""}`;
}
