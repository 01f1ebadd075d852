// The services of the head, those with a problem first.
import { badge, button, confirm, element, message, renderTable, time } from "./elements.js";

const LEVELS = ["failed", "warning", "ok"];
const isAvailable = ({ state }) => state === "ready" || state === "idle";

export function renderServices(given, perform, nameOf) {
    const services = [...given];
    services.sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level) || a.name.localeCompare(b.name));
    const rows = services.map(service => ({
        isBad: service.level === "failed",
        cells: [
            element("div", {}, element("b", {}, service.name), element("div", { class: "dim" }, service.description)),
            badge(service.state, service.level !== "ok" || isAvailable(service) ? service.level : "off"),
            element("div", {}, message(service.reason, service.reason_steps, nameOf),
                service.command ? element("div", {}, element("code", {}, service.command)) : null),
            time(service.since),
            service.enabled,
            element("div", { class: "actions" }, actions(service, perform)),
        ],
    }));
    const titles = ["Service", "State", "Reason", "Since", "At boot", ""];
    renderTable(document.getElementById("services"), titles, rows, "There are no services.");
    const expected = services.filter(service => service.expected);
    document.getElementById("up").textContent = `${expected.filter(isAvailable).length} of ${expected.length} ready`;
}

function actions({ name, possible_actions: verbs }, perform) {
    const act = verb => perform(`${verb} ${name}`, "POST", "/head/services", { status: verb, services: [name] });
    const stop = async () => {
        if (await confirm(`Stop ${name}?`, "It stays down until it is started again.", [], "Stop"))
            await act("stop");
    };
    const buttons = {
        start: button("Start", name, () => act("start")),
        restart: button("Restart", name, () => act("restart")),
        // Without the agent, this page could not start it again.
        stop: name.startsWith("clusterware-head-agent") ? null : button("Stop", name, stop),
    };
    return verbs.map(verb => buttons[verb]).filter(Boolean);
}
