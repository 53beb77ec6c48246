// The key browser: keys grouped by ":", or filtered, with their type, TTL and size.
//
// Keys have no index by name, so every listing is a scan. It pauses once there is enough to show,
// and until it is complete, counts are marked as lower bounds.

import { asArgument, asText, inPath, mayRun, post, request } from "../lib/api.js";
import { draw, h } from "../lib/dom.js";
import { addressOf, bytes, count, duration, patternsOf, plural, typeName, visible } from "../lib/format.js";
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

let place = null; // the database, the open group (`folder`) and the selected key
let filter = ""; // it is preserved across page switches
let search = null; // its input
let create = null; // the button New
let scan = null; // the current scan; responses to earlier ones are dropped
let results = null; // the element that shows it

/** Return the browser's card. `showPlace` starts the listing. */
export function keyBrowser(onNew) {
  let timer = 0;
  const oninput = (event) => {
    filter = event.target.value;
    clearTimeout(timer);
    timer = setTimeout(reloadKeys, DEBOUNCE_MS);
  };
  search = h("input", { type: "search", value: filter, oninput, placeholder: "Text, or a pattern: user:*:cart", "aria-label": "Filter keys", autocomplete: "off", autocapitalize: "off", spellcheck: "false" });
  results = h("div");
  [scan, create] = [null, button("New", onNew)];
  return h("section", { class: "card keys", "aria-label": "Keys" }, h("div", { class: "row" }, search, create), results);
}

export function showPlace(next) {
  const isSameList = scan && next.db === place?.db && next.folder === place.folder;
  if (next.folder !== place?.folder) filter = search.value = ""; // or it would hide the group
  const hadFocus = results.contains(document.activeElement);
  place = next;
  if (isSameList) return showKeys();
  reloadKeys();
  return hadFocus && results.querySelector(".crumbs [aria-current]")?.focus();
}

export function reloadKeys() {
  const queries = filter ? patternsOf(filter).map((pattern) => `match=${inPath(pattern)}`) : [`prefix=${inPath(place.folder)}`];
  scan = {
    db: place.db,
    passes: queries.length,
    left: queries.map((query) => [query, "0"]), // with their cursors; they take turns
    groups: new Map(), // by prefix
    keys: new Set(),
    sorted: null, // the result of `sortRows`, while it is current
    details: new Map(), // by key; null while they are being fetched
    found: 0,
    examined: 0,
    skipped: new Set(), // partitions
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
      const [query, cursor] = own.left[0];
      const page = await request(`browse?db=${own.db}&${query}&cursor=${cursor}`);
      own.left = [...own.left.slice(1), ...(page.cursor ? [[query, page.cursor]] : [])];
      addPage(own, page);
    } catch (error) {
      own.error = error;
    }
    if (own !== scan || !results.isConnected) return;
    own.isRunning = own.left.length > 0 && !own.error && !own.shouldPause(own);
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
  for (const key of asText(page.keys).filter((each) => !own.keys.has(each))) {
    own.found++;
    if (own.keys.size < ROWS_MAX) own.keys.add(key);
    else own.isTruncated = true;
  }
  own.examined += page.examined / own.passes;
  for (const partition of page.skipped_partitions) own.skipped.add(partition);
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
    const rows = await post(`browse/details?db=${own.db}`, missing.map(asArgument));
    for (const row of rows) own.details.set(asText(row.key), { ...row, at: Date.now() });
  } catch (error) {
    own.error = error;
  }
  if (own === scan) showKeys();
}

// --- drawing -------------------------------------------------------------------------------------

const isPartial = () => scan.left.length + scan.skipped.size > 0;
const relative = (name) => visible((!filter && name.slice(place.folder.length)) || name) || "(empty name)";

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
  create.disabled = !mayRun("eval");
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
    scan.skipped.size > 0 && h("p", { class: "notice degraded" }, `The keys of ${plural(scan.skipped.size, "unavailable partition")} are missing from this list.`),
    scan.isTruncated && h("p", { class: "hint" }, `Only ${count(rowCount(scan))} names are listed. Use the filter to find the others.`),
  );
  if (!scan.error) fetchDetails(scan, shownKeys);
}

const open = (folder) => (location.hash = addressOf({ ...place, folder }));

function breadcrumbs() {
  const parts = ["", ...(place.folder.match(/[^:]*:|[^:]+/g) ?? [])];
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
  const note = !details ? " " : details.type === null ? "no permission" : details.type === "none" ? "deleted" : "";
  return h(
    "tr",
    null,
    h("td", null, h("a", { href: addressOf({ ...place, key, isNew: false }), title: visible(key), "aria-current": key === place.key && "true" }, relative(key))),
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
  if (filter) return empty("No matches", `No key of database ${place.db} contains or matches ${visible(filter)}. The filter is case-sensitive.`, otherDatabases());
  if (place.folder) return empty("No keys in this group", `No key starts with ${visible(place.folder)}`);
  return empty(`No keys in database ${place.db}`, "Create one with New, or in the console: SET balance 100", otherDatabases());
}

function otherDatabases() {
  const others = Object.keys(live.overview?.keys_by_database ?? {}).map(Number).filter((db) => db !== place.db);
  return others.length > 0 && h("p", null, "Other databases have keys: ", others.map((db) => [h("a", { href: addressOf({ db }) }, db), " "]));
}

function progress() {
  const total = live.overview?.keys_by_database[place.db];
  const examined = total ? `${Math.min(99, Math.ceil((100 * scan.examined) / total))}% scanned` : `${count(scan.examined)} scanned`;
  return h(
    "div",
    { class: "row buttons scan" },
    h("p", { class: "hint", role: "status" }, scan.left.length ? `${count(scan.found)} found so far · ${examined}` : plural(scan.found, "key")),
    scan.left.length > 0 && (scan.isRunning ? button("Stop", () => (scan.shouldPause = () => true)) : !scan.error && button("Scan all", () => run(() => false))),
  );
}
