// The Overview page: health, throughput, latency, the hash ring, partitions and events.

import { inPath, request } from "./api.js";
import { devPanel } from "./dev.js";
import { draw, h, s } from "./dom.js";
import { bytes, clock, count, duration, milliseconds, plural, rate, visible } from "./format.js";
import { live } from "./live.js";
import { chip, empty, sparkline, tile } from "./parts.js";
import { drawRing } from "./ring.js";

export const title = "Overview";

const ICONS = {
  ok: "M6 12.5l4 4 8-9",
  degraded: "M12 6.5v7M12 17v.5",
  down: "M7.5 7.5l9 9M16.5 7.5l-9 9",
};

let ring = null; // the response of /cluster/ring, refetched when the members change
let ringOf = "";
let owner = null; // the result of the latest key lookup

export function enter(main) {
  main.replaceChildren(h("div", { class: "page live" }));
}

export function update(main) {
  const { overview } = live;
  if (!overview) return;
  askRing(overview, main);
  draw(
    main.firstChild,
    hero(overview),
    overview.is_dev && devPanel(),
    tiles(overview),
    overview.is_cluster
      ? h(
          "div",
          { class: "halves" },
          h("div", { class: "column" }, ringCard(overview, main), eventCard(overview)),
          partitionCard(overview),
        )
      : eventCard(overview),
  );
}

/** Replace node addresses in a message with the short names used on the page. */
const shortened = (text) =>
  live.nodes.reduce((shorter, node) => shorter.replaceAll(node.address, node.name), text);

const isUnavailable = (overview) => overview.partitions.every((row) => !row.leader);

function headline(overview) {
  if (overview.state === "ok") return "Healthy";
  const total = overview.nodes.length;
  const down = overview.nodes.filter((node) => !node.up).length;
  if (overview.state === "degraded") return down ? `Degraded: ${down} of ${total} nodes down` : "Degraded";
  if (!isUnavailable(overview)) return "Some keys are unavailable";
  return down > 0 && down < total ? "Quorum lost: no keys are available" : "No keys are available";
}

function hero(overview) {
  const mark = ICONS[overview.state] ?? ICONS.down;
  const replicas = 1 + (overview.partitions[0]?.followers.length ?? 0);
  const total = live.nodes.length;
  const safe =
    replicas > 1
      ? `All ${total} nodes are up. Each partition has ${replicas} replicas and needs a quorum of ${Math.floor(replicas / 2) + 1}.`
      : total > 1
        ? `All ${total} nodes are up. The data is not replicated.`
        : "The server is up. The data is not replicated.";
  return h(
    "section",
    { class: `hero ${overview.state}` },
    s(
      "svg",
      { viewBox: "0 0 24 24", "aria-hidden": "true" },
      s("circle", { cx: 12, cy: 12, r: 12 }),
      s("path", { d: mark }),
    ),
    h(
      "div",
      null,
      h("h1", null, headline(overview)),
      h("p", null, overview.state === "ok" ? safe : shortened(overview.reason)),
      overview.state === "down" && total > 1 && quorumAdvice(),
    ),
  );
}

const quorumAdvice = () =>
  h("p", null, "Start any nodes that are down. If their data is lost, ", h("code", null, "respkv cluster check"), " shows how to recover.");

const latency = (mean) => (mean ? milliseconds(mean) : "–"); // no requests in the last second

function tiles(overview) {
  const series = (name) => live.history.map((second) => second[name]);
  const one = (name, figure, unit, key, colour) =>
    tile(name, figure, unit, sparkline(series(key), `${name}, last two minutes`, colour));
  return h(
    "section",
    { class: "tiles", "aria-label": "Statistics" },
    one("Writes", rate(overview.writes_per_second), "per second", "writes", "write"),
    one("Reads", rate(overview.reads_per_second), "per second", "reads", "read"),
    one("Write latency", latency(overview.write_ms), "ms", "write_ms", "write"),
    one("Read latency", latency(overview.read_ms), "ms", "read_ms", "read"),
    h(
      "div",
      { class: "tile plain" },
      [
        ["Keys", isUnavailable(overview) ? "unknown" : count(overview.keys)],
        ["Memory", bytes(overview.memory_bytes)],
        ["Clients", count(overview.clients)],
      ].map(([name, value]) => h("p", null, h("span", null, name), h("b", null, value))),
    ),
    backupTile(overview),
  );
}

