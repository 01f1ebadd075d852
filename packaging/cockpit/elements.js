// Makes and updates elements. Text from elsewhere is never read as HTML.
const HANDLERS = ["onclick", "onchange"];

export const $ = id => document.getElementById(id);

// As `sanitize` of cw-headctl. A browser would hide such a character, or let it turn the text around.
const printable = text => String(text).replace(/(?! )[\p{C}\p{Z}]/gu, "?");

const toNodes = children =>
    children.flat(Infinity).filter(Boolean).map(child => child instanceof Node ? child : new Text(printable(child)));

// A child that is null, false or empty is left out. `data-key` says what an element stands for: see `render`.
export function element(name, attributes, ...children) {
    const made = document.createElement(name);
    for (const [key, value] of Object.entries(attributes)) {
        if (HANDLERS.includes(key))
            made[key] = value;
        else if (key === "aria-label")
            made.setAttribute(key, printable(value));
        else if (value !== false && value !== null && value !== undefined)
            made.setAttribute(key, value === true ? "" : value);
    }
    made.append(...toNodes(children));
    return made;
}

// Replaces the children. A node with the same key is updated instead, so it keeps the focus, and a click that has begun.
export function render(parent, ...children) {
    const spare = Map.groupBy(parent.childNodes, identify);
    const nodes = toNodes(children).map(made => {
        const old = spare.get(identify(made))?.shift();
        return old ? update(old, made) : made;
    });
    [...spare.values()].flat().forEach(node => node.remove());
    nodes.forEach((node, i) => parent.childNodes[i] === node || parent.insertBefore(node, parent.childNodes[i] ?? null));
}

const identify = node => `${node.nodeName} ${node.dataset?.key ?? ""}`;

function update(old, made) {
    if (old instanceof Text) {
        if (old.data !== made.data) // Otherwise the user's selection would end.
            old.data = made.data;
        return old;
    }
    for (const name of new Set([...old.getAttributeNames(), ...made.getAttributeNames()])) {
        if (!made.hasAttribute(name))
            old.removeAttribute(name);
        else if (old.getAttribute(name) !== made.getAttribute(name))
            old.setAttribute(name, made.getAttribute(name));
    }
    for (const property of [...HANDLERS, "checked"].filter(name => name in made))
        old[property] = made[property];
    render(old, ...made.childNodes);
    return old;
}

// `rows`: {key, cells, isBad}. Without any, the table shows `caption`. On a narrow screen each cell is a line with its title.
export function table(titles, rows, caption) {
    if (!rows.length)
        return element("caption", {}, caption);
    const head = element("tr", {}, titles.map(title => element("th", { scope: "col" }, title)));
    const body = rows.map(({ key, cells, isBad }) => element("tr", { "data-key": key, class: isBad ? "bad" : null },
        cells.map((cell, i) => element("td", { "data-title": titles[i] || null }, element("div", {}, cell)))));
    return [element("thead", {}, head), element("tbody", {}, body)];
}

export function button(title, subject, onclick, attributes = {}) {
    const label = `${title} ${subject}`.trim();
    return element("button", { type: "button", "data-key": label, "aria-label": label, onclick, ...attributes }, title);
}

export const badge = (text, level) => element("span", { class: `badge ${level}` }, text);

// A command, which one click selects.
export const code = line => element("code", {}, line);

export const paragraph = (...children) => element("p", {}, children);

export const warning = (...children) => element("p", { class: "warning" }, children);

// Shows the first items. `describe` returns the content of one.
export function list(items, describe, total = items.length) {
    const shown = items.slice(0, 1000);
    return shown.length > 0 && element("ul", {}, shown.map(item => element("li", {}, describe(item))),
        total > shown.length && element("li", {}, `and ${total - shown.length} more`));
}
