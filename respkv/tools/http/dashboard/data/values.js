// An open key: its type, size and TTL, and a body that suits its type.
//
// A body has an `element`, `update(facts, replacement)`, and perhaps `isDirty()`. It lasts while the key keeps its
// type, so that reloading the key never drops an unsaved edit.

import { asArgument, commandIn, deniedCommands, pairs, post } from "../lib/api.js";
import { ask, draw, h, toast } from "../lib/dom.js";
import { bytes, count, duration, indentJson, plural, readable, typeName, visible } from "../lib/format.js";
import { button, facts as factList } from "../lib/parts.js";
import { textBox } from "./box.js";
import { COLLECTIONS } from "./collections.js";
import { deleteKey } from "./deletion.js";
import { editor } from "./editor.js";
import { applyEdit, commandsOf, EDITABLE_KINDS, TEXT_BYTES_MAX } from "./edits.js";
import { rowTable } from "./rows.js";
import { consumerGroups } from "./streams.js";

const ACTIONS = ["add", "save", "remove"];
const WRITES = [...new Set(["DEL", "EXPIRE", "PERSIST", ...EDITABLE_KINDS.flatMap((kind) => ACTIONS.flatMap((action) => commandsOf(kind, action)))])];

// --- reading: each function returns the `content` in words, and what the body needs --------------------

/** The `etag` is a hash of the whole value, or null if that is too large to read for this. */
const detailsOf = async ({ db, name }) => (await post(`browse/details?db=${db}&etags=true`, [asArgument(name)]))[0];

async function readString(key) {
  const { run, name } = key;
  const size = await run("STRLEN", name);
  if (size > TEXT_BYTES_MAX) return { body: largeText, content: bytes(size), value: await run("GETRANGE", name, 0, 4095) };
  const value = await run("GET", name);
  const distinct = value?.startsWith("HYLL") ? await run("PFCOUNT", name).catch(() => null) : null;
  if (distinct === null) return { body: text, content: bytes(size), value };
  const { etag } = await detailsOf(key); // PFCOUNT stores its result in the value
  return { body: hyperLogLog, kind: "hyperloglog", content: `about ${plural(distinct, "element")}`, etag };
}

async function readDocument({ run, name }) {
  const size = await run("JSON.DEBUG", "MEMORY", name);
  return size > TEXT_BYTES_MAX ? { body: largeText, content: bytes(size) } : { body: text, content: bytes(size), value: await run("JSON.GET", name) };
}

async function readBloom({ run, name }) {
  const info = new Map(pairs(await run("BF.INFO", name)));
  return { body: bloomFilter, content: plural(info.get("Number of items inserted"), "item"), info };
}

async function readCollection({ run, name }, kind) {
  const size = await run(COLLECTIONS[kind].size, name);
  const groups = kind === "stream" ? await run("XINFO", "GROUPS", name).then(String, () => null) : null; // the ETag has only the entries
  return { body: kind === "stream" ? stream : rowTable, content: plural(size, COLLECTIONS[kind].member), size, groups };
}

const READERS = { string: readString, json: readDocument, bloom: readBloom };

/** Return the facts about a key, or null if it does not exist. The ETag is read first, so it hides no later change. */
async function describe(key, attempts = 3) {
  const { type, ttl_ms: ttl, memory_bytes: memory, etag } = await detailsOf(key);
  if (type === null) throw new Error("You have no permission to read this key.");
  if (type === "none") return null;
  const kind = typeName(type);
  const deadline = ttl < 0 ? -1 : await key.run("PEXPIRETIME", key.name).catch(() => null); // it shows that a lock was renewed
  const read = COLLECTIONS[kind] ? readCollection : READERS[kind];
  try {
    const found = read ? await read(key, kind) : { body: () => note("This type cannot be shown here."), content: "unknown size" };
    return found.value === null ? null : { type, kind, ttl, deadline, memory, etag, ...found };
  } catch (error) {
    if (attempts > 1 && error.message.includes("WRONGTYPE")) return describe(key, attempts - 1); // it was replaced meanwhile
    throw error;
  }
}

// --- bodies ------------------------------------------------------------------------------------------

const note = (words) => ({ element: h("p", { class: "hint" }, words), update() {} });

const hyperLogLog = () => note("A HyperLogLog estimates the number of distinct elements, to within about 1 %. It does not keep them.");

function text(key, kind, { value }) {
  const store = (old, typed) => key.edit({ kind, action: "save", old, value: typed });
  const options = { store, reload: key.reload, isLarge: true, isReadOnly: !key.may(kind, "save") };
  const editing = kind === "json" ? editor("Document", value, { ...options, present: indentJson }) : editor("Value", value, options);
  return { ...editing, update: (facts, replacement) => editing.update(facts?.value ?? null, replacement) };
}

function largeText(_, kind) {
  if (kind === "json") return note("This document is too large to edit here. Use JSON.GET and JSON.SET with a path in the console.");
  const start = h("pre", { class: "full", tabindex: "0" });
  const element = h("div", { class: "value" }, note("This value is too large to edit here. It starts with:").element, start);
  return { element, update: ({ value }) => draw(start, readable(value)) };
}

function stream(key, kind) {
  const [groups, entries] = [h("div"), rowTable(key, kind)];
  const update = (facts) => Promise.all([entries.update(facts), facts && consumerGroups(key).then((section) => groups.replaceChildren(section))]);
  return { ...entries, update, element: h("div", { class: "value" }, groups, h("h3", null, "Entries, newest first"), entries.element) };
}

