// The application shell: login, page routing, the cluster's state on every page, and the theme toggle.
//
// A page is a module with a `title`, `enter(main)`, and `update(main)`, which is called every second.
// The Data page also follows the rest of the URL fragment, and may object to leaving.

import { health, hero } from "./cluster/health.js";
import * as nodes from "./cluster/nodes.js";
import * as overview from "./cluster/overview.js";
import * as data from "./data/data.js";
import * as diagnose from "./diagnose.js";
import { loadPermissions, request } from "./lib/api.js";
import { draw, h, toast } from "./lib/dom.js";
import { clock, duration, visible } from "./lib/format.js";
import { live, start } from "./lib/live.js";
import { button } from "./lib/parts.js";
import { showLogin } from "./login.js";

const pages = new Map(Object.entries({ overview, nodes, data, diagnose }));
const main = document.getElementById("main");
let page = null;
let address = location.hash; // that is shown
let isLoggedOut = false;

async function navigate() {
  const wanted = location.hash;
  const mayGo = !document.querySelector("dialog") && (await data.mayGoTo(wanted));
  history.replaceState(null, "", (mayGo ? wanted : address) || "#");
  if (mayGo) show();
}

function show() {
  if (isLoggedOut) return;
  address = location.hash;
  const name = location.hash.slice(1).split(/[/?]/)[0] || "overview";
  const next = pages.get(name) ?? overview;
  if (next !== page) {
    const isFirst = page === null;
    page = next;
    document.title = `${page.title} · respkv`;
    for (const link of document.querySelectorAll("nav a")) {
      if (link.textContent === page.title) link.setAttribute("aria-current", "page");
      else link.removeAttribute("aria-current");
    }
    page.enter(main);
    scrollTo(0, 0);
    if (!isFirst) main.focus({ preventScroll: true }); // move screen readers to the new page
  }
  page.follow?.();
  update();
}

function update() {
  if (isLoggedOut) return;
  showState();
  if (live.overview || ![overview, nodes].includes(page)) page.update(main);
  else draw(main.firstChild, live.error ? hero() : h("p", { class: "wait" }, "Loading …"));
}

function badgeText(state) {
  if (state !== "unknown") return state === "ok" ? "healthy" : state;
  if (live.error?.status === 403) return "no status";
  return live.at ? `no update for ${duration((Date.now() - live.at) / 1000)}` : "connecting";
}

function showState() {
  const { state, title, text } = health();
  const badge = document.getElementById("state");
  badge.className = `pill ${state}`;
  draw(badge, badgeText(state));
  document.body.classList.toggle("old", state === "unknown" && live.at > 0);
  const needsBanner = state !== "ok" && live.overview && page !== overview;
  draw(document.getElementById("banner"), needsBanner && h("p", { class: `notice ${state}` }, h("a", { href: "#overview" }, title), " ", text));
  draw(document.getElementById("footer"), live.overview && `Updated ${clock(live.overview.time)}`);
}

function showUser({ user, can_log_out: canLogOut }) {
  const logOut = async () => {
    if (await data.mayGoTo("")) request("session", { method: "DELETE" }).then(() => location.reload(), (error) => toast(error.message, "bad"));
  };
  if (canLogOut) draw(document.getElementById("user"), h("span", { class: "hide-small" }, visible(user)), button("Log out", logOut, { class: "quiet" }));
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
addEventListener("hashchange", navigate);
addEventListener("beforeunload", (event) => {
  if (data.hasUnsavedEdits()) event.preventDefault();
});
// The second click of a double click would repeat an action, or hit the button that has taken its place.
addEventListener("click", (event) => {
  if (event.detail < 2 || !event.target.closest("button") || event.target.closest(".pager, .more, .choice, #theme")) return;
  event.preventDefault();
  event.stopPropagation();
}, true);
addEventListener("unauthorized", () => {
  if (isLoggedOut) return;
  isLoggedOut = true;
  document.body.className = "logged-out";
  document.querySelector("dialog")?.close();
  const unsaved = data.hasUnsavedEdits() ? main.querySelector(".card.value") : null;
  showLogin(main, page !== null);
  if (unsaved) main.append(h("p", { class: "notice degraded" }, "Your edit is not saved. Copy it before you log in."), unsaved);
});

await request("session").then(showUser, () => {}); // the stream reports every failure other than a 401
show();
if (!isLoggedOut) {
  loadPermissions().then(update);
  start(update);
}
