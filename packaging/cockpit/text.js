// How heads, values and the agent's messages are written.
import { code } from "./elements.js";

// As in agent/base/text/remote_advice.py.
const TAKE_HEAD_OPTION = ["status", "doctor", "services", "files"];

// By uid. A head that has left keeps its name.
export const names = new Map();

export const nameOf = uid => names.get(uid) ?? uid;

// Returns the nodes of a message of the agent. Text without steps is only text. `head` is the uid of the head that
// sent it, if that is another one. A command keeps its uids: root may copy it, and anyone with HeadsWrite chooses the names.
export function message(text, steps, head = "") {
    if (!steps?.length)
        return [text];
    return steps.flatMap(step => [step.parts.map(formatPart).join(""), ...step.command ? formatCommand(step, head) : []]);
}

function formatPart({ kind, text, value }) {
    if (kind === "words")
        return text.replaceAll("`", "");
    if (kind !== "head" && kind !== "time")
        return text;
    const shown = kind === "head" ? nameOf(value) : time(value);
    return kind === "head" && /^head/i.test(shown) ? shown : text.slice(0, -value.length) + shown;
}

// Another head means its own services and files, but Cockpit's terminal is on this one.
function formatCommand({ command: [program, noun, verb], chained, line, on }, head) {
    if (!head || on)
        return [code(line)];
    if (program === "cw-headctl" && TAKE_HEAD_OPTION.includes(noun) && verb !== "accept-empty" && !chained.length)
        return [code(`${program} --head ${head}${line.slice(program.length)}`)];
    return [code(line), ` (type it on ${nameOf(head)})`];
}

// Says why a request has failed.
export function explain(failure) {
    if (failure.answer)
        return message(failure.answer.reason, failure.answer.steps, failure.head);
    if (failure.head)
        return [`no answer from ${nameOf(failure.head)} (${failure.message}). To see why: `, code("cw-headctl status")];
    return [`the agent of this head does not answer (${failure.message}). To see why: `, code("cw-headctl doctor")];
}

export function size(bytes) {
    const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
    return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export const count = (number, noun) => `${number} ${noun}${number === 1 ? "" : "s"}`;

export const total = ({ files, bytes }) => `${count(files, "file")}, ${size(bytes)}`;

const TIME_FORMAT = new Intl.DateTimeFormat([], { dateStyle: "medium", timeStyle: "short" });

export const time = value => value ? TIME_FORMAT.format(new Date(value)).replace(/[\p{C}\p{Z}]/gu, " ") : "–";
