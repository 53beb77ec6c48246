// The Diagnose page: slow commands, time per command, clients and the largest keys.

import { asText, command, request } from "./lib/api.js";
import { ask, draw, h, s, toast } from "./lib/dom.js";
import { addressOf, bytes, count, duration, latency, moment, plural, quoted, visible } from "./lib/format.js";
import { nodeOf } from "./lib/live.js";
import { button, chip, choice, column, empty, table } from "./lib/parts.js";

export const title = "Diagnose";

const PERIOD_MS = 2000;
const CLIENTS_MAX = 200; // rows
const KEYS_MAX = 50;

let page = null;
let loaded = {}; // by route: {data} or {error}; missing until the first response
let threshold; // slowlog-log-slower-than; undefined until requested, and null if unknown
const order = { slowlog: "time", commands: "total_ms" };

export function enter(main) {
  page = h("div", { class: "page diagnose" });
  main.replaceChildren(page);
  loaded = {};
  for (const route of ["slowlog", "commands", "clients"]) poll(page, route);
  sample();
  threshold = undefined;
}

async function fetchThreshold() {
  threshold = null;
  threshold = await command("CONFIG", "GET", "slowlog-log-slower-than").then(([, value]) => Number(value), () => null);
}

// Each card loads on its own: a user may lack one permission, and some commands need a quorum.
async function poll(own, route) {
  if (!own.isConnected) return;
  if (!document.hidden) {
    loaded[route] = await request(`diagnose/${route}`).then((data) => ({ data }), (error) => ({ error }));
    update();
  }
  if (loaded[route]?.error?.status !== 403) setTimeout(poll, PERIOD_MS, own, route);
}

export function update() {
  draw(
    page,
    h("div", { class: "title" }, h("h1", null, "Diagnose"), h("p", null, "Commands, clients and keys of the reachable nodes")),
    card("Slow commands", "slowlog", slowCommands),
    card("Time by command", "commands", commandTimes),
    card("Largest keys", "keys", largestKeys),
    card("Clients", "clients", clients),
  );
}

/** Return a card; `content(data)` returns what goes beside its heading, and then its body. */
function card(name, route, content) {
  const { data, error } = loaded[route] ?? {};
  const retry = route === "keys" && h("div", { class: "row" }, button("Try again", sample));
  const failure = error && (error.status === 403 ? empty("No permission", error.message) : empty("Unavailable", error.message, retry));
  const [beside, ...body] = data ? content(data) : [null, failure ?? h("p", { class: "wait" }, "Loading …")];
  return h("section", { class: `card of-${route}`, "aria-label": name }, h("header", null, h("h2", null, name), beside), body);
}

const sorted = (route, rows) => [...rows].sort((a, b) => b[order[route]] - a[order[route]]);

const sorter = (route, options) =>
  choice("Order", options, order[route], (field) => {
    order[route] = field;
    update();
  });

function bar(part) {
  return s(
    "svg",
    { class: "bar", viewBox: "0 0 100 6", preserveAspectRatio: "none", "aria-hidden": "true" },
    s("rect", { width: 100, height: 6, rx: 3 }),
    s("rect", { width: Math.max(1, part * 100 || 0), height: 6, rx: 3 }),
  );
}

const clientName = ({ name, address }) => (name ? `${visible(name)} ${address}` : address);

