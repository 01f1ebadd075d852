// Starts the page: who may use it, and which head is shown.
import { Agent } from "./agent.js";
import { drawBootconfigs } from "./boot.js";
import { $, code, element, paragraph, render, warning } from "./elements.js";
import { drawFiles } from "./files.js";
import { drawFindings } from "./findings.js";
import { drawHeads } from "./heads.js";
import { drawImages } from "./images.js";
import { drawServices } from "./services.js";
import { nameOf, names } from "./text.js";
import { drawTrash } from "./trash.js";
import { View, showResult } from "./view.js";

let view = null;
let hasSessionEnded = false;
// The states of the heads and witnesses by uid, as this head last saw them.
let members = new Map();

function show(uid) {
    view?.close();
    view = new View(uid === View.ownUid ? "" : uid, draw);
    $("filter").addEventListener("input", () => view.redraw());
    draw();
}

function choose(uid) {
    $("results").replaceChildren();
    show(uid);
}

function draw() {
    const { report } = view.state;
    const before = members.get(view.head);
    noteMembers(view.state.get("heads").value, report);
    if (view.head && !members.has(view.head)) {
        const gone = view.name;
        show(View.ownUid);
        return showResult(`${gone} is no longer in the cluster`, paragraph(`The page shows ${view.name} instead.`));
    }
    // The connections to a head without power do not end, and one that is back need not wait for the next attempt.
    const now = members.get(view.head);
    if (now !== before && (now === "down" || !report))
        return show(view.head);
    render($("name"), view.name);
    $("about").textContent = report ? `version ${report.version}` : "";
    render($("head"), [...members.keys()].map(uid => element("option", { "data-key": uid, value: uid }, nameOf(uid))));
    $("head").value = view.head || View.ownUid;
    $("choice").hidden = members.size < 2;
    drawFindings(view, choose);
    for (const drawSection of [drawHeads, drawServices, drawImages, drawBootconfigs, drawFiles, drawTrash])
        drawSection(view);
    for (const note of document.querySelectorAll("[data-records]")) {
        const stale = view.describeStale(view.state[note.dataset.records]);
        render(note, stale && warning(stale));
    }
}

// The names in a report are those of cw-headctl, and no two are equal. Until there is one, the descriptions serve.
function noteMembers(cluster, report) {
    if (cluster) {
        View.ownUid = cluster.meta.self;
        const heads = Object.entries({ [View.ownUid]: {}, ...cluster.data, ...cluster.meta.witnesses });
        members = new Map(heads.map(([uid, head]) => [uid, head.state]));
        heads.filter(([uid, head]) => head.description && !names.has(uid)).forEach(([uid, head]) => names.set(uid, head.description));
    }
    report?.heads?.forEach(({ uid, name }) => names.set(uid, name));
}

// The path of the socket is a setting of the agent, which systemd knows.
const findSocket = () => cockpit.spawn(["systemctl", "show", "--property=Listen", "clusterware-head-agent.socket"])
    .then(text => text.match(/(\/.*) \(Stream\)/)?.[1] ?? Agent.socket, () => Agent.socket);

// The bridge says the same of a socket that is closed to the user and of one that is not there.
const mayOpen = () => cockpit.spawn(["sh", "-c", '[ ! -e "$0" ] || [ -w "$0" ]', Agent.socket]).then(() => true, () => false);

async function begin(administrator) {
    Agent.socket = await findSocket();
    Agent.superuser = await mayOpen() ? null : "require";
    if (hasSessionEnded)
        return;
    if (!Agent.superuser || administrator.allowed) {
        $("rights").hidden = true;
        document.querySelector("main").hidden = false;
        return show(view?.head ?? "");
    }
    const { name } = await cockpit.user();
    replacePage(`The user ${name} may not manage the heads. Turn on administrative access, or have an administrator run `,
        code(`usermod -aG clusterware-admin ${name}`), ", then log in again.");
}

function replacePage(...reason) {
    view?.close();
    $("choice").hidden = document.querySelector("main").hidden = true;
    $("rights").hidden = false;
    render($("rights"), reason);
}

function onSessionEnd() {
    hasSessionEnded = true;
    replacePage("The session of Cockpit has ended. Reload the page, and log in again.");
}

$("head").addEventListener("change", event => choose(event.target.value));
cockpit.transport.wait(() => {
    // A request fails in the same way if the agent ends. This channel ends only with the session.
    cockpit.channel({ payload: "null" }).addEventListener("close", onSessionEnd);
    const administrator = cockpit.permission({ admin: true });
    administrator.addEventListener("changed", () => begin(administrator));
});
