// The Diagnose page: command latency, clients and the largest keys.

import { asText, request } from "./api.js";
import { ask, draw, h, s, toast } from "./dom.js";
import { addressOf, bytes, count, duration, milliseconds, visible } from "./format.js";
import { live } from "./live.js";
import { chip, empty } from "./parts.js";

export const title = "Diagnose";

const PERIOD_MS = 3000;

let timer = 0;
let by = "mean_ms"; // sort column of the command table
let commands = null;
let clients = null;
let keys = new Map(); // the largest keys sampled since the page was opened
let seen = 0;
let isSampled = false;
let cursor = ""; // continues the sampling
let failure = "";

export function enter(main) {
  const page = h("div", { class: "page" });
  main.replaceChildren(page);
  keys = new Map();
  seen = 0;
  cursor = "";
  isSampled = false;
  const refresh = async () => {
    if (!document.hidden) {
      try {
        [commands, clients] = await Promise.all([request("diagnose/commands"), request("diagnose/clients")]);
        failure = "";
      } catch (error) {
        failure = error.message;
      }
      if (!page.isConnected) return;
      show(page);
    }
    timer = setTimeout(refresh, PERIOD_MS);
  };
  show(page);
  refresh();
  sample(page);
}

export function leave() {
  clearTimeout(timer);
}

function show(page) {
  draw(
    page,
    h("div", { class: "title" }, h("h1", null, "Diagnose"), h("p", { role: "status" }, failure || "Command latency, clients and the largest keys")),
    commandCard(page),
    clientCard(page),
    keyCard(page),
  );
}

function table(name, columns, rows) {
  return h(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": name },
    h("table", { class: "wide" }, h("thead", null, h("tr", null, columns)), h("tbody", null, rows)),
  );
}

const column = (name, kind = "") => h(name ? "th" : "td", { class: kind }, name);
const nodeOf = (id) => live.nodes.find((node) => node.id === id);

function bar(part) {
  return s(
    "svg",
    { class: "bar", viewBox: "0 0 100 6", preserveAspectRatio: "none", "aria-hidden": "true" },
    s("rect", { width: 100, height: 6, rx: 3 }),
    s("rect", { width: Math.max(1, part * 100), height: 6, rx: 3 }),
  );
}

function commandCard(page) {
  const rows = [...(commands ?? [])].sort((a, b) => b[by] - a[by]);
  const most = Math.max(...rows.map((row) => row[by]), 1e-9);
  const choose = (name, text) =>
    h("button", { type: "button", "aria-pressed": String(by === name), onclick: () => { by = name; show(page); } }, text);
  return h(
    "section",
    { class: "card" },
    h("header", null, h("h2", null, "Command latency"), h("div", { class: "choice" }, choose("mean_ms", "By mean"), choose("total_ms", "By total"))),
    commands && !rows.length && empty("No commands yet", "Statistics appear here once clients send commands."),
    rows.length > 0 &&
      table(
        "Commands",
        [column("Command"), column("Calls", "number"), column("Mean", "number"), column("Total", "number"), column("", "hide-small"), column("Failed", "number hide-small")],
        rows.slice(0, 50).map((row) =>
          h(
            "tr",
            null,
            h("td", { class: "mono" }, row.command),
            h("td", { class: "number" }, count(row.calls)),
            h("td", { class: "number" }, `${milliseconds(row.mean_ms)} ms`),
            h("td", { class: "number" }, row.total_ms < 1000 ? `${milliseconds(row.total_ms)} ms` : duration(row.total_ms / 1000)),
            h("td", { class: "hide-small" }, bar(row[by] / most)),
            h("td", { class: "number hide-small" }, count(row.failed)),
          ),
        ),
      ),
  );
}

async function closeClient(client) {
  const who = visible(client.name || client.address);
  if (!(await ask("Close this connection?", `${who}. Most clients reconnect immediately.`, "Close"))) return;
  try {
    await request(`diagnose/clients/${encodeURIComponent(client.node)}/${client.id}`, { method: "DELETE" });
    toast(`Closed ${who}`);
  } catch (error) {
    toast(error.message, "bad");
  }
}

function clientCard() {
  const rows = clients ?? [];
  return h(
    "section",
    { class: "card" },
    h("header", null, h("h2", null, "Clients"), h("p", { class: "hint" }, clients && `${count(rows.length)} connected`)),
    clients && !rows.length && empty("No clients", "Client connections are listed here."),
    rows.length > 0 &&
      table(
        "Connections",
        [column("Client"), column("Node"), column("Last command", "hide-small"), column("Idle", "number"), column("Age", "number hide-small"), column("")],
        rows.slice(0, 200).map((client) =>
          h(
            "tr",
            { "data-id": `${client.node}/${client.id}` },
            h("td", { class: "mono" }, client.name ? `${visible(client.name)} ` : "", client.address),
            h("td", null, chip(nodeOf(client.node))),
            h("td", { class: "mono hide-small" }, client.command),
            h("td", { class: "number" }, duration(client.idle_seconds)),
            h("td", { class: "number hide-small" }, duration(client.age_seconds)),
            h("td", { class: "number" }, h("button", { type: "button", class: "quiet", "aria-label": `Close ${client.address}`, onclick: () => closeClient(client) }, "Close")),
          ),
        ),
      ),
  );
}

async function sample(page) {
  try {
    const found = await request(`diagnose/keys?cursor=${encodeURIComponent(cursor)}`);
    for (const row of found.keys) keys.set(asText(row.key), { ...row, key: asText(row.key) });
    seen += found.seen;
    cursor = found.cursor;
    isSampled = true;
    keys = new Map([...keys].sort(([, a], [, b]) => b.memory_bytes - a.memory_bytes).slice(0, 50));
  } catch (error) {
    toast(error.message, "bad");
  }
  if (page.isConnected) show(page);
}

function keyCard(page) {
  const rows = [...keys.values()];
  return h(
    "section",
    { class: "card" },
    h("header", null, h("h2", null, "Largest keys"), h("div", { class: "row" }, h("p", { class: "hint" }, `${count(seen)} sampled`), cursor && h("button", { type: "button", onclick: () => sample(page) }, "Sample more"))),
    !rows.length && (isSampled ? empty("No keys yet", "The largest keys are listed here.") : h("p", { class: "hint" }, "Sampling …")),
    rows.length > 0 &&
      table(
        "Keys",
        [column("Key"), column("Type"), column("Memory", "number"), column("", "hide-small")],
        rows.map((row) =>
          h(
            "tr",
            null,
            h("td", { class: "mono" }, h("a", { href: addressOf(row.key) }, visible(row.key))),
            h("td", null, row.type),
            h("td", { class: "number" }, bytes(row.memory_bytes)),
            h("td", { class: "hide-small" }, bar(row.memory_bytes / rows[0].memory_bytes)),
          ),
        ),
      ),
  );
}
