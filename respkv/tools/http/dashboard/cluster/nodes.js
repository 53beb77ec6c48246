// The Nodes page: one card per node, with its statistics and membership actions.

import { mayRun } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { bytes, clockOffset, count, duration, latency, plural, rate } from "../lib/format.js";
import { live, shortened } from "../lib/live.js";
import { chip, facts } from "../lib/parts.js";
import { fetchHistory, historyChart, nodeSeries, rangeBar } from "./charts.js";
import { devButtons } from "./dev.js";
import { operationCard } from "./health.js";
import { askMembers, copiesCard, dutyPill, memberButtons, memberOf, movesCard, waitingCard } from "./members.js";

export const title = "Nodes";

export function enter(main) {
  main.replaceChildren(h("div", { class: "page live" }));
}

export function update(main) {
  const { overview, nodes } = live;
  const page = main.firstChild;
  const redraw = () => page.isConnected && update(main);
  askMembers(redraw);
  fetchHistory(redraw);
  const up = nodes.filter((node) => node.up).length;
  const versions = new Set(nodes.filter((node) => node.up).map((node) => node.version));
  draw(
    page,
    h(
      "div",
      { class: "title" },
      h("h1", null, "Nodes"),
      h("p", null, `${up} of ${plural(nodes.length, "node")} up`, versions.size > 1 && ` · versions differ: ${[...versions].join(", ")}`),
      rangeBar(redraw),
    ),
    mayRun("cluster|meet") ? movesCard() : operationCard(overview),
    waitingCard(),
    h("div", { class: "cards", "data-id": "cards" }, nodes.map((node) => card(node, overview, redraw))),
    copiesCard(),
    overview.can_grow && !mayRun("cluster|meet") && h("p", { class: "hint" }, "Adding, draining and removing nodes needs the ACL rule +cluster|meet."),
  );
}

function card(node, overview, redraw) {
  const member = memberOf(node);
  const calls = { ...nodeSeries(node, "calls_per_second"), name: "Commands per second" };
  const problems = overview.problems.filter((problem) => problem.startsWith(`${node.address} `) || problem.includes(`snapshot of ${node.address} `));
  const state = node.condition !== "healthy" ? node.condition.replaceAll("_", " ") : problems.length ? "needs attention" : "up";
  const severity = !node.abilities.length ? "down" : state === "up" ? "ok" : "degraded";
  return h(
    "section",
    { class: `card node ${node.up ? "" : "down"}`, "data-id": node.id },
    h(
      "header",
      null,
      h("h2", null, chip(node)),
      dutyPill(member),
      h("span", { class: `pill ${severity}` }, state),
    ),
    historyChart({ title: `Commands on ${node.name}`, series: [calls], format: rate, peakMin: 4 }, redraw),
    node.up && problems.map((problem) => h("p", { class: "notice degraded" }, shortened(problem))),
    cacheAdvice(node),
    node.up
      ? facts([
          ["Partitions led", `${node.leads} of ${overview.partitions.length}`],
          ["Replicas", replicaCount(node, member)],
          [overview.is_cluster ? "Keys led" : "Keys", node.leads ? count(node.keys) : "–"],
          ["Clients", count(node.clients)],
          ["Connections", `${count(node.connections)} of ${count(node.connections_limit)}`],
          ["Data size", bytes(node.memory_bytes) + (node.memory_limit_bytes ? ` of ${bytes(node.memory_limit_bytes)}` : "")],
          ["Process memory", bytes(node.process_memory_bytes)],
          ...(node.storage ? storageFacts(node.storage) : []),
          ["Change feed", node.feed_enabled ? `${plural(node.feed_events, "event")}, ${bytes(node.feed_bytes)}` : "off"],
          ["WAL", bytes(node.log_bytes)],
          ["Clock offset", node.clock_offset_ms === null ? "–" : `${clockOffset(node.clock_offset_ms)} ± ${latency(node.clock_error_ms)}`],
          ["Uptime", duration(node.uptime_seconds)],
          ["Version", node.version],
          ...(member?.zone ? [["Zone", member.zone]] : []),
        ])
      : h("p", { class: "hint" }, "This node does not answer. Check its process and the network.", overview.state !== "down" && " Other nodes serve its keys, and it catches up when it returns."),
    h("p", { class: "address" }, h("code", null, node.address), node.id !== node.address && h("code", { title: node.id }, node.id.slice(0, 8))),
    memberButtons(node),
    overview.is_dev && devButtons(node, redraw),
  );
}

/** Return the node's advice to enlarge its cache, if it has any. */
export function cacheAdvice(node) {
  const size = node.up && node.storage?.cache_advice_bytes;
  if (!size) return false;
  return h(
    "p",
    { class: "notice", role: "note", "data-id": `cache-advice-${node.id}` },
    `Cache misses take a large share of the CPU time of ${node.address}. If its host has the memory to spare, run this on that node: `,
    h("code", null, `CONFIG SET cache-memory ${size / 2 ** 20}mb`),
  );
}

function storageFacts(storage) {
  const lookups = storage.cache_hits + storage.cache_misses;
  return [
    ["Cache", `${bytes(storage.cache_bytes)} of ${bytes(storage.cache_limit_bytes)}`],
    ["Cache hit rate", lookups ? `${((100 * storage.cache_hits) / lookups).toFixed(1)} %` : "–"],
    ["Pinned values", bytes(storage.cache_pinned_bytes)],
    ["Index memory", bytes(storage.index_bytes)],
    ["Data files", `${bytes(storage.disk_total_bytes)}, ${bytes(storage.disk_live_bytes)} live`],
    ["Compactions", `${count(storage.compactions)}, ${storage.compactions_running ? `${storage.compactions_running} running` : `${bytes(storage.compaction_copied_bytes)} copied`}`],
  ];
}

function replicaCount(node, member) {
  if (!member) return count(node.copies);
  return `${count(member.copies)}${member.coming ? `, ${count(member.coming)} incoming` : ""}`;
}
