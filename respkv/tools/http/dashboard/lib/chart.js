// Time series charts with axes, markers, and a cursor that all charts of a page share.
//
// Positions are percentages, so a chart fits any width without being measured.

import { h, s } from "./dom.js";
import { clock } from "./format.js";

const TIME_STEPS = [20, 60, 300, 900]; // seconds between the labels of the time axis
const MARKER_REACH = 1.5; // percent of the width within which the tooltip describes a marker
const NOTES_MAX = 3;

let cursor = null; // {chart, x}: the title of the chart under the pointer, and the position in it

const isKnown = (value) => value !== null && value !== undefined;
const percent = (position) => `${position.toFixed(2)}%`;
const upright = (x, kind) => s("line", { class: kind, x1: percent(x), x2: percent(x), y1: 0, y2: "100%" });

/** Return round values from 0 to at least `peak`. */
function valueTicks(peak) {
  const power = 10 ** Math.floor(Math.log10(peak / 4));
  const step = [1, 2, 5, 10].map((factor) => factor * power).find((each) => 4 * each >= peak);
  return Array.from({ length: Math.ceil(peak / step) + 1 }, (_, index) => index * step);
}

/** Return round times in the range, each with its label. */
function timeTicks({ end, seconds }) {
  const step = TIME_STEPS.find((each) => seconds / each <= 5);
  const times = Array.from({ length: seconds / step }, (_, index) => (Math.floor(end / step) - index) * step);
  return times.map((time) => [time, step < 60 ? clock(time) : clock(time).slice(0, 5)]);
}

/** Draw a series. Unknown values leave a gap, and a value between two gaps is a dot. */
function line({ colour, value }, points, x, y) {
  const values = points.map(value);
  let [joined, lone] = ["", ""];
  for (const [index, point] of points.entries()) {
    if (!isKnown(values[index])) continue;
    const place = `${x(point.time).toFixed(2)} ${y(values[index]).toFixed(2)}`;
    if (isKnown(values[index - 1])) joined += `L${place}`;
    else if (isKnown(values[index + 1])) joined += `M${place}`;
    else lone += `M${place}h0.01`;
  }
  return [s("path", { class: `series ${colour}`, d: joined }), s("path", { class: `series lone ${colour}`, d: lone })];
}

function cursorHandlers(title, redraw) {
  const move = (x) => {
    cursor = x === null ? null : { chart: title, x: Math.min(100, Math.max(0, x)) };
    redraw();
  };
  const follow = (event) => {
    const box = event.currentTarget.getBoundingClientRect();
    move((100 * (event.clientX - box.left)) / box.width);
  };
  return {
    onpointermove: follow,
    onpointerdown: follow,
    onpointerleave: (event) => event.pointerType === "touch" || move(null),
    onblur: () => setTimeout(move, 0, null), // a redraw may itself have caused the blur
    onkeydown: (event) => {
      const step = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
      if (step) move((cursor?.x ?? 100) + step);
    },
  };
}

function tooltip(point, values, elections) {
  const more = elections.length - NOTES_MAX;
  return h(
    "div",
    { class: `tooltip ${cursor.x > 50 ? "left" : "right"}`, role: "tooltip" },
    point ? [h("time", null, clock(point.time)), values] : "Not recorded",
    point?.was_down && h("p", { class: "bad" }, "Keys were unavailable"),
    elections.slice(0, NOTES_MAX).map((election) => h("p", null, `Election: ${election.text}`)),
    more > 0 && h("p", null, `and ${more} more`),
  );
}

/**
 * Return a chart of `range`, which is {end, seconds, points, elections}. Each of `series` has a `name`,
 * a `colour` class and a function `value(point)`. The value axis reaches at least `peakMin`.
 */
export function chart({ title, series, format, peakMin, whenEmpty }, range, redraw) {
  const { end, seconds, points, elections } = range;
  const known = series.flatMap(({ value }) => points.map(value)).filter(isKnown);
  const ticks = valueTicks(known.reduce((a, b) => Math.max(a, b), peakMin));
  const x = (time) => Math.min(100, Math.max(0, 100 - (100 * (end - time)) / seconds));
  const y = (value) => 100 - (100 * value) / ticks.at(-1);
  const isUnderCursor = (point) => x(point.time + point.seconds / 2) >= cursor.x;
  const isRecorded = cursor && points.length > 0 && cursor.x >= x(points[0].time - points[0].seconds);
  const chosen = isRecorded ? (points.find(isUnderCursor) ?? points.at(-1)) : null;
  const shown = cursor ? chosen : points.at(-1);
  const values = () =>
    series.map(({ name, colour, value }) =>
      h("span", { class: `chip ${colour}` }, h("i"), name, h("b", null, shown && isKnown(value(shown)) ? format(value(shown)) : "–")),
    );
  const outages = points.filter((point) => point.was_down).map((point) => `M${x(point.time - point.seconds)} 0H${x(point.time)}V100H${x(point.time - point.seconds)}z`);
  const plot = s(
    "svg",
    { "aria-hidden": "true" },
    s("g", { class: "value-axis" }, ticks.map((tick) => [
      s("line", { x1: 0, x2: "100%", y1: percent(y(tick)), y2: percent(y(tick)) }),
      (known.length > 0 || !tick) && s("text", { x: -7, y: percent(y(tick)), dy: "0.32em" }, tick ? format(tick) : "0"),
    ])),
    s("g", { class: "time-axis" }, timeTicks(range).map(([time, label]) => s("text", { x: percent(x(time)), y: "100%", dy: 17 }, label))),
    s("g", null, elections.map((election) => upright(x(election.time), "election"))),
    s(
      "svg",
      { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
      s("path", { class: "outage", d: outages.join("") }),
      series.map((each) => line(each, points, x, y)).reverse(),
    ),
    chosen && upright(x(chosen.time), "cursor"),
    chosen && series.map(({ colour, value }) => isKnown(value(chosen)) && s("circle", { class: colour, r: 3.5, cx: percent(x(chosen.time)), cy: percent(y(value(chosen))) })),
  );
  return h(
    "div",
    { class: "chart" },
    h(
      "div",
      { class: "plot", tabindex: "0", role: "group", "aria-label": `Chart: ${title}`, ...cursorHandlers(title, redraw) },
      plot,
      !known.length && h("p", { class: "hint" }, points.length ? (whenEmpty ?? "No data in this range") : "Collecting data …"),
      cursor?.chart === title && tooltip(chosen, values(), elections.filter((each) => Math.abs(x(each.time) - cursor.x) <= MARKER_REACH)),
    ),
    h("div", { class: "values" }, values()),
  );
}

addEventListener("hashchange", () => (cursor = null)); // the next page has other charts
