// Fault injection for a dev-cluster: kill or pause a node, and count lost writes.

import { post, request } from "../lib/api.js";
import { ask, h, toast } from "../lib/dom.js";
import { count } from "../lib/format.js";
import { live } from "../lib/live.js";
import { chip } from "../lib/parts.js";

let writer = null; // {acknowledged, lost}
let asked = 0;

const paused = new Set(); // node numbers; the overview cannot distinguish paused from killed

async function control(node, action) {
  if (node.up && live.overview.failures_tolerated === 0 && live.overview.state !== "down") {
    const label = action === "kill" ? "Kill" : "Pause";
    const consequence = "The cluster tolerates no more failures. Partitions that lose their quorum can be neither read nor written until you start a node again. No acknowledged write is lost.";
    if (!(await ask(`${label} ${node.name} and risk an outage?`, consequence, label))) return undefined;
  }
  try {
    await post(`dev/nodes/${node.number}/${action}`);
    if (action === "pause") paused.add(node.number);
    else paused.delete(node.number);
  } catch (error) {
    if (action === "start" && error.status === 409) return control(node, "resume"); // the node was paused from elsewhere
    toast(error.message, "bad");
  }
  return undefined;
}

/** Poll the demo writer's counters; it runs only while it is being polled. */
async function askWriter() {
  if (Date.now() - asked < 900) return;
  asked = Date.now();
  try {
    writer = await request("dev/writer");
  } catch (error) {
    if (error.status === 403) asked = Infinity; // otherwise keep the counters, and try again
  }
}

/** Return the buttons that stop a node, or start it again. */
export function devButtons(node) {
  const button = (action, text, hint) =>
    h(
      "button",
      {
        type: "button",
        title: hint,
        "aria-label": `${text} ${node.name}`,
        onclick: () => control(node, action),
      },
      text,
    );
  return h(
    "div",
    { class: "row buttons" },
    node.up
      ? [button("kill", "Kill", "kill -9"), button("pause", "Pause", "Freeze the process; its connections stay open")]
      : button(paused.has(node.number) ? "resume" : "start", "Start", "Start or resume the node with its data"),
  );
}

export function devPanel() {
  askWriter();
  return h(
    "section",
    { class: "card dev", "aria-label": "Fault injection" },
    h(
      "div",
      { class: "promise" },
      h("h2", null, "Try to break it"),
      h("p", null, "A test writer runs while this page is open. Kill a node: no acknowledged write is lost."),
    ),
    live.nodes.map((node) => h("div", { class: "dev-node" }, chip(node), devButtons(node))),
    writer &&
      h(
        "div",
        { class: "score" },
        h("div", null, h("h3", null, "Acknowledged"), h("p", null, count(writer.acknowledged))),
        h("div", { class: `lost ${writer.lost ? "some" : ""}` }, h("h3", null, "Lost"), h("p", null, count(writer.lost))),
      ),
  );
}
