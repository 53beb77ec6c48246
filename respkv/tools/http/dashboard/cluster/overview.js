// The Overview page: health, charts, the hash ring, partitions and events.

import { inPath, request } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { bytes, count, moment, plural, rate, visible } from "../lib/format.js";
import { live, shortened } from "../lib/live.js";
import { chip, column, table } from "../lib/parts.js";
import { pollOnce } from "../lib/poll.js";
import { chartSection, fetchHistory } from "./charts.js";
import { devPanel } from "./dev.js";
import { hero, operationCard, problemCard, tiles } from "./health.js";
import { cacheAdvice } from "./nodes.js";
import { drawRing } from "./ring.js";

export const title = "Overview";

let ring = null; // the response of /cluster/ring, refetched when members or partitions change
let ringOf = "";
let owner = null; // the result of the latest key lookup
let lookups = 0;

export function enter(main) {
  main.replaceChildren(h("div", { class: "page live" }));
}

export function update(main) {
  const { overview } = live;
  const page = main.firstChild;
  const redraw = () => page.isConnected && update(main);
  const isSharded = overview.partitions.length > 1;
  if (isSharded && !live.isOld) askRing(main);
  fetchHistory(redraw);
  draw(
    page,
    hero(),
    overview.is_dev && devPanel(redraw),
    problemCard(overview),
    operationCard(overview),
    live.nodes.map(cacheAdvice),
    tiles(overview),
    chartSection(redraw),
    eventCard(overview),
    isSharded ? h("div", { class: "halves", "data-id": "halves" }, ringCard(overview, main), partitionCard(overview)) : overview.is_cluster && partitionCard(overview),
  );
}

// --- the ring ------------------------------------------------------------------------------------

async function askRing(main) {
  const of = [live.overview.partitions.length, ...live.nodes.map((node) => node.id)].join();
  if (ringOf === of) return;
  ringOf = of;
  const page = main.firstChild;
  try {
    const found = await pollOnce("cluster/ring");
    if (ringOf === of || !ring) ring = found;
    if (page.isConnected) update(main); // the user may have switched pages
  } catch {
    ringOf = ""; // retry on the next update
  }
}

function ringCard(overview, main) {
  const leaders = new Map(overview.partitions.map((row) => [row.partition, row.leader]));
  // A key keeps its slot, but a split gives the slot to another partition.
  const partition = overview.partitions.find((row) => row.slots.some(([first, last]) => first <= owner?.slot && owner.slot <= last))?.partition;
  const node = live.nodes.find((other) => other.id === leaders.get(partition));
  const middle = owner?.key
    ? [node ? node.name : "no leader", `partition ${partition ?? "?"}`, `slot ${owner.slot}`]
    : [plural(live.nodes.length, "node"), plural(overview.partitions.length, "partition")];
  return h(
    "section",
    { class: "card ring-card" },
    h("h2", null, "Hash ring"),
    h(
      "form",
      { class: "row", onsubmit: (event) => findOwner(event, main) },
      h("input", { name: "key", placeholder: "Find a key's leader", "aria-label": "Key", autocomplete: "off", spellcheck: "false" }),
      h("button", null, "Find"),
    ),
    drawRing(ring, leaders, live.nodes, partition, middle),
    h("div", { class: "legend" }, live.nodes.map(chip)),
    h("p", { class: "hint", role: "status" }, ownerSentence(node)),
  );
}

function ownerSentence(node) {
  if (owner?.error) return owner.error;
  if (!owner) return "Lines are virtual nodes. Dots are partitions, in the colour of their leader.";
  return `${visible(owner.key)} is in slot ${owner.slot}, ${node ? `led by ${node.address}` : "which has no leader"}.`;
}

async function findOwner(event, main) {
  event.preventDefault();
  const page = main.firstChild;
  const key = event.target.elements.key.value;
  const own = ++lookups;
  const found = key ? await request(`cluster/owner/?of=${inPath(key)}`).then(({ slot }) => ({ key, slot }), (error) => ({ error: error.message })) : null;
  if (own === lookups) owner = found;
  if (page.isConnected) update(main);
}

// --- partitions and events -----------------------------------------------------------------------

function partitionCard(overview) {
  const nodes = new Map(live.nodes.map((node) => [node.id, node]));
  const rows = overview.partitions.map((row) =>
    h(
      "tr",
      { class: row.leader ? "" : "bad" },
      h("th", { scope: "row" }, String(row.partition)),
      h("td", { class: "slots hide-small" }, row.slots.map(([first, last]) => `${first}–${last}`).join(", ")),
      [[row.keys, count], [row.bytes, bytes], [row.calls_per_second, rate]].map(([figure, format]) => h("td", { class: "slots hide-small" }, figure === null ? "?" : format(figure))),
      h("td", null, row.leader ? [chip(nodes.get(row.leader)), zoneOf(nodes.get(row.leader))] : h("span", { class: "chip none" }, "no leader")),
      h("td", null, row.followers.map((follower) => followerChip(nodes.get(follower.id), follower))),
    ),
  );
  const columns = [column("No."), ["Slots", "Keys", "Size", "Requests/s"].map((name) => column(name, "hide-small")), column("Leader"), column("Followers (lag in entries)")];
  return h(
    "section",
    { class: "card" },
    h("h2", null, "Partitions"),
    table("Partitions", columns, rows, "partitions"),
  );
}

const zoneOf = (node) => Boolean(node?.zone) && h("small", { class: "hint", title: "Zone" }, ` ${visible(node.zone)} `);

function followerChip(node, follower) {
  const lag = !follower.up ? "down" : follower.lag_entries === null ? "?" : count(follower.lag_entries);
  const behind = !follower.up ? "away" : node && !node.abilities.includes("vote") ? "late" : "";
  return h("span", { class: `follower ${behind}` }, chip(node && { ...node, up: follower.up }), zoneOf(node), h("b", null, lag));
}

function eventCard(overview) {
  const events = [...overview.events].reverse();
  return h(
    "section",
    { class: "card" },
    h("h2", null, "Events"),
    events.length === 0 && h("p", { class: "hint" }, "No election or node failure was seen since the HTTP process started."),
    events.length > 0 &&
      h(
        "ol",
        { class: "events", tabindex: "0", "aria-label": "Events" },
        events.map((event) =>
          h("li", { class: `of-${event.kind}` }, h("time", null, moment(event.time)), h("span", null, visible(shortened(event.text)))),
        ),
      ),
  );
}
