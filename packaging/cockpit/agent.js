// The agent's HTTP interface on its Unix socket, through Cockpit's bridge.
const SILENCE = 25000; // Milliseconds. The agent sends a comment after 15 seconds without an event.
const RETRY = 2000;
const MAX_RETRY = 60000; // For another head: each failed request to one is a line in the journal.

// A failed request to `head`. `answer` is the agent's JSON, or null if there is none.
export class Failure extends Error {
    constructor(head, problem, text) {
        super(problem.message || problem.problem || "the connection has ended");
        this.head = head;
        try {
            this.answer = JSON.parse(text);
        } catch {
            this.answer = null;
        }
    }
}

export class Agent {
    // The requests are made as the user who is logged in, so the agent's journal has that name.
    static superuser = null;
    static socket = "/run/clusterware-head-agent.sock";
    // If its last answer came without a quorum: the time of its records, in milliseconds since 1970.
    staleSince = null;

    // `head` is the uid of another head that answers instead of this one.
    constructor(head = "") {
        this.head = head;
        this.headers = head ? { "X-Head": head } : {};
    }

    // Resolves to the answer's JSON, with its `etag`. Rejects with a Failure.
    request(method, path, body = null, headers = {}) {
        const http = cockpit.http(Agent.socket, { superuser: Agent.superuser });
        const options = { method, path, headers: { ...this.headers, ...headers }, body: body ? JSON.stringify(body) : "" };
        let etag;
        const onHeaders = received => {
            etag = received.get("ETag");
            this.staleSince = received.has("X-Stale") ? Date.now() - 1000 * received.get("X-Stale") : null;
        };
        return new Promise((resolve, reject) => http.request(options)
            .response((_, received) => onHeaders(new Headers(received)))
            .then(text => resolve({ ...JSON.parse(text), etag }), (problem, text) => reject(new Failure(this.head, problem, text))));
    }

    // Posts the fields `keys` of the items of an answer back as a `plan`, in as many parts as they need.
    // Yields each answer.
    async *postPlan(path, { data, meta }, keys) {
        const parts = [data.map(item => Object.fromEntries(keys.map(key => [key, item[key]])))];
        while (parts.length) {
            const plan = parts.shift();
            const half = Math.floor(plan.length / 2);
            if (half && new Blob([JSON.stringify({ plan })]).size > meta.max_plan_bytes)
                parts.unshift(plan.slice(0, half), plan.slice(half));
            else
                yield this.request("POST", path, { plan });
        }
    }

    // Calls onEvent(name, data) for each event, and onFailure when the last one no longer holds. After the end of a
    // connection it connects again. Returns a function that ends it.
    follow(path, onEvent, onFailure) {
        let end, timer, pause = RETRY;
        const receive = (...event) => {
            pause = RETRY;
            onEvent(...event);
        };
        const connect = () => {
            end = this.#stream(path, receive, onFailure, () => {
                timer = setTimeout(connect, pause);
                pause = this.head ? Math.min(2 * pause, MAX_RETRY) : RETRY;
            });
        };
        connect();
        return () => {
            clearTimeout(timer);
            end();
        };
    }

    // With cockpit.http, Cockpit 337 keeps a thread for up to 15 seconds after the end of a stream, and has only six.
    #stream(path, onEvent, onFailure, onClose) {
        const channel = cockpit.channel({ payload: "stream", unix: Agent.socket, superuser: Agent.superuser });
        const headers = Object.entries({ Host: "head", ...this.headers }).map(header => header.join(": "));
        let received = "", isOpen = false, timer;
        const wait = () => {
            clearTimeout(timer);
            timer = setTimeout(() => channel.close("timeout"), SILENCE);
        };
        const onMessage = (_, text) => {
            wait();
            const blocks = (received + text).split(/\r?\n\r?\n/);
            received = blocks.pop();
            if (!isOpen && blocks.length)
                isOpen = / 200 /.test(blocks.shift().split("\n")[0]);
            for (const block of isOpen ? blocks : []) {
                const fields = Object.fromEntries(block.split("\n").map(line => line.split(/: (.*)/s)));
                if (fields.event === "end" || fields.event === "lost")
                    onFailure(new Failure(this.head, {}, fields.data));
                else if (fields.data)
                    onEvent(fields.event, JSON.parse(fields.data));
            }
        };
        const onEnd = (_, options) => {
            clearTimeout(timer);
            onClose();
            onFailure(new Failure(this.head, options, received));
        };
        channel.addEventListener("message", onMessage);
        channel.addEventListener("close", onEnd);
        channel.send([`GET ${path} HTTP/1.0`, ...headers, "", ""].join("\r\n"));
        wait();
        return () => {
            clearTimeout(timer);
            channel.removeEventListener("message", onMessage);
            channel.removeEventListener("close", onEnd);
            channel.close();
        };
    }
}
