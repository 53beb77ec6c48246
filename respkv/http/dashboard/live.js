// Live state: the latest overview from `/events`, and two minutes of history for the sparklines.

import { named } from "./format.js";

const HISTORY = 120; // seconds
const OLD_MS = 3500; // the data is stale after this; allows for late events on a busy machine
const RECONNECT_MS = 1000;

export const live = { overview: null, nodes: [], history: [], isOld: true, at: 0 };

const listeners = new Set();
let source = null;
let retry = 0;

/** Call `listener` after every change; returns a function that unsubscribes. */
export function watch(listener) {
  listeners.add(listener);
  return () => listeners.delete(listener);
}

function changed() {
  for (const listener of listeners) listener();
}

function receive(overview) {
  live.overview = overview;
  live.nodes = named(overview.nodes);
  live.at = Date.now();
  live.isOld = false;
  live.history.push({
    writes: overview.writes_per_second,
    reads: overview.reads_per_second,
    write_ms: overview.write_ms,
    read_ms: overview.read_ms,
    nodes: Object.fromEntries(overview.nodes.map((node) => [node.id, node.calls_per_second ?? 0])),
  });
  if (live.history.length > HISTORY) live.history.shift();
  changed();
}

function open() {
  close();
  source = new EventSource("events");
  source.onmessage = (message) => receive(JSON.parse(message.data));
  source.onerror = () => {
    // Browsers reconnect after a lost connection, but not after an error status such as 503.
    if (source?.readyState === EventSource.CLOSED) retry = setTimeout(open, RECONNECT_MS);
  };
}

function close() {
  clearTimeout(retry);
  source?.close();
  source = null;
}

/** Start streaming. A hidden tab disconnects, because browsers allow only six connections per server. */
export function start() {
  open();
  document.addEventListener("visibilitychange", () => (document.hidden ? close() : open()));
  setInterval(() => {
    const age = Date.now() - live.at;
    if (age < OLD_MS || document.hidden) return;
    live.isOld = true;
    changed();
    if (live.at && age > 4 * OLD_MS && source?.readyState === EventSource.OPEN) open();
  }, 1000);
}
