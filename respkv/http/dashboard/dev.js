// Fault injection for a dev-cluster: kill or pause a node, and count lost writes.

import { post, request } from "./api.js";
import { h, toast } from "./dom.js";
import { count } from "./format.js";
import { live } from "./live.js";
import { chip } from "./parts.js";

let writer = null; // {acknowledged, lost}
let asked = 0;

const paused = new Set(); // node numbers; the overview cannot distinguish paused from killed

async function control(node, action) {
  try {
    await post(`dev/nodes/${node.number}/${action}`);
    if (action === "pause") paused.add(node.number);
    else paused.delete(node.number);
  } catch (error) {
    if (action === "start") return control(node, "resume"); // the node was paused from elsewhere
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
  } catch {
    // Keep the previous counters.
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
      h("h2", null, "Test failover"),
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
