// Shared components: buttons, tables, node chips, fact lists and empty states.

import { h } from "./dom.js";

export const button = (text, onclick, attributes) => h("button", { type: "button", onclick, ...attributes }, text);

/** Return a row of buttons of which one is pressed; `options` are [value, text] pairs. */
export function choice(label, options, chosen, choose) {
  const buttons = options.map(([value, text]) => button(text, () => choose(value), { "aria-pressed": String(value === chosen) }));
  return h("div", { class: "choice", role: "group", "aria-label": label }, buttons);
}

export const column = (name, kind = "") => h(name ? "th" : "td", { class: kind }, name);

export function table(label, columns, rows, kind = "wide") {
  return h(
    "div",
    { class: "scroll", tabindex: "0", role: "region", "aria-label": label },
    h("table", { class: kind }, h("thead", null, h("tr", null, columns)), h("tbody", null, rows)),
  );
}

/** Return a node's name with a dot in its colour, hollow if the node is down. */
export function chip(node) {
  if (!node) return h("span", { class: "chip down" }, "unknown");
  const state = node.up ? "" : " down";
  return h("span", { class: `chip n${node.colour}${state}`, title: node.address }, h("i"), node.name);
}

export function facts(rows) {
  return h(
    "dl",
    { class: "facts" },
    rows.map(([name, value]) => h("div", null, h("dt", null, name), h("dd", null, value))),
  );
}

export function empty(title, text, ...more) {
  return h("div", { class: "empty" }, h("h3", null, title), h("p", null, text), ...more);
}
