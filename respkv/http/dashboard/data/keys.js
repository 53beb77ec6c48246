// The key browser: keys grouped by ":", or filtered, with their type, TTL and size.
//
// Keys have no index by name, so every listing is a scan. It pauses once there is enough to show,
// and until it is complete, counts are marked as lower bounds.

import { asArgument, asText, inPath, post, request } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { addressOf, bytes, count, duration, plural, typeName, visible } from "../lib/format.js";
import { live } from "../lib/live.js";
import { button, column, empty, table } from "../lib/parts.js";

const PAGE = 100; // rows added by "Show more"
const ROWS_MAX = 5000; // further names are counted, but not kept
const KEYS_ENOUGH = 20000; // a scan pauses after finding this many keys, or ROWS_ENOUGH rows
const ROWS_ENOUGH = 1000;
const NAMES_BYTES_MAX = 60000; // per request for details; the server limits the body
const REDRAW_MS = 1000; // during a scan: drawing a page takes longer than fetching it
const DEBOUNCE_MS = 200;
const natural = new Intl.Collator("en", { numeric: true }).compare;

let prefix = ""; // the open group; like the filter, it is preserved across page switches
let filter = "";
let scan = null; // the current scan; responses to earlier ones are dropped
let results = null; // the element that shows it

/** Return the browser's card, and start listing. */
export function keyBrowser(onNew) {
  let timer = 0;
  const oninput = (event) => {
    filter = event.target.value;
    clearTimeout(timer);
    timer = setTimeout(reloadKeys, DEBOUNCE_MS);
  };
  const search = h("input", { type: "search", value: filter, oninput, placeholder: "Text, or a pattern: user:*:cart", "aria-label": "Filter keys", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  results = h("div");
  reloadKeys();
  return h("section", { class: "card keys", "aria-label": "Keys" }, h("div", { class: "row" }, search, button("New", onNew)), results);
}

export function reloadKeys() {
  const pattern = /[*?[]/.test(filter) ? filter : `*${filter.replaceAll("\\", "\\\\")}*`;
  scan = {
    query: filter ? `match=${inPath(pattern)}` : `prefix=${inPath(prefix)}`,
    cursor: "0",
    groups: new Map(), // by prefix
    keys: new Set(),
    sorted: null, // the result of `sortRows`, while it is current
    details: new Map(), // by key; null while they are being fetched
    found: 0,
    examined: 0,
    skipped: 0, // partitions
    limit: PAGE,
    isTruncated: false,
    isRunning: false,
    shouldPause: null,
    error: null,
  };
  run((own) => own.found >= KEYS_ENOUGH || rowCount(own) >= ROWS_ENOUGH);
}

/** Fetch the details of a key again, after an edit. */
export function refreshKey(key) {
  scan.details.delete(key);
  showKeys();
}

const rowCount = (own) => own.groups.size + own.keys.size;

async function run(shouldPause) {
  const own = Object.assign(scan, { shouldPause, isRunning: true });
  showKeys();
  let drawn = 0;
  while (own.isRunning) {
    try {
      addPage(own, await request(`browse?${own.query}&cursor=${own.cursor}`));
    } catch (error) {
      own.error = error;
    }
    if (own !== scan || !results.isConnected) return;
    own.isRunning = Boolean(own.cursor) && !own.error && !own.shouldPause(own);
    if (own.isRunning && Date.now() - drawn < REDRAW_MS) continue;
    drawn = Date.now();
    showKeys();
  }
}

function addPage(own, page) {
  if (page.groups.length || own.keys.size < ROWS_MAX) own.sorted = null;
  for (const group of page.groups) {
    const name = asText(group.prefix);
    own.found += group.count;
    if (own.groups.has(name)) own.groups.get(name).count += group.count;
    else if (own.groups.size < ROWS_MAX) own.groups.set(name, { name, count: group.count, example: asText(group.example) });
    else own.isTruncated = true;
  }
  for (const key of page.keys) {
    if (own.keys.size < ROWS_MAX) own.keys.add(asText(key));
    else own.isTruncated = true;
  }
  own.found += page.keys.length;
  own.examined += page.examined;
  own.skipped += page.skipped_partitions.length;
  own.cursor = page.cursor;
}

async function fetchDetails(own, keys) {
  const missing = [];
  let room = NAMES_BYTES_MAX;
  for (const key of keys.filter((each) => !own.details.has(each)).slice(0, PAGE)) {
    const size = new TextEncoder().encode(JSON.stringify(asArgument(key))).length;
    if (size > room) continue; // left for the next request
    room -= size;
    missing.push(key);
  }
  if (!missing.length) return;
  for (const key of missing) own.details.set(key, null);
  try {
    const rows = await post("browse/details", missing.map(asArgument));
    for (const row of rows) own.details.set(asText(row.key), { ...row, at: Date.now() });
  } catch (error) {
    own.error = error;
  }
  if (own === scan) showKeys();
}

// --- drawing -------------------------------------------------------------------------------------

const isPartial = () => Boolean(scan.cursor || scan.skipped);
const relative = (name) => visible((!filter && name.slice(prefix.length)) || name) || "(empty name)";

/** Return the groups and keys in order. A group with one key is listed as that key. */
function sortRows() {
  const all = [...scan.groups.values()];
  return {
    groups: all.filter((group) => group.count > 1).sort((a, b) => natural(a.name, b.name)),
    keys: [...scan.keys, ...all.filter((group) => group.count === 1).map((group) => group.example)].sort(natural),
  };
}

/** Redraw the list, which also counts down the TTLs and marks the selected key. */
export function showKeys() {
  const { groups, keys } = (scan.sorted ??= sortRows());
  const shownKeys = keys.slice(0, Math.max(0, scan.limit - groups.length));
  const rows = [...groups.slice(0, scan.limit).map(groupRow), ...shownKeys.map(keyRow)];
  const showMore = () => {
    scan.limit += PAGE;
    showKeys();
  };
  if (rowCount(scan) > scan.limit) rows.push(h("tr", null, h("td", { colspan: 4 }, button("Show more", showMore, { class: "quiet more" }))));
  draw(
    results,
    breadcrumbs(),
    rows.length ? table("Key list", [column("Name"), column("Type"), column("TTL", "number"), column("Size", "number")], rows) : nothingFound(),
    (rows.length > 0 || !scan.error) && progress(),
    rows.length > 0 && scan.error && h("p", { class: "notice down", role: "alert" }, scan.error.message),
    scan.skipped > 0 && h("p", { class: "notice degraded" }, `The keys of ${plural(scan.skipped, "unavailable partition")} are missing from this list.`),
    scan.isTruncated && h("p", { class: "hint" }, `Only ${count(rowCount(scan))} names are listed. Use the filter to find the others.`),
  );
  if (!scan.error) fetchDetails(scan, shownKeys);
}

function open(group) {
  prefix = group;
  reloadKeys();
  results.querySelector(".crumbs [aria-current]").focus();
}

function breadcrumbs() {
  const parts = ["", ...(prefix.match(/[^:]*:/g) ?? [])];
  const crumb = (part, index) =>
    button(visible(part) || "All keys", () => open(parts.slice(0, index + 1).join("")), { class: "quiet", "aria-current": index === parts.length - 1 && "true" });
  return h("div", { class: "crumbs" }, filter ? h("span", { class: "hint" }, "Matches among all keys") : parts.map(crumb), button("Refresh", reloadKeys, { class: "quiet" }));
}

function groupRow(group) {
  return h(
    "tr",
    null,
    h("td", { colspan: 2 }, button(relative(group.name), () => open(group.name), { class: "group", title: visible(group.name) })),
    h("td", { colspan: 2, class: "number" }, isPartial() && "≥ ", plural(group.count, "key")),
  );
}

function timeToLive({ ttl_ms: ttl, at }) {
  if (ttl === null) return "?";
  if (ttl < 0) return "none";
  const left = Number(ttl) - (Date.now() - at);
  return left > 0 ? duration(left / 1000) : "due";
}

function keyRow(key) {
  const details = scan.details.get(key);
  const address = addressOf(key);
  const note = !details ? " " : details.type === null ? "no permission" : details.type === "none" ? "deleted" : "";
  return h(
    "tr",
    null,
    h("td", null, h("a", { href: address, title: visible(key), "aria-current": address === location.hash && "true" }, relative(key))),
    note
      ? h("td", { colspan: 3 }, note)
      : [
          h("td", null, h("span", { class: "kind" }, typeName(details.type))),
          h("td", { class: "number" }, timeToLive(details)),
          h("td", { class: "number" }, details.memory_bytes === null ? "?" : bytes(details.memory_bytes)),
        ],
  );
}

function nothingFound() {
  if (scan.error) return empty("Cannot list keys", scan.error.message);
  if (scan.isRunning) return h("div", { class: "wait" }, "Scanning …");
  if (isPartial()) return empty("Nothing found so far", "Not all keys have been examined.");
  if (filter) return empty("No matches", `No key contains or matches ${visible(filter)}. The filter is case-sensitive.`);
  if (prefix) return empty("No keys in this group", `No key starts with ${visible(prefix)}`);
  return empty("No keys in database 0", "Create one with New, or in the console: SET balance 100");
}

function progress() {
  const total = live.overview?.keys;
  const examined = total ? `${Math.min(99, Math.ceil((100 * scan.examined) / total))}% scanned` : `${count(scan.examined)} scanned`;
  return h(
    "div",
    { class: "row buttons scan" },
    h("p", { class: "hint", role: "status" }, scan.cursor ? `${count(scan.found)} found so far · ${examined}` : plural(scan.found, "key")),
    scan.cursor && (scan.isRunning ? button("Stop", () => (scan.shouldPause = () => true)) : !scan.error && button("Scan all", () => run(() => false))),
  );
}
