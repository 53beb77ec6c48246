// The Data page: key browser, value editor and console. The URL fragment says what is open.

import { ask, draw, h } from "../lib/dom.js";
import { addressOf, placeOf, plural } from "../lib/format.js";
import { leaderless, live } from "../lib/live.js";
import { empty } from "../lib/parts.js";
import { makeConsole } from "./console.js";
import { newKey } from "./forms.js";
import { keyBrowser, refreshKey, reloadKeys, showKeys, showPlace } from "./keys.js";
import { openKey } from "./values.js";

export const title = "Data";

const DATABASES_LISTED = 16; // and those that have keys; SELECT in the console reaches any other

let browser = null; // elements of the current page
let pane = null;
let heading = null;
let place = null;
let open = null; // what the pane shows: its `element`, `isDirty()` and `reload()`
let unavailable = 0; // partitions, at the previous update

const go = (changes) => (location.hash = addressOf({ ...place, ...changes }));
const isSamePane = (other) => other !== null && ["db", "key", "isNew"].every((part) => other[part] === place[part]);

/** Resolve to whether the database is selected. */
async function selectDatabase(db) {
  if (db === place.db) return true;
  if (!(await mayGoTo(addressOf({ db })))) return false;
  location.hash = addressOf({ db });
  follow(); // before the console's next command
  return true;
}

export function enter(main) {
  browser = keyBrowser(() => go({ key: null, isNew: true }));
  pane = h("section", { class: "card value", "aria-label": "Value" });
  heading = h("div", { class: "title" });
  [place, open] = [null, null];
  unavailable = leaderless().length;
  const onChange = () => {
    if (!pane.isConnected) return;
    reloadKeys();
    open?.reload();
  };
  main.replaceChildren(h("div", { class: "page data" }, heading, browser, pane, makeConsole({ database: () => place.db, selectDatabase, onChange })));
}

export function update() {
  if (leaderless().length < unavailable) reloadKeys();
  else showKeys();
  unavailable = leaderless().length;
  draw(heading, h("h1", null, "Data"), databaseChoice());
}

function databaseChoice() {
  const { database_count: total, keys_by_database: keys = {} } = live.overview ?? {};
  if (total === 1 && !place.db) return h("p", null, "Browse and edit the keys");
  const numbers = new Set([...Array(Math.min(total || DATABASES_LISTED, DATABASES_LISTED)).keys(), ...Object.keys(keys).map(Number), place.db]);
  const option = (db) => h("option", { "data-id": `db${db}`, value: db, selected: db === place.db }, `Database ${db}`, keys[db] > 0 && ` (${plural(keys[db], "key")})`);
  const onchange = async ({ target }) => {
    if (!(await selectDatabase(Number(target.value)))) target.value = place.db;
  };
  return h("select", { "aria-label": "Database", onchange }, [...numbers].sort((a, b) => a - b).map(option));
}

export const hasUnsavedEdits = () => Boolean(pane?.isConnected && open?.isDirty());

/** Resolve to whether the page may go to a URL fragment. It asks if an edit would be lost. */
export async function mayGoTo(address) {
  if (!hasUnsavedEdits() || isSamePane(placeOf(address))) return true;
  if (!(await ask("Discard your changes?", "What you have typed is not saved.", "Discard"))) return false;
  open = null;
  return true;
}

/** Show what the URL fragment names. */
export function follow() {
  const before = place;
  place = placeOf(location.hash);
  document.querySelector("nav a[href^='#data']").href = addressOf({ db: place.db, folder: place.folder });
  showPlace(place);
  draw(heading, h("h1", null, "Data"), databaseChoice());
  if (heading.lastChild.options) heading.lastChild.value = place.db;
  if (isSamePane(before)) return;
  const { db, key, isNew } = place;
  const showNext = (next) => {
    if (!own.element.isConnected) return; // the user has gone on meanwhile
    reloadKeys();
    go({ key: next, isNew: false });
  };
  const own = isNew ? newKey(db, showNext) : key !== null ? openKey(db, key, { onChange: () => refreshKey(key), onGone: () => showNext(null) }) : null;
  open = own;
  pane.replaceChildren(own?.element ?? empty("No key selected", "Select a key to view or edit its value."));
  if (!own) return;
  if (isNew || browser.contains(document.activeElement)) pane.querySelector(isNew ? "textarea" : "h2").focus({ preventScroll: true });
  if (innerWidth <= 1000) pane.scrollIntoView(); // on narrow screens the pane is below the list
}
