// The Nodes page: one card per node, with its statistics and membership actions.

import { devButtons } from "./dev.js";
import { draw, h } from "./dom.js";
import { bytes, count, duration, plural, rate } from "./format.js";
import { live } from "./live.js";
import { askMembers, copiesCard, dutyPill, memberButtons, memberOf, movesCard, waitingCard } from "./members.js";
import { chip, facts, sparkline } from "./parts.js";

export const title = "Nodes";

export function enter(main) {
  main.replaceChildren(h("div", { class: "page live" }));
}

export function update(main) {
  const { overview, nodes } = live;
  if (!overview) return;
  const page = main.firstChild;
  askMembers(() => page.isConnected && update(main));
  const up = nodes.filter((node) => node.up).length;
  const versions = new Set(nodes.filter((node) => node.up).map((node) => node.version));
  draw(
    page,
    h(
      "div",
      { class: "title" },
      h("h1", null, "Nodes"),
      h("p", null, `${up} of ${plural(nodes.length, "node")} up`, versions.size > 1 && ` · versions differ: ${[...versions].join(", ")}`),
    ),
    movesCard(),
    waitingCard(),
    h("div", { class: "cards", "data-id": "cards" }, nodes.map((node) => card(node, overview))),
    copiesCard(),
  );
}

function card(node, overview) {
  const member = memberOf(node);
  const calls = live.history.map((second) => second.nodes[node.id] ?? 0);
  return h(
    "section",
    { class: `card node ${node.up ? "" : "down"}`, "data-id": node.id },
    h(
      "header",
      null,
      h("h2", null, chip(node)),
      dutyPill(member),
      h("span", { class: `pill ${node.up ? "ok" : "down"}` }, node.up ? "up" : "unreachable"),
    ),
    h("p", { class: "figure" }, node.up ? rate(node.calls_per_second) : "–", h("small", null, "commands/s")),
    sparkline(calls, "Commands per second, last two minutes", `n${node.colour}`),
    node.up
      ? facts([
          ["Partitions led", `${node.leads} of ${overview.partitions.length}`],
          ["Replicas", replicaCount(node, member)],
          ["Keys", count(node.keys)],
          ["Memory", bytes(node.memory_bytes)],
          ["WAL", bytes(node.log_bytes)],
          ["Clients", count(node.clients)],
          ["Uptime", duration(node.uptime_seconds)],
          ["Version", node.version],
          ...(member?.zone ? [["Zone", member.zone]] : []),
        ])
      : h("p", { class: "hint" }, "This node is unreachable. Its partitions stay available while a majority of their replicas is up. It catches up automatically when it returns."),
    h("p", { class: "address" }, h("code", null, node.address), h("code", { title: node.id }, node.id.slice(0, 8))),
    memberButtons(node),
    overview.is_dev && devButtons(node),
  );
}

function replicaCount(node, member) {
  if (!member) return count(node.copies);
  return `${count(member.copies)}${member.coming ? `, ${count(member.coming)} incoming` : ""}`;
}
