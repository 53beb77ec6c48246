// Live state: the latest overview from `/events`, and whether it can still be trusted.

import { send } from "./api.js";
import { named } from "./format.js";

const OLD_MS = 3500; // the data is stale after this; allows for late events on a busy machine
const SILENCE_MS = 10000; // a stream that is silent for this long is opened again
const RECONNECT_MS = 1000;

/** `error` is why the stream last failed, and `at` is when the overview arrived. */
export const live = { overview: null, nodes: [], isOld: true, at: 0, error: null };

export const nodeOf = (id) => live.nodes.find((node) => node.id === id);

/** Replace the IDs and addresses of nodes in a message with the short names used on the page. */
export function shortened(text) {
  const nameOf = (word) => live.nodes.find((node) => [node.id, node.address].includes(word))?.name ?? word;
  return text.replace(/node [0-9a-f]{40} at /g, "").replace(/[0-9a-f]{40}|[\w.:-]+:\d+/g, nameOf);
}

/** Return the partitions whose keys cannot be read or written. */
export const leaderless = () => live.overview?.partitions.filter((row) => !row.leader) ?? [];

// Not EventSource: it hides the status of a refusal, and lets the browser ask for a password.
async function stream(changed) {
  const controller = new AbortController();
  const abortLater = () => setTimeout(() => controller.abort(), SILENCE_MS);
  let watchdog = abortLater();
  try {
    const response = await send("events", { signal: controller.signal });
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let rest = "";
    while (!document.hidden) {
      const { value, done } = await reader.read();
      if (done) return;
      const lines = (rest + value).split("\n");
      rest = lines.pop();
      const data = lines.findLast((line) => line.startsWith("data:"));
      if (!data) continue;
      clearTimeout(watchdog);
      watchdog = abortLater();
      const overview = JSON.parse(data.slice("data:".length));
      Object.assign(live, { overview, nodes: named(overview.nodes), at: Date.now(), isOld: false, error: null });
      queueMicrotask(changed); // an error in a page is not an error of the stream
    }
  } catch (error) {
    live.error = error.status ? error : new Error("The dashboard's server is unreachable");
    changed();
  } finally {
    clearTimeout(watchdog);
    controller.abort();
  }
}

/**
 * Stream overviews until the server denies them, and call `changed` after every change. A hidden tab
 * disconnects, because browsers allow only six connections per server.
 */
export async function start(changed) {
  setInterval(() => {
    if (Date.now() - live.at < OLD_MS) return;
    live.isOld = true;
    changed();
  }, 1000);
  while (![401, 403].includes(live.error?.status)) {
    await stream(changed);
    await new Promise((resume) => {
      if (document.hidden) document.addEventListener("visibilitychange", resume, { once: true });
      else setTimeout(resume, RECONNECT_MS);
    });
  }
}
