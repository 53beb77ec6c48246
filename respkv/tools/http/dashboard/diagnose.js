// The Diagnose page: the tables of `respkv top`, slow commands, time per command and clients.

import { asText, command, mayRun, request } from "./lib/api.js";
import { ask, draw, h, s, toast } from "./lib/dom.js";
import { addressOf, bytes, count, duration, latency, moment, plural, quoted, rate, typeName, unescape, visible } from "./lib/format.js";
import { nodeOf } from "./lib/live.js";
import { button, chip, choice, column, empty, table } from "./lib/parts.js";
import { pollOnce } from "./lib/poll.js";

export const title = "Diagnose";

const PERIOD_MS = 2000;
const CLIENTS_PAGE = 200; // rows

let page = null;
let loaded = {}; // by route: {data} or {error}; missing until the first response
let threshold; // slowlog-log-slower-than; undefined until requested, and null if unknown
const order = { slowlog: "time", commands: "total_ms", clients: "newest" };
const CLIENT_ORDERS = {
  newest: (a, b) => a.age_seconds - b.age_seconds || (a.id < b.id ? 1 : -1), // an ID may be a BigInt
  oldest: (a, b) => CLIENT_ORDERS.newest(b, a),
  idle: (a, b) => b.idle_seconds - a.idle_seconds,
  name: (a, b) => clientName(a).localeCompare(clientName(b), "en", { numeric: true }),
};
let clientFilter = "";
let clientsShown = CLIENTS_PAGE;

export function enter(main) {
  page = h("div", { class: "page diagnose" });
  main.replaceChildren(page);
  loaded = {};
  for (const route of ["top", "slowlog", "commands", "clients"]) poll(page, route);
  threshold = undefined;
}

async function fetchThreshold() {
  threshold = null;
  if (!mayRun("config|get")) return;
  threshold = await command("CONFIG", "GET", "slowlog-log-slower-than").then(([, value]) => Number(value), () => null);
}

// Each card loads on its own: a user may lack one permission, and some commands need a quorum.
async function poll(own, route) {
  if (!own.isConnected) return;
  if (!document.hidden) {
    loaded[route] = await pollOnce(`diagnose/${route}`).then((data) => ({ data }), (error) => ({ error }));
    update();
  }
  if (loaded[route]?.error?.status !== 403) setTimeout(poll, PERIOD_MS, own, route);
}

export function update() {
  draw(
    page,
    h("div", { class: "title" }, h("h1", null, "Diagnose"), h("p", null, "Commands, clients and keys of the reachable nodes")),
    ...top(),
    h("h2", { class: "question", "data-id": "logs" }, "Logs and connections"),
    card("Slow commands", "slowlog", slowCommands),
    card("Time by command", "commands", commandTimes),
    card("Clients", "clients", clients),
  );
}

