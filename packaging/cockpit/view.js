// The page for one head: what is known of it, what the user has selected, and the changes that the user makes.
// Another head gets a new one, so nothing of the former is left.
import { Failure } from "./agent.js";
import { $, button, element, paragraph } from "./elements.js";
import { HeadState } from "./state.js";
import { explain, message, nameOf, time } from "./text.js";

export class View {
    // The head that Cockpit runs on. Empty until its agent has answered.
    static ownUid = "";
    // The names of the files that are ticked.
    selected = new Set();
    // The keys of the buttons whose action runs.
    #running = new Set();
    #frame = null;
    #isClosed = false;

    // `head` is empty for this one. `draw` gets the view after each change.
    constructor(head, draw) {
        this.head = head;
        this.draw = draw;
        document.querySelector("main").replaceChildren($("sections").content.cloneNode(true));
        this.state = new HeadState(head, () => this.redraw());
    }

    get name() {
        return this.head ? nameOf(this.head) : this.ownName;
    }

    get ownName() {
        return View.ownUid ? nameOf(View.ownUid) : "this head";
    }

    redraw() {
        if (this.#isClosed)
            return;
        if (!this.state.report)
            closeDialogs();
        cancelAnimationFrame(this.#frame);
        this.#frame = requestAnimationFrame(() => this.draw(this));
    }

    close() {
        this.#isClosed = true;
        cancelAnimationFrame(this.#frame);
        this.state.close();
        closeDialogs();
    }

    // Returns the nodes of a message of this view's head.
    message(text, steps) {
        return message(text, steps, this.head);
    }

    // Says why a source has no value.
    caption({ failure }) {
        if (failure)
            return ["Not known: ", explain(failure)];
        return this.state.report ? "Asking the agent…" : "Not known.";
    }

    // Says so if the records of an agent are old. It is null if they are current, and so can be written.
    describeStale(agent) {
        if (!agent?.staleSince || !this.state.report)
            return null;
        const name = agent.head ? nameOf(agent.head) : this.ownName;
        return `${name} has no quorum. Its records are from ${time(agent.staleSince)}, may be outdated, and cannot be changed.`;
    }

    // Returns a button that runs `action` with a function that shows a result. `key` tells equal subjects apart.
    // `writer` is the agent whose quorum the action needs, or null.
    button(title, subject, action, { key = "", writer = this.state.agent } = {}) {
        const id = `${title} ${subject} ${key}`;
        const onclick = async () => {
            if (this.#running.has(id) || !this.state.report || this.describeStale(writer))
                return;
            this.#running.add(id);
            this.redraw();
            await this.#act(`${title} ${subject}`.trim(), action);
            this.#running.delete(id);
            this.redraw();
        };
        // A button that is `disabled` would lose the focus.
        const stale = this.describeStale(writer);
        const isDisabled = Boolean(stale) || this.#running.has(id);
        return button(title, subject, onclick, { "data-key": id, "aria-disabled": isDisabled && "true", title: stale });
    }

    // The result names its head, because it may arrive after the user has chosen another one.
    async #act(what, action) {
        const heading = `${this.name}: ${what}`;
        const lines = [];
        $("results").replaceChildren();
        try {
            await action((...more) => lines.push(...more));
        } catch (error) {
            if (!(error instanceof Failure))
                throw error;
            lines.push(element("p", { class: "failed" }, "This has failed: ", explain(error)));
        }
        if (lines.length) {
            showResult(heading, lines);
            this.state.refresh();
        }
        this.state.agent.request("GET", "/head/doctor").catch(() => {}); // The events bring what it finds now.
    }

    // Shows a dialog. Resolves to the value of the button that ends it, and to "" if the head is not known any more.
    ask(question, content, ...buttons) {
        if (!this.state.report)
            return Promise.resolve("");
        const cancel = button(buttons.length ? "Cancel" : "Close", "", () => dialog.close(""), { autofocus: true });
        const dialog = element("dialog", { "aria-label": question }, element("form", { method: "dialog" },
            element("h2", {}, question), element("div", { class: "content" }, content), element("menu", {}, cancel, buttons)));
        document.body.append(dialog);
        dialog.showModal();
        return new Promise(resolve => dialog.addEventListener("close", () => {
            dialog.remove();
            resolve(dialog.returnValue);
        }));
    }

    // Resolves to whether the user agrees. A `promise` is a sentence that the user must tick first.
    async confirm(question, content, title, promise = "") {
        const box = promise && element("label", {}, element("input", { type: "checkbox", required: true }), ` ${promise}`);
        return await this.ask(question, content, box, element("button", { value: "yes", class: "danger" }, title)) === "yes";
    }
}

export function showResult(heading, lines) {
    const result = element("div", {}, element("div", {}, paragraph(element("b", {}, heading)), lines));
    result.append(button("Close", "", () => result.remove()));
    $("results").append(result);
}

function closeDialogs() {
    document.querySelectorAll("dialog").forEach(dialog => dialog.close(""));
}