function slowCommands({ commands, missing_nodes: missing }) {
  if (threshold === undefined) fetchThreshold();
  // On an overloaded node, the polls of this page would bury the commands that matter.
  const listed = commands.filter((row) => row.name !== "respkv-http" || !["INFO", "COMMAND", "SLOWLOG"].includes(row.arguments[0]));
  const polls = commands.length - listed.length;
  const limit = threshold === null ? "slowlog-log-slower-than" : latency(threshold / 1000);
  const rule = threshold < 0 ? "SLOWLOG is off. To turn it on, run CONFIG SET slowlog-log-slower-than 10000." : `SLOWLOG records commands that run for ${limit} or longer, not counting fsync and replication.`;
  const rows = sorted("slowlog", listed).map((row) =>
    h(
      "tr",
      { "data-id": `${row.node}/${row.id}` },
      h("td", null, h("time", null, moment(row.time))),
      h("td", { class: "number" }, latency(row.duration_ms)),
      h("td", { class: "mono" }, asText(row.arguments).map((word) => (/^[^\s"'\\\p{C}]+$/u.test(word) ? word : quoted(word))).join(" ")),
      h("td", { class: "hide-small" }, chip(nodeOf(row.node))),
      h("td", { class: "mono hide-small" }, clientName(row) || "(replication)"),
    ),
  );
  const columns = [column("Time"), column("Duration", "number"), column("Command"), column("Node", "hide-small"), column("Client", "hide-small")];
  return [
    sorter("slowlog", [["time", "Newest"], ["duration_ms", "Slowest"]]),
    rows.length ? [table("Slow log", columns, rows), h("p", { class: "hint" }, rule)] : empty("No slow commands recorded", rule),
    polls > 0 && h("p", { class: "hint" }, `Not listed: ${plural(polls, "slow poll")} by the HTTP process.`),
    missing.length > 0 && h("p", { class: "hint" }, `The log of ${plural(missing.length, "node")} could not be read.`),
  ];
}

function commandTimes(commands) {
  const most = Math.max(...commands.map((row) => row[order.commands]));
  const rows = sorted("commands", commands).map((row) =>
    h(
      "tr",
      null,
      h("td", { class: "mono" }, row.command),
      h("td", { class: "number" }, count(row.calls)),
      h("td", { class: "number hide-small" }, count(row.failed)),
      h("td", { class: "number" }, latency(row.mean_ms)),
      h("td", { class: "number" }, latency(row.total_ms)),
      h("td", { class: "hide-small" }, bar(row[order.commands] / most)),
    ),
  );
  const columns = [column("Command"), column("Calls", "number"), column("Failed", "number hide-small"), column("Mean", "number"), column("Total", "number"), column("", "hide-small")];
  return [
    sorter("commands", [["total_ms", "By total"], ["mean_ms", "By mean"]]),
    rows.length ? table("Command times", columns, rows) : empty("No commands yet", "Statistics appear here once clients send commands."),
    h("p", { class: "hint" }, "Execution time since each node started."),
  ];
}

async function closeClient(client) {
  const consequence = "The client loses its subscriptions and any open transaction, and does not learn whether its commands in flight were applied. Most clients reconnect at once.";
  if (!(await ask("Close this connection?", consequence, "Close", clientName(client)))) return;
  try {
    await request(`diagnose/clients/${encodeURIComponent(client.node)}/${client.id}`, { method: "DELETE" });
    toast(`Closed ${clientName(client)}`);
  } catch (error) {
    toast(error.message, "bad");
  }
}

function clients(all) {
  const rows = all.slice(0, CLIENTS_MAX).map((client) =>
    h(
      "tr",
      { "data-id": `${client.node}/${client.id}` },
      h("td", { class: "mono" }, clientName(client)),
      h("td", { class: "hide-small" }, visible(client.user)),
      h("td", null, chip(nodeOf(client.node))),
      h("td", { class: "mono hide-small" }, client.command),
      h("td", { class: "number hide-small" }, duration(client.idle_seconds)),
      h("td", { class: "number hide-small" }, duration(client.age_seconds)),
      h("td", { class: "number buttons" }, button("Close", () => closeClient(client), { class: "quiet", "aria-label": `Close ${client.address}` })),
    ),
  );
  const columns = [column("Client"), column("User", "hide-small"), column("Node"), column("Last command", "hide-small"), column("Idle", "number hide-small"), column("Age", "number hide-small"), column("")];
  return [
    h("p", { class: "hint" }, `${count(all.length)} connected, not counting HTTP`, all.length > CLIENTS_MAX && `; ${CLIENTS_MAX} shown`),
    rows.length ? table("Connections", columns, rows) : empty("No clients", "Client connections are listed here."),
  ];
}

/** Examine more keys, and keep the largest ones seen since the page was opened. */
async function sample() {
  const before = loaded.keys?.data ?? { keys: [], seen: 0, cursor: "" };
  try {
    const found = await request(`diagnose/keys?cursor=${encodeURIComponent(before.cursor)}`);
    const unique = new Map([...before.keys, ...found.keys].map((row) => [asText(row.key), row]));
    const keys = [...unique.values()].sort((a, b) => b.memory_bytes - a.memory_bytes).slice(0, KEYS_MAX);
    loaded.keys = { data: { keys, seen: before.seen + found.seen, cursor: found.cursor } };
  } catch (error) {
    loaded.keys = { error };
  }
  update();
}

function largestKeys({ keys, seen, cursor }) {
  const rows = keys.map((row) =>
    h(
      "tr",
      null,
      h("td", { class: "mono" }, h("a", { href: addressOf(asText(row.key)) }, visible(asText(row.key)))),
      h("td", null, row.type),
      h("td", { class: "number" }, bytes(row.memory_bytes)),
      h("td", { class: "hide-small" }, bar(row.memory_bytes / keys[0].memory_bytes)),
    ),
  );
  return [
    h("div", { class: "buttons" }, cursor && button("Sample more", sample)),
    rows.length ? table("Sampled keys", [column("Key"), column("Type"), column("Size", "number"), column("", "hide-small")], rows) : empty("No keys found", "The largest keys that you may read are listed here."),
    h("p", { class: "hint" }, `${plural(seen, "key")} examined.`, cursor && " Larger keys may exist outside this sample."),
  ];
}
