// The application shell: page routing, the status badge and the theme toggle.

import * as data from "./data.js";
import * as diagnose from "./diagnose.js";
import { h } from "./dom.js";
import { clock, duration } from "./format.js";
import { live, start, watch } from "./live.js";
import * as nodes from "./nodes.js";
import * as overview from "./overview.js";

const pages = { overview, nodes, data, diagnose };
const main = document.getElementById("main");
const state = document.getElementById("state");
let page = null;

function show() {
  const name = location.hash.slice(1).split("/")[0] || "overview";
  const next = pages[name] ?? overview;
  if (next !== page) {
    page?.leave?.();
    const isFirst = page === null;
    page = next;
    document.title = `${page.title} · respkv`;
    for (const link of document.querySelectorAll("nav a")) {
      if (link.textContent === page.title) link.setAttribute("aria-current", "page");
      else link.removeAttribute("aria-current");
    }
    page.enter(main);
    if (!live.overview && page.update) main.firstChild.append(h("p", { class: "wait" }, "Loading …"));
    scrollTo(0, 0);
    if (!isFirst) main.focus({ preventScroll: true }); // move screen readers to the new page
  }
  page.follow?.(location.hash.slice(1).split("/").slice(1).join("/"));
  if (live.overview) page.update?.(main);
}

function showState() {
  const words = { ok: "healthy", degraded: "degraded", down: "down" };
  const age = duration((Date.now() - live.at) / 1000);
  document.body.classList.toggle("old", live.isOld && live.at > 0);
  const name = live.isOld ? "" : live.overview.state;
  const text = !live.isOld ? words[name] : live.at ? `no update for ${age}` : "connecting";
  state.className = `pill ${name}`;
  if (state.textContent !== text) state.textContent = text;
  if (live.overview) document.getElementById("footer").textContent = `Updated ${clock(live.overview.time)}`;
}

document.getElementById("theme").onclick = () => {
  const root = document.documentElement;
  const isDark = getComputedStyle(root).colorScheme === "dark" ||
    (!root.dataset.theme && matchMedia("(prefers-color-scheme: dark)").matches);
  root.dataset.theme = isDark ? "light" : "dark";
  try {
    localStorage.setItem("respkv-theme", root.dataset.theme);
  } catch {
    // Storage may be disabled; the choice then lasts until the next reload.
  }
};

document.querySelector(".skip").onclick = (event) => {
  event.preventDefault(); // the URL fragment is used for routing
  main.focus();
};
addEventListener("hashchange", show);
watch(() => {
  showState();
  if (!live.isOld) page.update?.(main);
});
show();
start();
