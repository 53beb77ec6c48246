// The consumer groups of a stream, with their consumers and pending entries.

import { pairs } from "../lib/api.js";
import { h, toast } from "../lib/dom.js";
import { count, duration, plural, visible } from "../lib/format.js";
import { button, column, table } from "../lib/parts.js";

const PAGE = 50; // pending entries per request
const ROWS_MAX = 200; // of groups, and of a group's consumers

const records = (reply) => reply.map((flat) => Object.fromEntries(pairs(flat)));
const name = (text) => h("td", { class: "mono" }, visible(text));
const number = (text) => h("td", { class: "number" }, text);
const elapsed = (ms) => number(duration(Number(ms) / 1000));
const failure = (error) => h("p", { class: "hint", role: "alert" }, error.message);
const omitted = (rows) => rows.length > ROWS_MAX && h("p", { class: "hint" }, `${count(rows.length - ROWS_MAX)} more are not shown.`);

export async function consumerGroups(key) {
  const section = (...content) => h("section", { class: "groups", "aria-label": "Consumer groups" }, h("h3", null, "Consumer groups"), content);
  try {
    const groups = records(await key.run("XINFO", "GROUPS", key.name));
    if (!groups.length) return section(h("p", { class: "hint" }, "This stream has no consumer groups."));
    const opened = groups.find((group) => group.pending > 0);
    return section(groups.slice(0, ROWS_MAX).map((group) => groupPanel(key, group, group === opened)), omitted(groups));
  } catch (error) {
    return section(failure(error)); // the user may still be allowed to read the entries
  }
}

function groupPanel(key, group, open) {
  const body = h("div");
  const ontoggle = async (event) => {
    if (!event.target.open) return;
    const parts = await Promise.all([consumers(key, group), pendingEntries(key, group)]).catch(failure);
    body.replaceChildren(h("div", null, h("p", { class: "hint" }, "Last delivered: ", h("code", null, group["last-delivered-id"])), parts));
  };
  const facts = [plural(group.consumers, "consumer"), `${count(group.pending)} pending`, `lag ${group.lag === null ? "unknown" : count(group.lag)}`];
  return h("details", { open, ontoggle }, h("summary", null, h("b", { class: "mono" }, visible(group.name)), " ", h("span", { class: "hint" }, facts.join(" · "))), body);
}

async function consumers(key, group) {
  const all = records(await key.run("XINFO", "CONSUMERS", key.name, group.name)).sort((a, b) => b.pending - a.pending);
  const rows = all.slice(0, ROWS_MAX).map((each) => h("tr", null, name(each.name), number(count(each.pending)), elapsed(each.idle)));
  return rows.length > 0 && [table("Consumers", [column("Consumer"), column("Pending", "number"), column("Idle", "number")], rows), omitted(all)];
}

async function pendingEntries(key, group) {
  const list = table("Pending entries", [column("Pending entry"), column("Consumer"), column("Idle", "number"), column("Deliveries", "number")], []);
  const more = button("More pending entries", () => load().catch((error) => toast(error.message, "bad")), { class: "quiet more" });
  let from = "-";
  async function load() {
    more.disabled = true;
    const entries = await key.run("XPENDING", key.name, group.name, from, "+", PAGE).finally(() => (more.disabled = false));
    for (const [id, consumer, idle, deliveries] of entries) {
      list.querySelector("tbody").append(h("tr", null, name(id), name(consumer), elapsed(idle), number(count(deliveries))));
      from = `(${id}`;
    }
    more.hidden = entries.length < PAGE;
  }
  await load();
  return from === "-" ? h("p", { class: "hint" }, "No entry is waiting for an acknowledgement.") : [list, more];
}