function bloomFilter(key) {
  const [figures, answer] = [h("div"), h("p", { role: "status" })];
  const box = textBox("Item", { placeholder: "Item", onEnter: test, onInput: () => draw(answer) });
  async function test() {
    try {
      const item = box.read();
      const isThere = await key.run("BF.EXISTS", key.name, item);
      draw(answer, h("code", null, visible(item)), isThere ? " was probably added." : " was certainly not added.");
    } catch (error) {
      draw(answer, error.message);
    }
  }
  const update = ({ info }) => draw(figures, factList([...info].map(([name, figure]) => [name, name === "Size" ? bytes(figure) : figure === null ? "–" : count(figure)])));
  return { update, element: h("div", { class: "value" }, figures, h("div", { class: "add" }, box.element, button("Test", test)), answer) };
}

// --- the pane ----------------------------------------------------------------------------------------

/** Return the pane of a key. `onChange` is called after an edit, and `onGone` once the user has deleted it. */
export function openKey(db, name, { onChange, onGone }) {
  const [head, content] = [h("div", { class: "value" }), h("div")];
  const asked = deniedCommands(WRITES, name);
  let denied = new Set();
  let facts; // undefined until they are loaded
  let shown = null; // the body, and the facts for which it was made
  let seen = null; // the facts of the value that the body last showed
  let failure = "";
  let loads = 0;
  let isDeleting = false;
  const key = {
    db,
    name,
    run: commandIn(db),
    may: (kind, action) => !commandsOf(kind, action).some((command) => denied.has(command)),
    edit: (edit) => applyEdit(key.run, name, { seenType: facts ? shown.facts.type : "none", ...edit }),
    reload() {
      onChange();
      return load();
    },
  };
  const isDirty = () => Boolean(shown?.body.isDirty?.());
  const fits = () => facts && shown?.facts.kind === facts.kind && shown.facts.body === facts.body;
  const replacement = () => facts && !fits() && `a ${facts.kind} of ${facts.content}${facts.body === largeText ? ", which is too large to edit here" : ""}`;

  async function load() {
    const own = ++loads;
    try {
      const found = await Promise.all([describe(key), asked]);
      if (own !== loads) return;
      [[facts, denied], failure] = [found, ""];
      if (!fits() && !isDirty()) {
        shown = facts && { facts, body: facts.body(key, facts.kind, facts) };
        content.replaceChildren(shown?.body.element ?? "");
      }
      await shown?.body.update(fits() ? facts : null, replacement());
      if (own === loads && fits()) seen = facts;
    } catch (error) {
      if (own === loads) failure = error.message;
    }
    drawHead();
  }

  async function change(...argv) {
    await key.run(...argv).catch((error) => toast(error.message, "bad"));
    key.reload();
  }

  async function remove() {
    if (isDeleting) return;
    isDeleting = true;
    const isDeleted = await deleteKey(key, seen, () => describe(key), !denied.has("EVAL")).catch((error) => toast(error.message, "bad"));
    isDeleting = false;
    if (isDeleted) {
      shown = null;
      onGone();
    } else key.reload();
  }

  async function expire(event) {
    event.preventDefault();
    const [input] = event.target.elements;
    const seconds = input.value;
    const consequence = `The key and its value are deleted ${Number(seconds) ? `in ${duration(Number(seconds))}` : "immediately"}.`;
    if (!(await ask("Let this key expire?", consequence, "Set TTL", visible(name)))) return;
    input.value = "";
    change("EXPIRE", name, seconds.replace(/^0+(?=.)/, ""));
  }

  function expiry({ ttl }) {
    const disabled = denied.has("EXPIRE");
    return h(
      "form",
      { class: "row", onsubmit: expire, "data-id": "expiry" },
      h("span", null, ttl < 0 ? "never expires" : `expires in ${duration(Number(ttl) / 1000)}`),
      h("input", { "aria-label": "Time to live in seconds", placeholder: "seconds", inputmode: "numeric", required: true, pattern: "[0-9]+", disabled }),
      h("button", { disabled }, "Set TTL"),
      ttl >= 0 && button("Persist", () => change("PERSIST", name), { disabled: denied.has("PERSIST") }),
    );
  }

  /** Say why the editors are disabled. */
  function lacking(kind) {
    const missing = new Set(ACTIONS.flatMap((action) => commandsOf(kind, action)).filter((command) => denied.has(command)));
    return missing.size > 0 && h("p", { class: "hint" }, `Editing needs ${[...missing].join(", ")}, which your user may not run on this key.`);
  }

  function drawHead() {
    const buttons = [button("Reload", key.reload, { class: "quiet" }), facts && button("Delete", remove, { class: "danger", disabled: denied.has("DEL") })];
    draw(
      head,
      h("header", null, h("h2", { class: "mono", tabindex: "-1" }, visible(name)), h("div", { class: "row" }, buttons)),
      facts && h("div", { class: "meta" }, h("span", { class: "kind" }, facts.kind), h("span", null, facts.content), facts.memory !== null && h("span", null, bytes(facts.memory), " of memory"), facts.ttl !== null && expiry(facts)),
      facts && lacking(facts.kind),
      failure && h("p", { class: "notice down", role: "alert" }, failure),
      facts === undefined && !failure && h("p", { class: "wait" }, "Loading …"),
      facts === null && h("p", { class: "hint" }, "This key does not exist."),
      facts && shown && !fits() && h("p", { class: "notice degraded" }, `The key is now ${replacement()}. Discard your edit to see it.`),
    );
  }

  drawHead();
  load();
  return { element: h("div", { class: "value" }, head, content), isDirty, reload: load };
}
