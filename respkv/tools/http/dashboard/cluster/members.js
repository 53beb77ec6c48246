// Membership on the Nodes page: joining nodes, drain and remove, replica moves, replication factor.

import { command, mayRun, post, request } from "../lib/api.js";
import { ask, h, toast } from "../lib/dom.js";
import { bytes, plural } from "../lib/format.js";
import { live, nodeOf, shortened } from "../lib/live.js";
import { chip } from "../lib/parts.js";
import { polled } from "../lib/poll.js";

const list = polled("cluster/nodes");
let members = null; // its latest response
let total = 0; // peak number of moving partitions, for the progress bar

function noteMembers() {
  members = list.error ? null : list.data; // a dialog must not state consequences from an outdated list
  if (members) total = members.moving && Math.max(total, members.moving);
}

/** Fetch the member list if that is due, and then call `changed`. */
export function askMembers(changed) {
  if (!live.overview.can_grow || !mayRun("cluster|meet")) return;
  list.refresh(() => {
    noteMembers();
    changed();
  });
}

async function submit(path, options) {
  try {
    const response = await (options ? request(path, options) : post(path));
    if (response.members) list.set(response);
    noteMembers();
  } catch (error) {
    toast(shortened(error.message), "bad");
  }
}

/** Ask before a request to RESPKV.MEMBERS, with the cluster's warnings. If it would refuse, say so instead. */
async function confirmChange(title, consequence, action, ...argv) {
  const { warnings, refusal } = await command("RESPKV.MEMBERS", "PREVIEW", ...argv).then(JSON.parse, () => ({
    warnings: ["the effect on fault tolerance could not be checked"],
  }));
  if (!refusal) return ask(title, [consequence, warnings.map((warning) => h("strong", null, `Warning: ${warning}.`))], action);
  toast(`Not possible: ${shortened(refusal)}`, "bad");
  return false;
}

const isSharded = () => live.overview.partitions.length > 1; // in replicated mode every node has all data

const send = (method, body) => ({
  method,
  headers: { "Content-Type": "application/json" },
  body: body && JSON.stringify(body),
});

/** Return a node's entry in the member list; undefined until the list is loaded. */
export const memberOf = (node) => members?.members.find((member) => member.id === node.id);

/** Return the badge of a draining, drained or leaving member; null for an active one. */
export function dutyPill(member) {
  if (!member || member.duty === "holding") return null;
  const word = member.duty === "drained" && member.copies ? "draining" : member.duty;
  return h("span", { class: "pill degraded", "data-id": "duty" }, word);
}

// --- actions on a member -------------------------------------------------------------------------

/** Return what becomes of the replicas of a node that is drained or removed. */
function handover(node, member) {
  const successor = node.leads ? ` and the leadership of ${plural(node.leads, "partition")}` : "";
  if (!isSharded()) return `Every other node keeps its copy of the data${node.leads ? ", and one of them becomes the leader" : ""}.`;
  if (!member.copies) return "It holds no replicas.";
  const hasSpare = members.members.filter((other) => other.id !== member.id && other.duty === "holding").length >= members.copies;
  return hasSpare ? `Other nodes take over its ${plural(member.copies, "replica")}${successor}.` : "No other node can take over its replicas.";
}

async function drain(node, member) {
  const text = `${handover(node, member)} It remains a member without data until you reactivate or remove it.`;
  if (await confirmChange(`Drain ${node.name}?`, text, "Drain", "DRAIN", node.id))
    await submit(`cluster/nodes/${node.id}`, send("PATCH", { duty: "drained" }));
}

async function remove(node, member) {
  const title = `Remove ${node.name}?`;
  const isReplaced = !member.up && members.waiting.some((other) => other.address === member.address);
  const fate = member.up
    ? "The node leaves the cluster permanently, and its process exits."
    : "The node is unreachable, so it is removed immediately and its data is abandoned. It cannot rejoin.";
  const asked = isReplaced
    ? ask(title, `${fate} The new node waiting at its address replaces it.`, "Remove")
    : confirmChange(title, `${fate} ${handover(node, member)}`, "Remove", "REMOVE", node.id);
  if (await asked) await submit(`cluster/nodes/${node.id}`, send("DELETE"));
}

export function memberButtons(node) {
  const member = memberOf(node);
  if (!member || live.nodes.length === 1) return null;
  const button = (text, onclick) =>
    h("button", { type: "button", "data-id": text, "aria-label": `${text} ${node.name}`, onclick }, text);
  const reactivate = () => submit(`cluster/nodes/${node.id}`, send("PATCH", { duty: "holding" }));
  return h(
    "div",
    { class: "row buttons", "data-id": "member" },
    member.duty === "holding" ? isSharded() && button("Drain", () => drain(node, member)) : button("Reactivate", reactivate),
    member.duty !== "leaving" && button("Remove", () => remove(node, member)),
  );
}

