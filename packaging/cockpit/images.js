// The images of the cluster: what uses each, and on how many heads it is.
import { $, badge, element, render, table } from "./elements.js";
import { count, nameOf, size, time } from "./text.js";

const SHOWN = 100;

export function drawImages(view) {
    const answer = view.state.get("images");
    const images = answer.value?.data ?? [];
    const holders = view.state.get("holders").value;
    const files = new Map(holders?.data.map(file => [file.filename, file]));
    const isBad = ({ filename }) => Boolean(files.get(filename)?.missing.length || files.get(filename)?.damaged.length);
    const badFirst = (a, b) => isBad(b) - isBad(a);
    const shown = new Set(images.toSorted((a, b) => badFirst(a, b) || b.size - a.size).slice(0, SHOWN));
    const rows = images.filter(image => shown.has(image)).sort(badFirst).map(image => {
        const file = files.get(image.filename);
        return {
            key: `${image.source}/${image.uid}`,
            isBad: isBad(image),
            cells: [
                element("b", {}, image.name ?? image.uid),
                image.size === null ? "–" : size(image.size),
                use(image, { isOwnDisk: !view.head }),
                file ? copies(file, Object.keys(holders.meta.heads).length) : "–",
            ],
        };
    });
    const caption = answer.value ? "There are no images." : view.caption(answer);
    render($("images"), table(["Image", "Size", "Used by", "Heads"], rows, caption));
    const unused = images.filter(image => image.unused_since).length;
    const more = images.length > SHOWN ? `, ${SHOWN} are shown: those with a problem, and the largest` : "";
    $("images-size").textContent = images.length ? `${count(images.length, "image")}, ${unused} unused${more}` : "";
}

// As in `cw-headctl images`. `frees` is about the disk of the head that Cockpit runs on.
function use(image, { isOwnDisk }) {
    const fileUser = image.file_booted_by ?? image.file_named_by;
    if (image.unused_since && fileUser)
        return `${fileUser} (only its file)`;
    if (image.unused_since)
        return [badge("unused", "off"), ` since ${time(image.unused_since)}`, isOwnDisk && `, would free ${size(image.frees)}`];
    const users = [...new Set(image.used_by.map(describeUser))];
    const more = users.length > 3 ? ` and ${users.length - 3} more` : "";
    return [image.frozen && [badge("frozen", "off"), " "], users.slice(0, 3).join(", ") + more];
}

function describeUser({ kind, uid, name, field }) {
    if (kind === "image")
        return `${name ?? uid} (child)`;
    return field === "served" ? `${name ?? uid} (still served)` : name ?? uid;
}

function copies(file, heads) {
    const unread = file.unread ?? [];
    const note = (uids, level, words) =>
        uids.length > 0 && element("span", { class: level }, `, ${words} ${uids.map(nameOf).join(", ")}`);
    return [
        `${file.present.length} of ${heads}`,
        note(file.fetching, "dim", "being copied to"),
        note(file.missing, "failed", "missing on"),
        note(file.damaged, "failed", "corrupt on"),
        note(unread, "dim", "not yet verified on"),
        note(file.unknown.filter(uid => !unread.includes(uid)), "dim", "unknown on"),
    ];
}
