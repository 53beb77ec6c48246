// The charts of the cluster, and the history from `/history` that they show.

import { chart } from "../lib/chart.js";
import { h } from "../lib/dom.js";
import { bytes, latency, rate } from "../lib/format.js";
import { live, shortened } from "../lib/live.js";
import { choice } from "../lib/parts.js";
import { pollOnce } from "../lib/poll.js";

const RANGES = [[60, "1 min"], [300, "5 min"], [900, "15 min"], [3600, "1 h"]];

const newHistory = (seconds) => ({ seconds, points: [], elections: [], fetchedFor: null, isFetching: false });

let history = newHistory(300);
let isRangeChosen = false;

/** Return the range to draw. Unless the user has chosen one, it is one minute while the history fits in that. */
function shownSeconds() {
  const isShort = history.points.every(({ time }) => time > live.overview.time - 60);
  return isShort && !isRangeChosen ? 60 : history.seconds;
}

/** Fetch the points that are new since the previous overview, and then call `redraw`. */
export async function fetchHistory(redraw) {
  const own = history; // the user may choose another range meanwhile
  if (own.isFetching || own.fetchedFor === live.overview) return;
  Object.assign(own, { isFetching: true, fetchedFor: live.overview });
  const after = own.points.at(-1)?.time ?? 0;
  const added = await pollOnce(`history?seconds=${own.seconds}&after=${after}`).catch(() => null);
  own.isFetching = false;
  if (!added) return; // the next overview tries again
  const [first] = added.points;
  const hasGap = after && first && first.time - first.seconds > after + 2; // the HTTP process restarted
  if (hasGap) added.points.unshift({ time: after + 1, seconds: 1, nodes: {} });
  for (const election of added.elections) election.text = shortened(election.text);
  const isKept = ({ time }) => time <= after && time > live.overview.time - own.seconds;
  for (const name of ["points", "elections"]) own[name] = [...own[name].filter(isKept), ...added[name]];
  redraw();
}

/** Return a chart of the chosen time range; see `chart` for `definition`. */
export function historyChart(definition, redraw) {
  const end = live.overview.time;
  const seconds = shownSeconds();
  const isShown = ({ time }) => time >= end - seconds;
  const range = { end, seconds, points: history.points.filter(isShown), elections: history.elections.filter(isShown) };
  return chart(definition, range, redraw);
}

/** Return the buttons for the time range, with the key to the charts' markers. */
export function rangeBar(redraw) {
  const choose = (seconds) => {
    history = newHistory(seconds);
    isRangeChosen = true;
    redraw();
  };
  return h(
    "div",
    { class: "range" },
    live.overview.is_cluster && h("span", { class: "marker election" }, "Election"),
    h("span", { class: "marker outage" }, "Keys unavailable"),
    choice("Time range", RANGES, shownSeconds(), choose),
  );
}

export const nodeSeries = (node, field) => ({ name: node.name, colour: `n${node.colour}`, value: (point) => point.nodes[node.id]?.[field] });

const byNode = (field) => live.nodes.map((node) => nodeSeries(node, field));
const total = (name, colour, field) => ({ name, colour, value: (point) => point[field] });

const percentiles = (title, kind) => ({
  title,
  unit: kind === "write" ? "admission to reply" : "arrival to reply",
  series: [total("p50", "first", `${kind}_p50_ms`), total("p99", "second", `${kind}_p99_ms`)],
  format: latency,
  peakMin: 0.02,
  whenEmpty: history.points.some((point) => point[`${kind}s_per_second`]) ? "No latencies reported" : `No ${kind}s in this range`,
});

export function chartSection(redraw) {
  const operations = [total("Writes", "first", "writes_per_second"), total("Reads", "second", "reads_per_second"), total("Other", "third", "others_per_second")];
  const definitions = [
    { title: "Operations", unit: "per second", series: operations, format: rate, peakMin: 4 },
    percentiles("Write latency", "write"),
    percentiles("Read latency", "read"),
    { title: "Fsync time", unit: "mean", series: byNode("fsync_ms"), format: latency, peakMin: 0.02, whenEmpty: "No fsyncs in this range" },
    { title: "Replication lag", unit: "log entries", series: byNode("lag_entries"), format: rate, peakMin: 4, whenEmpty: "No followers in this range" },
    { title: "Data size", unit: "all data, cached or not", series: byNode("memory_bytes"), format: bytes, peakMin: 1000 },
    { title: "Errors", unit: "replies per second", series: byNode("errors_per_second"), format: rate, peakMin: 4 },
    { title: "Evictions", unit: "keys per second", series: byNode("evictions_per_second"), format: rate, peakMin: 4 },
    { title: "Admission wait", unit: "mean, under overload", series: byNode("admission_ms"), format: latency, peakMin: 1, whenEmpty: "No writer had to wait in this range" },
  ];
  const card = (definition) =>
    h("div", { class: "card" }, h("header", null, h("h3", null, definition.title), h("p", { class: "hint" }, definition.unit)), historyChart(definition, redraw));
  return h(
    "section",
    { class: "history", "aria-label": "Charts", "data-id": "charts" },
    h("div", { class: "title" }, h("h2", null, "Performance"), rangeBar(redraw)),
    h("div", { class: "charts" }, definitions.map(card)),
  );
}
