// The rows of a hash, list, set, sorted set or stream: one page at a time, with a search.

import { ask, draw, h, toast } from "../lib/dom.js";
import { count, indentedJson, readable, visible } from "../lib/format.js";
import { button, column } from "../lib/parts.js";
import { COLLECTIONS } from "./collections.js";
import { editor } from "./editor.js";
import { MOVED, TEXT_BYTES_MAX } from "./edits.js";
import { addForm } from "./forms.js";

const PAGE_ROWS = 100;
const PAGE_BYTES = 4e6; // a page of large rows has fewer
const SEARCHED_ROWS_MIN = 10;
const SHORT = 120; // characters; a longer text is folded
const DEBOUNCE_MS = 200;

let serial = 0;

/** Return the part of a text that tells it from its neighbours. The jobs of a queue mostly begin alike. */
function excerpt(text, neighbours) {
  const sharedWith = (other) => {
    let length = 0;
    while (length < text.length && text[length] === other[length]) length++;
    return length < text.length ? length : 0;
  };
  const whole = (at) => (text.codePointAt(at - 1) > 0xffff ? at + 1 : at);
  const part = (from, length) => visible(text.slice(whole(from), whole(from + length))) + (from + length < text.length ? "…" : "");
  const shared = Math.max(0, ...neighbours.filter((other) => typeof other === "string").map(sharedWith));
  return shared < SHORT / 2 ? part(0, SHORT - 40) + part(text.length - 40, 40) : part(0, 20) + part(shared - 20, SHORT - 20);
}

/** Show a text, or its `editing` element. A long one is folded, and opens in full, formatted if it is JSON. */
function folded(text, neighbours, editing) {
  if (text.length <= SHORT) return editing ?? h("pre", null, readable(text));
  const content = h("div");
  const fill = () => {
    const pretty = indentedJson(text);
    content.replaceChildren(...(editing && (pretty ?? text) === text ? [] : [h("pre", { class: "full", tabindex: "0" }, readable(pretty ?? text))]), editing ?? "");
  };
  const ontoggle = ({ target }) => {
    if (!content.hasChildNodes()) fill();
    if (target.open && target.contains(document.activeElement)) target.scrollIntoView({ block: "nearest" });
  };
  return h("details", { ontoggle }, h("summary", null, excerpt(text, neighbours)), content);
}

/**
 * Return a row. It keeps its `name` for life. In a list that is the index: equal items cannot be told apart,
 * so an edit never follows its value to another index. `onShift` is called when later items may have moved up.
 * `removing` has the list's rows whose removal is in flight, which an edit of a later item would arrive behind.
 */
function makeRow(key, kind, [name, value], neighbours, onShift, removing) {
  const { member, columns, hasScores } = COLLECTIONS[kind];
  const row = { name, value, isRemoved: false, isDirty: () => !row.isRemoved && Boolean(row.editor?.isDirty()) };
  const label = visible(String(name).slice(0, SHORT));
  const drop = button("Remove", remove, { class: "quiet", "aria-label": `Remove ${label}`, disabled: !key.may(kind, "remove") });
  const near = (part) => neighbours.map((other) => other?.[part]);
  const unlessMoving = (old) => ([...removing].some((other) => other.name <= name) ? MOVED : old);

  async function remove() {
    const old = kind === "stream" ? null : unlessMoving(row.editor?.basis() ?? value);
    const further = kind === "stream" ? "Consumers that have not read it never will." : "Removing the last one deletes the key.";
    if (!(await ask(`Remove this ${member}?`, `It is deleted permanently. ${further}`, "Remove", visible(kind === "list" ? (row.editor?.stored() ?? value) : name)))) return;
    if (kind === "list") removing.add(row);
    const { outcome, error } = await key.edit({ kind, action: "remove", name, old }).catch((failure) => ({ error: failure }));
    removing.delete(row);
    row.isRemoved ||= outcome === "done";
    if (kind === "list" && (outcome === "done" || (error && !(error.status < 500)))) onShift();
    if (outcome !== "done") toast(error?.message ?? `Not removed: the ${member} was changed concurrently. Showing what is stored now`, "bad");
    key.reload();
  }

  function valueCell() {
    if (kind === "stream") return value.map(([field, content], at) => h("div", { class: "field" }, h("pre", null, `${visible(field)}: `), folded(content, near(1).map((fields) => fields?.[at]?.[1]))));
    if (value.length <= TEXT_BYTES_MAX) {
      const store = (old, typed) => key.edit({ kind, action: "save", name, old: unlessMoving(old), value: typed });
      const append = kind === "list" && ((typed) => key.edit({ kind, action: "add", value: typed }));
      row.editor = editor(`Value of ${label}`, value, { store, append, reload: key.reload, isNumber: hasScores, isLarge: value.length > SHORT, isReadOnly: !key.may(kind, "save") });
    }
    return folded(value, near(1), row.editor?.element);
  }

  const nameCell = h("td", { class: kind === "list" ? "index" : "name" }, folded(String(name), near(0)));
  row.element = h("tr", { "data-id": `row${++serial}` }, nameCell, columns.length > 1 && h("td", null, valueCell()), h("td", { class: "acts" }, drop));
  return row;
}

