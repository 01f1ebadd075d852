// The verdict of `cw-headctl status`, and what is wrong, with what to do about it.
import { $, badge, button, element, list, paragraph, render } from "./elements.js";
import { changeServices } from "./services.js";
import { count, explain, nameOf } from "./text.js";

// These states need not be a finding, and are no evidence that a service is well.
const PENDING_STATES = ["starting", "unchecked", "unknown"];
const CLEAN = "/database/clean";

// `choose` gets the uid of the head that the user wants to see.
export function drawFindings(view, choose) {
    const { value: report, failure } = view.state.get("report");
    const wrong = (report?.findings ?? []).filter(finding => finding.level !== "ok");
    const problems = wrong.filter(finding => !finding.ignored);
    const ignored = wrong.filter(finding => finding.ignored);
    const services = new Map((report?.heads ?? []).map(({ uid }) => [uid, view.state.get(`services ${uid}`).value]));
    const troubled = [...services.keys()].filter(uid => uid !== report.uid && services.get(uid)?.some(({ level }) => level !== "ok"));
    const [level, verdict] = report ? judge(report, problems, troubled, [...services.values()]) : ["off", `The state of ${view.name} is not known`];
    render($("verdict"), element("h2", { class: level }, verdict), !report && paragraph(failure ? ["Cause: ", explain(failure)] : "Connecting…"));
    render($("problems"), problems.map(finding => describe(view, finding)), troubled.map(uid => element("li", { "data-key": uid },
        element("div", {}, `A service on ${nameOf(uid)} needs attention.`),
        element("div", { class: "actions" }, button(`Show ${nameOf(uid)}`, "", () => choose(uid))))));
    $("ignored").hidden = !ignored.length;
    render($("ignored"), element("summary", {}, `${ignored.length} ignored`), element("ul", {}, ignored.map(finding => describe(view, finding))));
}

// As in agent/ctl/commands/status/views.py. `tables` has the services of each head, as far as they are known.
function judge(report, problems, troubled, tables) {
    if (problems.length)
        return [report.level, `${count(problems.length, "thing")} to act on`];
    if (troubled.length)
        return ["warning", "This head is well, but a service on another one is not"];
    if (!tables.every(Boolean))
        return ["off", "This head is well, but the services of some heads are not known"];
    const pending = new Set(tables.flat().filter(({ state }) => PENDING_STATES.includes(state)).map(({ name }) => name));
    if (pending.size)
        return ["off", `Nothing to act on, but not yet known to be ready: ${[...pending].sort().join(", ")}`];
    return ["ok", "Everything is well"];
}

function describe(view, { id, level, check, subject, detail, detail_steps: detailSteps, todo, steps, action, ignored, journal = [] }) {
    const name = subject.split(", ").map(nameOf).join(", ");
    const ignore = () => view.state.agent.request(ignored ? "DELETE" : "PUT", `/head/doctor/ignored/${id}`);
    return element("li", { "data-key": id }, badge(level, level),
        element("div", {}, element("b", {}, `${check}, ${name}: `), view.message(detail, detailSteps),
            journal.map(line => element("div", {}, element("samp", {}, line))),
            todo && element("div", { class: "dim" }, view.message(todo, steps))),
        element("div", { class: "actions" },
            action && view.button(action.title, name, tell => perform(view, action, tell), { writer: action.path === CLEAN ? view.state.own : null }),
            view.button(ignored ? "Count again" : "Ignore", `${check}: ${name}`, ignore, { key: id, writer: null })));
}

async function perform(view, { method, path, body }, tell) {
    if (path === "/head/services")
        return changeServices(view, body, tell);
    if (path === CLEAN)
        return clean(view, tell);
    await view.state.agent.request(method, path, body);
    await view.state.refresh();
}

// All heads have one database, and another head would ask for a token.
async function clean(view, tell) {
    const agent = view.state.own;
    const describeAction = ({ action, kind, target, reason }) => `${action} ${kind} ${target}: ${reason}`;
    const { data: planned } = await agent.request("GET", CLEAN);
    if (!planned.actions.length)
        return tell(paragraph("There is nothing to clean."));
    if (!await view.confirm(`Clean the database from ${view.ownName}?`, list(planned.actions, describeAction), "Clean"))
        return;
    const { data: done } = await agent.request("POST", CLEAN, { plan: planned.plan });
    tell(paragraph(`Done: ${count(done.performed.length, "action")}.`), list(done.skipped, one => `Skipped: ${describeAction(one)}`),
        done.store_error && paragraph(`Skipped: the file store: ${done.store_error}`));
}
