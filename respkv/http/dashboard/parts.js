// Shared components: sparklines, tiles, node chips, fact lists and empty states.

import { h, s } from "./dom.js";

const WIDTH = 240;
const HEIGHT = 44;
const SECONDS_MIN = 30; // minimum time span, so that a short history is not stretched

/** Return an area chart of a metric's recent history, newest value on the right. */
export function sparkline(values, label, colour = "") {
  const top = Math.max(...values, 1e-9) * 1.1;
  const seconds = Math.max(SECONDS_MIN, values.length) - 1;
  const points = values.map((value, index) => {
    const x = WIDTH - ((values.length - 1 - index) * WIDTH) / seconds;
    return `${x.toFixed(1)} ${(HEIGHT - 2 - (value / top) * (HEIGHT - 6)).toFixed(1)}`;
  });
  const first = (points[0] ?? `${WIDTH} ${HEIGHT}`).split(" ")[0];
  return s(
    "svg",
    {
      class: `spark ${colour}`,
      viewBox: `0 0 ${WIDTH} ${HEIGHT}`,
      preserveAspectRatio: "none",
      role: "img",
      "aria-label": label,
    },
    s("path", { class: "area", d: `M${first} ${HEIGHT}L${points.join("L")}L${WIDTH} ${HEIGHT}z` }),
    s("path", { class: "line", d: `M${points.join("L")}`, "vector-effect": "non-scaling-stroke" }),
  );
}

export function tile(title, figure, unit, below) {
  return h(
    "div",
    { class: "tile" },
    h("h3", null, title),
    h("p", { class: "figure" }, figure, h("small", null, unit)),
    below,
  );
}

/** Return a node's name with a dot in its colour, hollow if the node is down. */
export function chip(node) {
  if (!node) return h("span", { class: "chip none" }, "none");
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
