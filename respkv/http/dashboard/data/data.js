// The Data page: key browser, value editor and console.

import { h } from "../lib/dom.js";
import { addressOf, keyOf } from "../lib/format.js";
import { leaderless } from "../lib/live.js";
import { empty } from "../lib/parts.js";
import { makeConsole } from "./console.js";
import { keyBrowser, refreshKey, reloadKeys, showKeys } from "./keys.js";
import { newKey, showValue } from "./values.js";

export const title = "Data";

let browser = null; // elements of the current page
let pane = null;
let unavailable = 0; // partitions, at the previous update

export function enter(main) {
  browser = keyBrowser(create);
  pane = h("section", { class: "card value", "aria-label": "Value" });
  unavailable = leaderless().length;
  main.replaceChildren(
    h(
      "div",
      { class: "page data" },
      h("div", { class: "title" }, h("h1", null, "Data"), h("p", null, "Browse and edit the keys of database 0")),
      browser,
      pane,
      makeConsole(reloadKeys),
    ),
  );
}

export function update() {
  if (leaderless().length < unavailable) reloadKeys();
  else showKeys();
  unavailable = leaderless().length;
}

function create() {
  newKey(pane, (key) => {
    reloadKeys();
    if (location.hash === addressOf(key)) follow();
    else location.hash = addressOf(key);
  });
}

/** Show the key named in the URL fragment. */
export function follow() {
  const key = keyOf(location.hash);
  if (key === null) {
    delete pane.dataset.key;
    pane.replaceChildren(empty("No key selected", "Select a key to view or edit its value."));
    return;
  }
  const onGone = () => {
    reloadKeys();
    location.hash = "#data";
  };
  const isChosen = browser.contains(document.activeElement);
  showValue(pane, key, { onGone, onChange: () => refreshKey(key) }).then(() => {
    if (isChosen && document.activeElement.matches("a")) pane.querySelector("h2")?.focus({ preventScroll: true });
  });
  if (innerWidth <= 1000) pane.scrollIntoView(); // on narrow screens the pane is below the list
}
