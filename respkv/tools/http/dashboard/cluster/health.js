// The cluster's health in words and figures. A figure that cannot be known is never shown as 0.

import { h, s } from "../lib/dom.js";
import { bytes, clock, clockOffset, count, duration, latency, plural } from "../lib/format.js";
import { leaderless, live, shortened } from "../lib/live.js";

const ICONS = {
  ok: "M6 12.5l4 4 8-9",
  degraded: "M12 6.5v7M12 17v.5",
  down: "M7.5 7.5l9 9M16.5 7.5l-9 9",
  unknown: "M9 9.5a3 3 0 1 1 4.5 2.6c-1 .6-1.5 1-1.5 2M12 17.3v.2",
};
const GAP_SHOWN_SECONDS = 3600;
const CLOCK_WARNING_MS = 500; // half of the skew that raises an alarm
const LIMIT_WARNING = 0.9; // of maxmemory or maxclients

const reachable = () => live.nodes.filter((node) => node.up);
const isUnavailable = ({ state, partitions }) => state === "down" && (partitions.length === 1 || leaderless().length === partitions.length);
const hasNoMajority = () => 2 * reachable().length <= live.nodes.length;

const sentence = (text) => `${shortened(text).replace(/^(?!respkv )[a-z]+ /, (word) => word[0].toUpperCase() + word.slice(1))}.`;

function headline(overview) {
  const total = live.nodes.length;
  const down = live.nodes.filter((node) => !node.up && !node.refuses_connections).length;
  if (overview.state === "ok") return "Healthy";
  if (overview.state === "degraded") return down ? `Degraded: ${down} of ${total} nodes down` : "Degraded";
  if (down === total) return total > 1 ? "Outage: no node is reachable" : "Outage: the server is unreachable";
  if (!isUnavailable(overview)) return `Partial outage: ${leaderless().length} of ${overview.partitions.length} partitions unavailable`;
  return `${hasNoMajority() ? "Quorum lost" : "Outage"}: no keys are available`;
}

function redundancy(overview) {
  const replicas = 1 + Math.min(...overview.partitions.map((row) => row.followers.length));
  const up = live.nodes.length > 1 ? `All ${live.nodes.length} nodes are up.` : "The server is up.";
  if (replicas === 1) return `${up} The data is not replicated.`;
  return `${up} Every key has ${replicas} replicas, and a write needs ${Math.floor(replicas / 2) + 1} of them.`;
}

/** Return the state ("ok", "degraded", "down" or "unknown"), a headline and an explanation. */
export function health() {
  const { overview, error } = live;
  if (error?.status === 403) return { state: "unknown", title: "No access to the cluster's status", text: `${error.message.replace(/\.$/, "")}. The Data page works without it.` };
  if (live.isOld) {
    const since = overview ? ` The last update was at ${clock(overview.time)}.` : "";
    return { state: "unknown", title: "Status unknown", text: `${error?.message ?? "The dashboard's server sends no updates"}. The nodes may still be running.${since}` };
  }
  return { state: overview.state, title: headline(overview), text: overview.state === "ok" ? redundancy(overview) : sentence(overview.reason) };
}

export function hero() {
  const { state, title, text } = health();
  const needsNodes = state === "down" && live.nodes.length > 1 && reachable().length < live.nodes.length;
  return h(
    "section",
    { class: `hero ${state}` },
    s("svg", { viewBox: "0 0 24 24", "aria-hidden": "true" }, s("circle", { cx: 12, cy: 12, r: 12 }), s("path", { d: ICONS[state] })),
    h(
      "div",
      null,
      h("h1", null, title),
      h("p", null, text),
      needsNodes && h("p", null, "Start the nodes that are down. If their data is lost, ", h("code", null, "respkv cluster check"), " shows how to recover."),
    ),
  );
}

/** Return the problems and warnings, each with its next step. The headline already states one of them. */
export function problemCard({ advice, warnings, reason }) {
  const items = [
    ...advice.map((each) => h("li", null, each.what !== reason && [h("strong", null, sentence(each.what)), " "], sentence(each.do))),
    ...warnings.map((each) => h("li", null, h("strong", null, `Warning: ${shortened(each.what)}.`), " ", sentence(each.do))),
  ];
  return items.length > 0 && h("ul", { class: "notice degraded", "aria-label": "Problems", "data-id": "problems" }, items);
}

/** Return the countdown or progress of repairs and splits. */
export function operationCard({ operations }) {
  return operations.length > 0 && h("ul", { class: "notice", "aria-label": "Repairs, moves and splits", "data-id": "operations" }, operations.map((line) => h("li", null, shortened(line))));
}