/** Return the body of an open key that is a collection. */
export function rowTable(key, kind) {
  const collection = COLLECTIONS[kind];
  const adding = addForm(key, kind);
  const [pager, body] = [h("div", { class: "row buttons pager" }), h("tbody")];
  const status = h("p", { class: "hint", role: "status" });
  const search = h("input", { type: "search", placeholder: `Search the ${collection.member}s: text, or a pattern`, "aria-label": `Search the ${collection.member}s`, autocomplete: "off", spellcheck: "false" });
  const table = h("div", { class: "scroll" }, h("table", { class: "members" }, h("thead", null, h("tr", null, [...collection.columns, ""].map((name) => column(name)))), body));
  const removing = new Set();
  let rows = [];
  let position;
  let searched = ""; // the text to which `position` belongs
  let size = 0;
  let limit = PAGE_ROWS;
  let loads = 0;
  let timer = 0;

  /** Keep the rows that are unchanged or being edited. An edited row that is not on the page comes first. */
  function merge(found) {
    rows = rows.filter((row) => !row.isRemoved);
    const edited = rows.filter((row) => row.isDirty());
    const kept = new Map(rows.map((row) => [row.name, row]));
    const page = found.map(([name, value], at) => {
      const row = kept.get(name);
      const isInline = row?.editor && Math.max(row.value.length, value.length) <= SHORT;
      if (row && (row.isDirty() || isInline || (kind === "stream" ? JSON.stringify(row.value) === JSON.stringify(value) : row.value === value))) {
        row.editor?.update(value);
        return row;
      }
      const onShift = () => rows.filter((other) => other.name >= name).forEach((other) => other.editor?.noteMove());
      const made = makeRow(key, kind, [name, value], [found[at - 1], found[at + 1]], onShift, removing);
      if (row?.editor?.stored() === value) made.element.querySelector("td:nth-child(2) > details")?.setAttribute("open", ""); // just saved
      return made;
    });
    rows = [...edited.filter((row) => !page.includes(row)), ...page];
    draw(body, rows.map((row) => row.element));
  }

  async function read() {
    const own = ++loads;
    const isCurrent = () => own === loads && table.isConnected;
    if (searched) status.textContent = "Searching …";
    const page = await (searched ? collection.search : collection.read)(key.run, key.name, position, { limit, size, search: searched, isCurrent });
    if (!isCurrent()) return;
    merge(page.rows);
    drawPager(page);
  }

  function go(next) {
    position = next;
    read().then(() => table.scrollTo(0, 0), (error) => (status.textContent = error.message));
  }

  function drawPager({ rows: found, first, previous, next }) {
    const step = (text, isPossible, to) => button(text, () => isPossible && go(to), { "aria-disabled": String(!isPossible) });
    const { last, jump } = searched ? {} : collection;
    const onsubmit = (event) => {
      event.preventDefault();
      go(jump.position(event.target.elements[0].value));
    };
    const hasPages = position !== undefined || next !== undefined;
    draw(
      pager,
      hasPages && [step("First", position !== undefined && (previous !== undefined || !found.length), undefined), step("Previous", previous !== undefined, previous), step("Next", next !== undefined, next)],
      hasPages && last && step("Last", next !== undefined, last(limit)),
      hasPages && jump && h("form", { class: "row", onsubmit }, h("input", { "aria-label": jump.label, placeholder: jump.label, pattern: jump.pattern, required: true }), h("button", null, "Go")),
    );
    const range = first === undefined || !found.length ? count(found.length) : `${count(first)} to ${count(first + found.length - 1)}`;
    const matches = `${count(found.length)} found${hasPages ? " on this page" : ""}. The search is case-sensitive.`;
    status.textContent = searched ? matches : hasPages ? `Showing ${range} of ${count(size)}` : "";
  }

  search.oninput = () => {
    clearTimeout(timer);
    timer = setTimeout(() => {
      searched = search.value;
      go(undefined);
    }, DEBOUNCE_MS);
  };

  return {
    element: h("div", { class: "value" }, adding.element, collection.search && search, pager, status, table),
    isDirty: () => adding.isDirty() || rows.some((row) => row.isDirty()),
    /** Show the current page anew. `facts` is null if the key is gone, or has a `replacement`. */
    async update(facts, replacement) {
      if (!facts) {
        loads++;
        merge([]);
        for (const row of rows) row.editor.update(null, replacement);
        return drawPager({ rows: [] });
      }
      size = facts.size;
      limit = Math.max(2, Math.min(PAGE_ROWS, Math.floor((PAGE_BYTES * size) / (facts.memory || 1)) || PAGE_ROWS));
      search.hidden = size < SEARCHED_ROWS_MIN && !search.value;
      return read();
    },
  };
}
