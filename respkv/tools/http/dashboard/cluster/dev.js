// Fault injection for a dev-cluster: kill or pause a node, and count lost writes.

import { mayRun, post, request } from "../lib/api.js";
import { ask, h, toast } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { live } from "../lib/live.js";
import { button, chip } from "../lib/parts.js";
import { polled } from "../lib/poll.js";

const HOST = "127.0.0.1";
const OVERVIEW_AGE_MS = 900; // an overview that arrives this soon after a start may be older than it
const START_MS = 30000; // after this, a node that does not answer is no longer shown as starting

const supervisor = polled("dev/nodes");
const testWriter = polled("dev/writer"); // it runs only while it is being polled
const pending = new Map(); // by port: the `action` in progress, and for a start, when it was `done`

/** Return a route's latest response, and fetch the next one if that is due. */
function poll(route, redraw) {
  if (mayRun("cluster|meet")) route.refresh(redraw);
  return route.data;
}

/** Return why the state of the processes is unknown. */
const obstacle = () => (mayRun("cluster|meet") ? (supervisor.error?.message ?? "Loading …") : "This needs the ACL rule +cluster|meet");

/** The supervisor's numbers stay when members come and go, so a process is found by its address. */
const processOf = (node, processes) => processes?.find((each) => node.host === HOST && each.port === node.port);

async function control(node, action, redraw) {
  if (action !== "start" && node.up && live.overview.failures_tolerated === 0 && live.overview.state !== "down") {
    const label = action === "kill" ? "Kill" : "Pause";
    const consequence = "The cluster tolerates no more failures. Partitions that lose their quorum can be neither read nor written until you start a node again. No acknowledged write is lost.";
    if (!(await ask(`${label} ${node.name} and risk an outage?`, consequence, label))) return;
  }
  pending.set(node.port, { action });
  redraw();
  try {
    const data = await request("dev/nodes"); // the command line may have acted since the last poll
    const process = processOf(node, data);
    const verb = action === "start" ? { paused: "resume", running: "" }[process.state] ?? "start" : action;
    if (verb) Object.assign(process, await post(`dev/nodes/${process.node}/${verb}`));
    supervisor.set(data);
    if (action === "start") pending.set(node.port, { action, done: Date.now() });
  } catch (error) {
    toast(error.message, "bad");
  }
  if (!pending.get(node.port).done) pending.delete(node.port);
  redraw();
}

/** Return the buttons that stop a node, or start it again. They keep their places, and so the focus. */
export function devButtons(node, redraw) {
  const processes = poll(supervisor, redraw);
  const state = processOf(node, processes)?.state;
  if (processes && !state) return h("p", { class: "hint", "data-id": "by-hand" }, "Not started by the dev-cluster");
  const done = pending.get(node.port)?.done;
  if (done && (state !== "running" || (node.up && live.at > done + OVERVIEW_AGE_MS) || Date.now() > done + START_MS)) pending.delete(node.port);
  const doing = pending.get(node.port);
  const order = (action, text, title, isPossible) =>
    button(text, () => isPossible && control(node, action, redraw), { title: processes ? title : obstacle(), "aria-label": `${text} ${node.name}`, "aria-disabled": String(!isPossible) });
  const isStarting = doing?.action === "start";
  return h(
    "div",
    { class: "row buttons", "data-id": "dev-buttons" },
    order("kill", "Kill", "kill -9", ["running", "paused"].includes(state) && (!doing || Boolean(doing.done))),
    (state ? state === "running" : node.up) && !isStarting
      ? order("pause", "Pause", "Freeze the process; its connections stay open", Boolean(state) && !doing)
      : order("start", isStarting ? "Starting …" : "Start", "Start or resume the node with its data", Boolean(state) && !doing),
  );
}

function role(node) {
  const total = live.overview.partitions.length;
  return node.leads > 0 && h("span", { class: "pill ok" }, total > 1 ? `leads ${node.leads} of ${total}` : "leader");
}

/** A node that was removed while it was paused can only exit once it runs again. */
function removedNodes(redraw) {
  const isMember = (process) => live.nodes.some((node) => processOf(node, [process]));
  const frozen = (poll(supervisor, redraw) ?? []).filter((process) => process.state === "paused" && !isMember(process));
  return frozen.map(({ port }) => {
    const node = { name: `:${port}`, host: HOST, port, up: false };
    return h("div", { class: "dev-node", "data-id": `removed-${port}` }, h("p", { class: "hint" }, `${node.name} is removed, but still paused`), devButtons(node, redraw));
  });
}

export function devPanel(redraw) {
  const writer = poll(testWriter, redraw);
  return h(
    "section",
    { class: "card dev", "aria-label": "Fault injection" },
    h(
      "div",
      { class: "promise" },
      h("h2", null, "Try to break it"),
      h("p", null, "A test writer runs while this page is open. Kill a node: no acknowledged write is lost."),
    ),
    live.nodes.map((node) => h("div", { class: "dev-node", "data-id": node.id }, h("div", { class: "row" }, chip(node), role(node)), devButtons(node, redraw))),
    removedNodes(redraw),
    writer &&
      h(
        "div",
        { class: "score" },
        h("div", null, h("h3", null, "Acknowledged"), h("p", null, count(writer.acknowledged))),
        h("div", { class: `lost ${writer.lost ? "some" : ""}` }, h("h3", null, "Lost"), h("p", null, count(writer.lost))),
      ),
  );
}
