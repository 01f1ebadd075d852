// The warnings that cw-headctl prints about a search for unused files, and about a removal.
import { element, list, warning } from "./elements.js";
import { nameOf } from "./text.js";

const SHOWN = 20;

// What the search could not know.
export function warnOfSearch(view, { blockers = [], unread = [], unasked = [], unmatched_keep: unmatched, caveats, refused }) {
    const blocking = new Set(blockers.map(({ filename }) => filename));
    const lines = [
        caveats?.no_objects && !refused && "No object refers to any file, so nodes may need files that look unused.",
        ...blockers.map(({ filename, reason, steps }) => [`A cleanup is refused: ${filename} `, view.message(reason, steps), "."]),
        ...unasked.map(({ uid, reason }) => `The text files of ${nameOf(uid)} were not read: ${reason}.`),
        ...unread.filter(({ filename, head }) => head || !blocking.has(filename)).map(({ filename, problem, head }) =>
            `${filename}${head ? ` on ${nameOf(head)}` : ""} was not read (${problem}), so files that it names may look unused.`),
        ...unmatched.map(pattern => `${pattern} of [files] keep matches no file, so it protects nothing.`),
    ].filter(Boolean);
    return [lines.slice(0, SHOWN).map(line => warning(line)), lines.length > SHOWN && warning(`And ${lines.length - SHOWN} more.`)];
}

// What follows from a move to the trash.
export function warnOfRemoval({ above_watermark: isFull, dangling = [], rollbacks }) {
    return [
        isFull && warning("The disk is fuller than [files] trash_watermark and the trash is in the way, so files may be ",
            "deleted permanently after only one hour in the trash. To free the space now, empty the trash."),
        dangling.length > 0 && warning(`Links that lead to nothing without these files: ${dangling.map(({ link }) => link).join(", ")}`),
        warnOfRollbacks(rollbacks, "It works until the trash is emptied or expires."),
    ];
}

export const warnOfRollbacks = (needs = [], consequence = "") => needs.map(({ name, field, filename, version }) =>
    warning(`A rollback of boot configuration ${name}${version ? ` to version ${version}` : ""} `,
        `needs the ${field} ${filename}. ${consequence}`));

// The agent's reason for each file that stays where it is.
export const describeKept = (view, files, label, total) => list(files, ({ filename, reason, steps, failed }) =>
    element("span", { class: failed ? "failed" : null }, `${label}: ${filename}: `, view.message(reason, steps)), total);