/** Return a card; `content(data)` returns what goes beside its heading, and then its body. */
function card(name, route, content) {
  const { data, error } = loaded[route] ?? {};
  const failure = error && (error.status === 403 ? empty("No permission", error.message) : empty("Unavailable", error.message));
  const [beside, ...body] = data ? content(data) : [null, failure ?? h("p", { class: "wait" }, "Loading …")];
  return h("section", { class: `card of-${route}`, "aria-label": name, "data-id": route }, h("header", null, h("h2", null, name), beside), body);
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
  const limit = threshold === null ? "slowlog-log-slower-than" : latency(threshold / 1000);
  const rule = threshold < 0 ? "SLOWLOG is off. To turn it on, run CONFIG SET slowlog-log-slower-than 10000." : `SLOWLOG records commands that run for ${limit} or longer, not counting fsync and replication.`;
  const rows = sorted("slowlog", commands).map((row) =>
    h(
      "tr",
      { "data-id": `${row.node}/${row.id}` },
      h("td", null, h("time", null, moment(row.time))),
      h("td", { class: "number" }, latency(row.duration_ms)),
      h("td", { class: "mono" }, asText(row.arguments).map((word) => (/^[^\s"'\\\p{C}]+$/u.test(word) ? word : quoted(word))).join(" ")),
      h("td", { class: "hide-small" }, chip(nodeOf(row.node))),
      h("td", { class: "mono client hide-small" }, clientName(row) || "(of another node)"),
    ),
  );
  const columns = [column("Time"), column("Duration", "number"), column("Command"), column("Node", "hide-small"), column("Client", "hide-small")];
  return [
    sorter("slowlog", [["time", "Newest"], ["duration_ms", "Slowest"]]),
    rows.length ? [table("Slow log", columns, rows), h("p", { class: "hint" }, rule)] : empty("No slow commands recorded", rule),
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
    h("p", { class: "hint" }, "Execution time since each node started, without the dashboard's scans."),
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
  const wanted = clientFilter.trim().toLowerCase();
  const textOf = (client) => [client.name, client.address, client.user, client.command, nodeOf(client.node)?.address].join(" ").toLowerCase();
  const found = all.filter((client) => textOf(client).includes(wanted)).sort(CLIENT_ORDERS[order.clients]);
  const oninput = (event) => {
    clientFilter = event.target.value;
    update();
  };
  const showMore = () => {
    clientsShown += CLIENTS_PAGE;
    update();
  };
  const rows = found.slice(0, clientsShown).map((client) =>
    h(
      "tr",
      { "data-id": `${client.node}/${client.id}` },
      h("td", { class: "mono client" }, clientName(client)),
      h("td", { class: "hide-small" }, visible(client.user)),
      h("td", null, chip(nodeOf(client.node))),
      h("td", { class: "mono hide-small" }, client.command),
      h("td", { class: "number hide-small" }, duration(client.idle_seconds)),
      h("td", { class: "number hide-small" }, duration(client.age_seconds)),
      h("td", { class: "number buttons" }, button("Close", () => closeClient(client), { class: "quiet", "aria-label": `Close ${client.address}`, disabled: !mayRun("client|kill") })),
    ),
  );
  const columns = [column("Client"), column("User", "hide-small"), column("Node"), column("Last command", "hide-small"), column("Idle", "number hide-small"), column("Age", "number hide-small"), column("")];
  return [
    sorter("clients", [["newest", "Newest"], ["oldest", "Oldest"], ["idle", "Most idle"], ["name", "By name"]]),
    h("div", { class: "row" }, h("input", { type: "search", value: clientFilter, oninput, placeholder: "Name, address, user or command", "aria-label": "Filter connections", autocomplete: "off", spellcheck: "false" })),
    h("p", { class: "hint" }, `${count(all.length)} connected, not counting HTTP`, wanted && `; ${count(found.length)} found`, found.length > rows.length && `; ${count(rows.length)} shown`),
    rows.length ? table("Connections", columns, rows) : all.length ? empty("No matches", "No connection contains this text.") : empty("No clients", "Client connections are listed here."),
    found.length > rows.length && button("Show more", showMore, { class: "quiet more" }),
  ];
}

const NUMBERS = {
  count,
  rate,
  bytes,
  ms: latency,
  seconds: duration,
  share: (part) => `${count(100 * part)} %`,
  trend: (change) => `${change > 0 ? "+" : change < 0 ? "−" : ""}${rate(Math.abs(change))}`,
};

/** Return the cards of `respkv top`, under their questions. The report describes its own tables. */
function top() {
  const report = loaded.top?.data;
  if (!report) return [card("All nodes", "top")];
  const tables = Object.entries(report.tables);
  const missing = Object.entries(report.missing_nodes).map(([node, why]) => `${node} ${why}.`);
  return [
    h("p", { class: "missing" }, missing.length > 0 && `Left out: ${missing.join(" ")}`),
    ...tables.flatMap(([name, { question, title, columns, rows, note, is_measuring: isMeasuring }], at) => {
      const isHalf = tables.some(([other, each]) => other !== name && each.question === question);
      const head = columns.map(([, heading, unit]) => column(heading, unit in NUMBERS ? "number" : ""));
      const body = rows.map((row) => h("tr", null, columns.map(([field, , unit]) => cell(row, field, unit))));
      const shown = rows.length ? table(`Rows: ${title}`, head, body) : !isMeasuring && h("p", { class: "hint" }, "Nothing to show.");
      const section = h("section", { class: `card of-top${isHalf ? " half" : ""}`, "aria-label": title }, h("header", null, h("h3", null, title), h("p", { class: "hint" }, note)), shown);
      return question === tables[at - 1]?.[1].question ? [section] : [h("h2", { class: "question" }, question), section];
    }),
  ];
}

function cell(row, field, unit) {
  const value = row[field];
  if (unit in NUMBERS) return h("td", { class: "number" }, value === null ? "–" : NUMBERS[unit](value));
  if (unit === "parts") return h("td", null, Object.entries(value).map(([cause, ms], at) => h(at ? "span" : "strong", null, `${at ? ", " : ""}${cause} ${latency(ms)}`)));
  if (unit === "word" || value === null) return h("td", null, typeName(value) ?? "–");
  const name = unescape(value);
  const place = field === "key" ? { key: name } : field === "prefix" && !name.endsWith(")") && { folder: name }; // but not "(no prefix)"
  return h("td", { class: "mono", title: visible(name) }, place ? h("a", { href: addressOf({ db: row.db, ...place }) }, visible(name)) : visible(name));
}