const GAP_SHOWN_SECONDS = 3600;

/** Return the tile's figure, whether it is a warning, and its explanation. */
function backupFacts({ backup, nodes }) {
  const command = (text) => h("code", null, `respkv backup ${text}`);
  if (!nodes.some((node) => node.up)) return ["unknown", false, "No node is reachable."];
  if (backup.age_seconds === null)
    return ["No backup", false, "Make one with ", command("create URL"), ", or store every write with ", command("follow URL"), "."];
  const age = `${duration(backup.age_seconds)} old`;
  if (backup.is_follow_behind) {
    const behind = ` is ${duration(backup.follow_age_seconds)} behind. Start it again, or end it permanently with `;
    return [age, true, command("follow"), behind, command("release"), "."];
  }
  if ((backup.gap_age_seconds ?? Infinity) < GAP_SHOWN_SECONDS)
    return [age, true, `A gap was found ${duration(backup.gap_age_seconds)} ago. `, command("list URL"), " shows the times that can be restored."];
  if (backup.follow_age_seconds !== null) return [age, false, command("follow"), " is storing every write."];
  return [age, false, "Later writes are in no backup. To store every write, run ", command("follow URL"), "."];
}

function backupTile(overview) {
  const [figure, isWarning, ...explanation] = backupFacts(overview);
  return h(
    "div",
    { class: `tile backup${isWarning ? " warning" : ""}`, role: "group", "aria-label": "Backup" },
    h("h3", null, "Backup"),
    h("b", null, figure),
    h("p", { class: "hint" }, ...explanation),
  );
}

// --- the ring ------------------------------------------------------------------------------------

async function askRing(overview, main) {
  const of = live.nodes.map((node) => node.id).join();
  if (!overview.is_cluster || ringOf === of) return;
  ringOf = of;
  const page = main.firstChild;
  try {
    ring = await request("cluster/ring");
    if (page.isConnected) update(main); // the user may have switched pages
  } catch {
    ringOf = ""; // retry on the next update
  }
}

function ringCard(overview, main) {
  const leaders = new Map(overview.partitions.map((row) => [row.partition, row.leader]));
  const node = live.nodes.find((other) => other.id === leaders.get(owner?.partition));
  const middle = owner
    ? [node ? node.name : "no leader", `partition ${owner.partition}`, `slot ${owner.slot}`]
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
    drawRing(ring, leaders, live.nodes, owner?.partition, middle),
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
  if (!key) owner = null;
  else {
    try {
      owner = { ...(await request(`cluster/owner/${inPath(key)}`)), key };
    } catch (error) {
      owner = { error: error.message };
    }
  }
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
      h("td", { class: "slots" }, row.slots.map(([first, last]) => `${first}–${last}`).join(", ")),
      h("td", null, chip(nodes.get(row.leader))),
      h("td", null, row.followers.map((follower) => followerChip(nodes.get(follower.id), follower))),
    ),
  );
  return h(
    "section",
    { class: "card" },
    h("h2", null, "Partitions"),
    h(
      "div",
      { class: "scroll", tabindex: "0", role: "region", "aria-label": "Partitions" },
      h(
        "table",
        { class: "partitions" },
        h(
          "thead",
          null,
          h("tr", null, ["No.", "Slots", "Leader", "Followers (lag in entries)"].map((name) => h("th", { scope: "col" }, name))),
        ),
        h("tbody", null, rows),
      ),
    ),
  );
}

function followerChip(node, follower) {
  const lag = follower.up ? (follower.lag_entries ?? "?") : "down";
  const behind = !follower.up ? "away" : follower.lag_entries > 1000 ? "late" : "";
  return h("span", { class: `follower ${behind}` }, chip(node && { ...node, up: follower.up }), h("b", null, String(lag)));
}

function eventCard(overview) {
  const events = [...overview.events].reverse().slice(0, 30);
  return h(
    "section",
    { class: "card" },
    h("h2", null, "Events"),
    events.length === 0 && empty("No events yet", "Leader changes and node failures are listed here."),
    events.length > 0 &&
      h(
        "ol",
        { class: "events", tabindex: "0", "aria-label": "Events" },
        events.map((event) =>
          h("li", { class: event.kind }, h("time", null, clock(event.time)), h("span", null, visible(shortened(event.text)))),
        ),
      ),
  );
}