// --- joining nodes -------------------------------------------------------------------------------

export function waitingCard() {
  if (!members?.waiting.length) return null;
  return h(
    "section",
    { class: "card waiting", "data-id": "waiting" },
    h("h2", null, "Waiting to join"),
    members.waiting.map((node) =>
      h(
        "div",
        { class: "row", "data-id": node.id },
        h("p", null, h("b", null, node.address), " ", h("code", { title: node.id }, node.id.slice(0, 8))),
        h(
          "button",
          {
            type: "button",
            class: "main",
            "aria-label": `Add ${node.address}`,
            onclick: () => submit("cluster/nodes", send("POST", { id: node.id })),
          },
          "Add",
        ),
      ),
    ),
    h("p", { class: "hint" }, "A new node receives its share of the replicas while the cluster stays online."),
  );
}

// --- moves ---------------------------------------------------------------------------------------

async function stop() {
  const text = "Replicas that have already moved stay where they are. Nodes that are still being drained or removed become active again.";
  if (await ask("Stop moving replicas?", text, "Stop")) await submit("cluster/moves", send("DELETE"));
}

function names(ids) {
  return ids.map((id) => {
    const node = nodeOf(id);
    return node ? chip(node) : members.members.find((member) => member.id === id)?.address;
  });
}

function moveRow(move) {
  const isGone = !move.to.length;
  return h(
    "li",
    { "data-id": `move${move.partition}` },
    h("span", null, `Partition ${move.partition}`),
    h("span", { class: "way" }, names(move.from), isGone ? "drops its replica" : "→", names(move.to)),
    move.bytes > 0 && h("small", null, `${bytes(move.sent_bytes)} of ${bytes(move.bytes)}`),
  );
}

export function movesCard() {
  if (!members || members.is_settled) return null;
  const done = total - members.moving;
  const split = !members.moving && live.overview.operations.find((line) => line.startsWith("splitting"));
  const text = members.moving ? `${done} of ${plural(total, "partition")} done` : split || "Deleting the old replicas";
  return h(
    "section",
    { class: "card moves", "data-id": "moves" },
    h("header", null, h("h2", null, split ? "Splitting partitions" : "Moving replicas"), h("button", { type: "button", onclick: stop }, "Stop")),
    !split && h("progress", { "aria-label": "Partitions moved", max: total || 1, value: total ? done : 1 }),
    h("p", { class: "hint", role: "status" }, shortened([text, ...members.waits_for].join("; "))),
    h("ul", null, members.moves.map(moveRow)),
  );
}

// --- replication factor --------------------------------------------------------------------------

/** Return a sentence on the fault tolerance of a replication factor: each partition needs a majority. */
function tolerance(replicas) {
  const failures = Math.floor((replicas - 1) / 2);
  const outcome = failures ? `all keys stay available after ${plural(failures, "node failure")}` : "any node failure makes some keys unavailable";
  return `With ${plural(replicas, "replica")}, ${outcome}.`;
}

async function setCopies(copies) {
  const effect = copies < members.copies ? "One replica of every partition is deleted." : "Every partition is copied to one more node, which needs the memory and disk for it.";
  if (await confirmChange(`Set the replication factor to ${copies}?`, `${effect} ${tolerance(copies)}`, "Change", "COPIES", copies))
    await submit("cluster/copies", send("PUT", { copies }));
}

async function rebalance() {
  try {
    const { moves } = await request("cluster/rebalance");
    if (!moves.length) return toast("A rebalance would move no replicas");
    const text = `Replicas of ${plural(moves.length, "partition")} move to their positions on the hash ring. This undoes manual moves.`;
    if (await ask("Rebalance the cluster?", text, "Rebalance")) await submit("cluster/rebalance");
  } catch (error) {
    toast(shortened(error.message), "bad");
  }
  return undefined;
}

export function copiesCard() {
  if (!members || !isSharded()) return null;
  const { copies } = members;
  const holding = members.members.filter((member) => member.duty === "holding");
  const canVote = live.nodes.every((node) => node.abilities.includes("vote")); // otherwise the remaining replicas could be on a lost node
  const button = (text, isPossible, onclick) => h("button", { type: "button", disabled: !isPossible, onclick }, text);
  return h(
    "section",
    { class: "card copies", "data-id": "copies" },
    h(
      "p",
      null,
      h("b", null, `Replication factor: ${copies}.`),
      h("span", { class: "hint" }, canVote ? ` ${tolerance(copies)}` : " The replicas on failed nodes give no protection until they recover."),
    ),
    h(
      "div",
      { class: "row buttons" },
      button("Decrease", copies > 1 && canVote, () => setCopies(copies - 1)),
      button("Increase", copies < holding.length, () => setCopies(copies + 1)),
      button("Rebalance", true, rebalance),
    ),
  );
}