// --- tiles: each function returns a figure, its severity, and an explanation -------------------------

function tolerance({ state, failures_tolerated: failures }) {
  if (state === "down") return ["None", "down", "Keys are already unavailable"];
  if (failures === null) return ["Unknown", "", "The nodes do not report it"];
  if (failures) return [plural(failures, "node"), "", "can fail, and all keys stay available"];
  return live.nodes.length > 1 ? ["None", "degraded", "The next node failure can cause an outage"] : ["None", "", "A single server has no failover"];
}

function keys(overview) {
  if (isUnavailable(overview)) return ["Unknown", "", "Unavailable keys cannot be counted"];
  const missing = leaderless().length;
  if (missing) return [`≥ ${count(overview.keys)}`, "", `${plural(missing, "partition")} not counted`];
  return [count(overview.keys), "", overview.partitions.length > 1 ? `in ${overview.partitions.length} partitions` : "in all databases"];
}

function coverage() {
  const [up, total] = [reachable().length, live.nodes.length];
  return up < total ? `on ${up} of ${total} nodes` : total > 1 ? `on ${total} nodes` : "on this server";
}

function memory(overview) {
  const share = (node) => (node.memory_limit_bytes ? node.memory_bytes / node.memory_limit_bytes : -1);
  const fullest = Math.max(...reachable().map(share));
  const limit = fullest < 0 ? "no maxmemory" : `up to ${Math.round(100 * fullest)}% of maxmemory`;
  const isRunningOut = reachable().some((node) => !node.evicts && share(node) >= LIMIT_WARNING);
  return [bytes(overview.memory_bytes), isRunningOut ? "degraded" : "", `${coverage()}; ${limit}`];
}

function clients(overview) {
  const fullest = Math.max(...reachable().map((node) => node.connections / node.connections_limit || 0));
  return [count(overview.clients), fullest >= LIMIT_WARNING ? "degraded" : "", `${coverage()}, not counting HTTP; up to ${Math.ceil(100 * fullest)}% of maxclients`];
}

function clocks() {
  const nodes = reachable().filter((node) => node.clock_offset_ms !== null);
  if (!nodes.length) return [live.nodes.length > 1 ? "Unknown" : "–", "", "No other clock to compare with"];
  const certain = (node) => Math.abs(node.clock_offset_ms) - node.clock_error_ms;
  const [worst] = nodes.sort((a, b) => certain(b) - certain(a));
  if (certain(worst) > 0) return [clockOffset(worst.clock_offset_ms), certain(worst) > CLOCK_WARNING_MS ? "degraded" : "", `${worst.name} differs most from the median clock`];
  const bound = Math.max(...nodes.map((node) => Math.abs(node.clock_offset_ms) + node.clock_error_ms));
  return [`< ${latency(Math.ceil(bound))}`, "", "No measurable difference between nodes"];
}

function lastBackup({ backup }) {
  const command = (text) => h("code", null, `respkv backup ${text}`);
  if (backup.age_seconds === null) return ["No backup", "", "Make one with ", command("create URL")];
  const age = `${duration(backup.age_seconds)} old`;
  if (backup.is_follow_behind) return [age, "degraded", command("follow"), ` is ${duration(backup.follow_age_seconds)} behind. Restart it, or run `, command("release")];
  if ((backup.gap_age_seconds ?? Infinity) < GAP_SHOWN_SECONDS) return [age, "degraded", `A gap was found ${duration(backup.gap_age_seconds)} ago; see `, command("list URL")];
  if (backup.follow_age_seconds !== null) return [age, "", command("follow"), " is storing every write"];
  return [age, "", "Later writes are in no backup"];
}

const TILES = { "Failures tolerated": tolerance, "Last backup": lastBackup, "Clock offset": clocks, Keys: keys, "Data size": memory, Clients: clients };

export function tiles(overview) {
  const tile = ([name, describe]) => {
    const [figure, severity, ...explanation] = reachable().length ? describe(overview) : ["Unknown", "", "No node is reachable"];
    return h(
      "div",
      { class: `tile ${severity}`, role: "group", "aria-label": name },
      h("h2", null, name),
      h("p", { class: "figure" }, figure),
      h("p", { class: "hint" }, explanation),
    );
  };
  return h("section", { class: "tiles", "aria-label": "Summary", "data-id": "tiles" }, Object.entries(TILES).map(tile));
}
