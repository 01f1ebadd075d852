// The images, on how many heads each is, and what uses the disk of the head's store.
import { renderSets } from "./boot.js";
import { badge, count, element, message, render, renderTable, size, time } from "./elements.js";

const SHOWN = 100;
const SHARES = {
    booted: "booted", unused_images: "unused images", unused_files: "unused files", kept: "kept", trash: "trash",
    other: "outside the store", free: "free",
};
// No event reports a change of an image. Reading scans the store, so the pause grows with the time that it took.
const MIN_PAUSE = 10000, PAUSE_FACTOR = 20;
const $ = id => document.getElementById(id);
let timer, latest = 0;

// Shows the images now, and again from time to time.
export async function followImages(agent, nameOf) {
    clearTimeout(timer);
    const turn = ++latest, started = performance.now();
    const answers = await Promise.allSettled(
        ["/images/usage", "/images/holders", "/head/files/usage", "/bootconfigs/sets"].map(path => agent.request("GET", path)));
    if (turn !== latest)
        return;
    renderImages(answers[0], answers[1].value, nameOf);
    renderDisk(answers[2].value?.data);
    renderSets(answers[3], nameOf);
    const again = () => {
        if (document.hidden || cockpit.hidden)
            timer = setTimeout(again, 1000);
        else
            followImages(agent, nameOf);
    };
    timer = setTimeout(again, Math.max(MIN_PAUSE, PAUSE_FACTOR * (performance.now() - started)));
}

// Removes what another head has shown.
export function clearImages() {
    clearTimeout(timer);
    latest++;
    for (const id of ["images", "images-size", "disk"])
        $(id).replaceChildren();
    renderSets();
}

function renderImages({ value, reason }, holders, nameOf) {
    if (!value) {
        $("images-size").textContent = "";
        return render($("images"), element("caption", {}, message(reason.message, reason.steps, nameOf)));
    }
    const images = value.data, files = new Map(holders?.data.map(file => [file.filename, file]));
    const largest = [...images].sort((a, b) => b.size - a.size).slice(0, SHOWN);
    const rows = images.filter(image => largest.includes(image)).map(image => {
        const file = files.get(image.filename);
        return {
            isBad: file?.missing.length || file?.damaged.length,
            cells: [
                element("b", {}, image.name ?? image.uid),
                image.size === null ? "–" : size(image.size),
                use(image),
                file ? copies(file, Object.keys(holders.meta.heads).length, nameOf) : "–",
            ],
        };
    });
    renderTable($("images"), ["Image", "Size", "Used by", "Heads"], rows, "There are no images.");
    const unused = images.filter(image => image.unused_since).length;
    const more = images.length > SHOWN ? `, the ${SHOWN} largest are shown` : "";
    $("images-size").textContent = images.length ? `${count(images.length, "image")}, ${unused} unused${more}` : "";
}

function use({ used_by: users, frozen, unused_since: since, frees }) {
    if (since)
        return element("span", {}, badge("unused", "off"), ` since ${time(since)}, would free ${size(frees)}`);
    const names = [...new Set(users.map(user => user.name ?? user.uid))];
    const more = names.length > 3 ? ` and ${names.length - 3} more` : "";
    return element("span", {}, frozen ? [badge("frozen", "off"), " "] : null, names.slice(0, 3).join(", ") + more);
}

function copies(file, heads, nameOf) {
    const unread = file.unread ?? [];
    const note = (uids, level, words) =>
        uids.length ? element("span", { class: level }, `, ${words} ${uids.map(nameOf).join(", ")}`) : null;
    return element("span", {}, `${file.present.length} of ${heads}`,
        note(file.fetching, "dim", "being copied to"),
        note(file.missing, "failed", "missing on"),
        note(file.damaged, "failed", "corrupt on"),
        note(unread, "dim", "not yet verified on"),
        note(file.unknown.filter(uid => !unread.includes(uid)), "dim", "unknown on"));
}

function renderDisk(usage) {
    if (!usage)
        return render($("disk"));
    const shares = Object.entries(SHARES).map(([key, title]) => ({ key, title, bytes: usage[key].bytes ?? usage[key] }));
    const parts = shares.filter(({ bytes }) => bytes).map(({ key, title, bytes }) => {
        const part = element("span", { class: key, title: `${title}: ${size(bytes)}` });
        part.style.flexGrow = 1000 * bytes / usage.size; // Cockpit's policy forbids the attribute `style`.
        return part;
    });
    render($("disk"),
        element("div", { class: "bar", role: "img", "aria-label": `${size(usage.free)} of ${size(usage.size)} are free` }, parts),
        element("ul", {}, shares.map(({ key, title, bytes }) =>
            element("li", {}, element("span", { class: key }), `${title} `, element("b", {}, size(bytes))))));
}
