// DOM helpers. Children that are not elements become text nodes, so HTML in a key is displayed
// literally. No module of the dashboard parses HTML.

const SVG = "http://www.w3.org/2000/svg";

// Drop falsy children other than 0, so that `condition && element` works.
const shown = (children) => children.flat(Infinity).filter((child) => child || child === 0);

function make(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (name.startsWith("on")) element[name] = value;
    else if (name === "value") element.value = value;
    else if (value === true) element.setAttribute(name, "");
    else if (value !== false && value !== null && value !== undefined)
      element.setAttribute(name, value);
  }
  element.append(...shown(children));
  return element;
}

/** Return an HTML element; attributes that start with "on" are handlers. */
export function h(tag, attributes, ...children) {
  return make(document.createElement(tag), attributes, children);
}

/** Return an SVG element. */
export function s(tag, attributes, ...children) {
  return make(document.createElementNS(SVG, tag), attributes, children);
}

const HANDLERS = ["onclick", "onsubmit", "onkeydown", "oninput", "onchange", "onblur", "onpointermove", "onpointerdown", "onpointerleave"];

const idOf = (element) => element?.dataset?.id ?? "";

/**
 * Update `parent` to show `children`, reusing the existing elements. Pages are redrawn every second,
 * and must preserve focus, selection, scroll position and input. Rows that are added and removed
 * need a `data-id`, so that the remaining rows keep their elements.
 */
export function draw(parent, ...children) {
  const wanted = shown(children);
  const ids = new Set(wanted.map(idOf));
  const present = new Set(Array.from(parent.childNodes, idOf).filter(Boolean));
  wanted.forEach((child, index) => {
    const next = child instanceof Node ? child : document.createTextNode(child);
    const isInTheWay = (node) => node && (idOf(node) ? !ids.has(idOf(node)) : present.has(idOf(next)));
    while (isInTheWay(parent.childNodes[index])) parent.childNodes[index].remove();
    const now = parent.childNodes[index];
    if (!now || idOf(now) !== idOf(next)) parent.insertBefore(next, now ?? null);
    else if (now !== next) match(now, next);
  });
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
}

function match(now, next) {
  if (now.nodeName !== next.nodeName) return now.replaceWith(next);
  if (now.nodeType === Node.TEXT_NODE) {
    if (now.data !== next.data) now.data = next.data;
    return undefined;
  }
  for (const { name } of [...now.attributes]) {
    if (!next.hasAttribute(name)) now.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (now.getAttribute(name) !== value) now.setAttribute(name, value);
  }
  for (const name of HANDLERS) if (now[name] !== next[name]) now[name] = next[name];
  return draw(now, ...next.childNodes);
}

/** Ask before an action on `subject`, and state its consequence; resolves to true if the user confirms. */
export function ask(title, consequence, action, subject) {
  return new Promise((resolve) => {
    const dialog = h(
      "dialog",
      { "aria-labelledby": "ask-title", "aria-describedby": "ask-text" },
      h(
        "form",
        { method: "dialog" },
        h("h2", { id: "ask-title" }, title),
        subject && h("pre", { class: "mono" }, subject),
        h("p", { id: "ask-text" }, consequence),
        h(
          "div",
          { class: "row end" },
          h("button", { value: "no", class: "quiet", autofocus: true }, "Cancel"),
          h("button", { value: "yes", class: "danger" }, action),
        ),
      ),
    );
    dialog.addEventListener("close", () => {
      resolve(dialog.returnValue === "yes");
      dialog.remove();
    });
    document.body.append(dialog);
    dialog.showModal();
  });
}

/** Show a toast message, which screen readers announce too. */
export function toast(text, kind = "") {
  document.querySelector(".toast")?.remove();
  const element = h("p", { class: `toast ${kind}`, role: kind === "bad" ? "alert" : "status" }, text);
  document.body.append(element);
  setTimeout(() => element.remove(), Math.max(5000, text.length * 80)); // long enough to read
}
