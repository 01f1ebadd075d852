// The heads of the cluster: who is up, who hears whom, and who has the database.
import { $, badge, element, render, table } from "./elements.js";
import { nameOf, time } from "./text.js";

const LEVELS = { up: "ok", down: "failed", maintenance: "off" };

export function drawHeads(view) {
    const answer = view.state.get("heads");
    const { report } = view.state;
    const heads = answer.value?.data ?? {};
    const members = report?.members?.all ?? [];
    const up = Object.keys(heads).filter(uid => heads[uid].state === "up");
    const rows = Object.entries(heads).map(([uid, head]) => ({
        key: uid,
        isBad: head.state === "down",
        cells: [
            element("b", {}, nameOf(uid)),
            badge(head.state, LEVELS[head.state] ?? "warning"),
            time(head.since),
            hearing(up.filter(other => other !== uid), head.heard_by, answer.value.meta.timeout),
            role(members.find(one => one.head === uid)),
        ],
    }));
    const caption = answer.value ? "There are no heads." : view.caption(answer);
    render($("heads"), table(["Head", "State", "Since", "Heard by", "Database"], rows, caption));
    $("database").textContent = database(report);
}

const hearing = (others, ages, timeout) => others.length ? others.map(uid => {
    const isHeard = ages[uid] < timeout;
    return element("span", { class: isHeard ? "ok" : "failed" }, `${isHeard ? "✓" : "✗ not by"} ${nameOf(uid)} `);
}) : "–";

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
