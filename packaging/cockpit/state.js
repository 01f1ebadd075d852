// What is known of one head at this moment. Nothing is kept that the agent has ceased to confirm.
import { Agent } from "./agent.js";

// No event reports a change of these. Most of them scan the store, so the pause grows with the time that they take.
const PAUSE = 10000, PAUSE_FACTOR = 20;
// The records are the same on all heads, and another head would ask for a token.
const OF_CLUSTER = { images: "/images/usage", holders: "/images/holders", bootconfigs: "/bootconfigs", sets: "/bootconfigs/sets" };
const OF_HEAD = { disk: "/head/files/usage", trash: "/head/files/trash", unused: "/head/files/unused" };
const POLLED = Object.keys({ ...OF_CLUSTER, ...OF_HEAD });

// A source is `report`, `heads`, `services UID`, or one of those above. Its answer is {value}, {failure}, or {} at first.
export class HeadState {
    own = new Agent();
    #answers = new Map();
    #streams = new Map();
    #polls = new Map();
    #isClosed = false;

    // `head` is empty for this one.
    constructor(head, onChange) {
        this.agent = head ? new Agent(head) : this.own;
        this.onChange = onChange;
        this.#follow("heads", this.own, "/heads/events");
        this.#follow("report", this.agent, "/head/doctor/events");
    }

    // Without a report, only the list of heads is known.
    get(source) {
        const isCurrent = source === "heads" || source === "report" || this.report;
        return isCurrent && this.#answers.get(source) || {};
    }

    get report() {
        return this.#answers.get("report")?.value;
    }

    // Asks now for all that no event reports.
    refresh() {
        return Promise.all(POLLED.map(source => this.#poll(source)));
    }

    close() {
        this.#isClosed = true;
        this.#answers.clear();
        this.#streams.forEach(end => end());
    }

    #set(source, answer) {
        if (this.#isClosed)
            return;
        const before = this.report;
        this.#answers.set(source, answer);
        if (source === "report")
            this.#onReport(before);
        this.onChange();
    }

    #onReport(before) {
        this.#followServices();
        if (!before)
            POLLED.forEach(source => this.#answers.delete(source));
        if (outline(this.report) !== outline(before))
            this.refresh();
    }

    // As `cw-headctl status` does, ask each head that runs: the findings cover only the services of one.
    #followServices() {
        const runs = ({ state, heard_by: listeners }) => state === "up" || listeners > 0;
        const others = (this.report?.heads ?? []).filter(head => head.uid !== this.report.uid && runs(head));
        const agents = new Map(others.map(({ uid }) => [`services ${uid}`, new Agent(uid)]));
        if (this.report)
            agents.set(`services ${this.report.uid}`, this.agent);
        for (const [source, end] of this.#streams) {
            if (source.startsWith("services") && !agents.has(source)) {
                end();
                this.#streams.delete(source);
                this.#answers.delete(source);
            }
        }
        for (const [source, agent] of agents) {
            if (!this.#streams.has(source))
                this.#follow(source, agent, "/head/services/events", applyToServices);
        }
    }

    #follow(source, agent, path, apply = (_, data) => data) {
        const onEvent = (event, data) => this.#set(source, { value: apply(event, data, this.get(source).value) });
        this.#streams.set(source, agent.follow(path, onEvent, failure => this.#set(source, { failure })));
    }

    // One request for a source runs at a time. If another is due meanwhile, it follows.
    async #poll(source) {
        const poll = this.#polls.get(source) ?? {};
        this.#polls.set(source, poll);
        clearTimeout(poll.timer);
        poll.isDue = true;
        if (poll.isRunning || !this.report)
            return;
        Object.assign(poll, { isDue: false, isRunning: true });
        const started = performance.now();
        const request = source in OF_HEAD ? this.agent.request("GET", OF_HEAD[source]) : this.own.request("GET", OF_CLUSTER[source]);
        const answer = await request.then(value => ({ value }), failure => ({ failure }));
        poll.isRunning = false;
        this.#set(source, answer);
        if (poll.isDue)
            this.#poll(source);
        else if (source !== "unused" || answer.failure) // That request makes all heads scan their stores.
            this.#pollLater(source, Math.max(PAUSE, PAUSE_FACTOR * (performance.now() - started)));
    }

    #pollLater(source, pause) {
        const pollIfVisible = () => this.report && (document.hidden || cockpit.hidden) ? this.#pollLater(source, 1000) : this.#poll(source);
        this.#polls.get(source).timer = setTimeout(pollIfVisible, pause);
    }
}

// The parts of a report that change with the files and the images. What a head lacks is a finding.
function outline(report) {
    const { trash_files: files, trash_bytes: bytes, scan } = report?.store ?? {};
    return JSON.stringify([files, bytes, { ...scan, ago: 0 }, report?.findings.map(finding => finding.id)]);
}

function applyToServices(event, data, services) {
    if (event === "table")
        return data;
    if (!services)
        return undefined;
    const others = services.filter(service => service.name !== data.name);
    return event === "removed" ? others : [...others, data];
}
