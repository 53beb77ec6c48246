// The Data page: key browser, value editor and console.

import { asText, request } from "./api.js";
import { makeConsole } from "./console.js";
import { h } from "./dom.js";
import { addressOf, unescape, visible } from "./format.js";
import { empty } from "./parts.js";
import { newKey, showValue } from "./values.js";

export const title = "Data";

const PAGE = 100; // keys per request
const PAUSE_MS = 200; // debounce of the filter
const WRITER = "respkv:dev-writer:"; // the demo writer's keys, listed only when a filter is set
const natural = new Intl.Collator("en", { numeric: true }).compare;

let filter = "";
let list = null; // elements of the current page
let pane = null;
let more = null;
let cursor = null;
let lastRequest = 0; // responses to earlier requests are dropped

export function enter(main) {
  const search = h("input", { type: "search", placeholder: "Filter: user: or *:cart", "aria-label": "Filter keys", autocomplete: "off", spellcheck: "false" });
  search.value = filter;
  let timer = 0;
  search.oninput = () => {
    filter = search.value;
    clearTimeout(timer);
    timer = setTimeout(load, PAUSE_MS);
  };
  list = h("ul");
  more = h("button", { type: "button", class: "more", hidden: true, onclick: () => load(true) }, "More");
  pane = h("section", { class: "card value", "aria-label": "Value" });
  const fresh = h("button", { type: "button", onclick: create }, "New");
  main.replaceChildren(
    h(
      "div",
      { class: "page data" },
      h("div", { class: "title" }, h("h1", null, "Data"), h("p", null, "Browse and edit the keys of all nodes")),
      h("section", { class: "card keys", "aria-label": "Keys" }, h("div", { class: "row" }, search, fresh), list, more),
      pane,
      makeConsole(load),
    ),
  );
  load();
}

function create() {
  newKey(pane, (key) => {
    load();
    location.hash = addressOf(key);
  });
}

/** Show the key named in the URL fragment. */
export function follow(name) {
  for (const link of list.querySelectorAll("a")) mark(link);
  if (name) {
    const onGone = () => {
      load();
      location.hash = "#data";
    };
    const isChosen = list.contains(document.activeElement);
    showValue(pane, unescape(decodeURIComponent(name)), onGone).then(() => {
      if (isChosen) pane.querySelector("h2")?.focus({ preventScroll: true });
    });
    if (innerWidth <= 1000) pane.scrollIntoView(); // on narrow screens the pane is below the list
  } else {
    delete pane.dataset.key;
    pane.replaceChildren(empty("No key selected", "Select a key to view or edit its value."));
  }
}

function mark(link) {
  if (link.getAttribute("href") === location.hash) link.setAttribute("aria-current", "true");
  else link.removeAttribute("aria-current");
}

async function load(isMore = false) {
  const number = ++lastRequest;
  const query = new URLSearchParams({ limit: PAGE });
  if (filter) query.set(/[*?[]/.test(filter) ? "match" : "prefix", filter);
  if (isMore === true && cursor) query.set("cursor", cursor);
  try {
    const found = await request(`kv?${query}`);
    if (number !== lastRequest) return;
    const names = found.items.map((item) => asText(item.key)).filter((key) => filter || !key.startsWith(WRITER));
    const links = names.sort(natural).map((key) => {
      const link = h("a", { href: addressOf(key), title: visible(key) }, visible(key));
      mark(link);
      return h("li", null, link);
    });
    if (isMore === true) list.append(...links);
    else list.replaceChildren(...links);
    cursor = found.cursor;
    more.hidden = !cursor;
    if (!list.children.length && cursor) return load(true); // a page may be empty before the end
    if (!list.children.length)
      list.append(h("li", null, filter ? empty("No matches", `No key starts with or matches ${visible(filter)}.`) : empty("No keys yet", "Create one with New, or in the console: SET balance 100")));
  } catch (error) {
    if (number === lastRequest) list.replaceChildren(h("li", null, empty("Cannot list keys", error.message, h("div", { class: "row" }, h("button", { type: "button", onclick: () => load() }, "Try again")))));
  }
}
