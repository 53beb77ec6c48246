// The forms that create something: a row of a collection, or a key with its first row.

import { commandIn } from "../lib/api.js";
import { draw, h, toast } from "../lib/dom.js";
import { readable } from "../lib/format.js";
import { button } from "../lib/parts.js";
import { textBox } from "./box.js";
import { COLLECTIONS } from "./collections.js";
import { applyEdit, EDITABLE_KINDS } from "./edits.js";

/**
 * Return a form with a button that calls `submit` with the values of its boxes. Their text stays unless
 * that succeeds. `ask` sets the boxes, as {field: [label, options]}. With `hasManyFields`, the user can add
 * pairs of boxes, whose values `submit` gets as the flat list `more`.
 */
function form(action, submit, isAllowed = true) {
  const boxes = new Map(); // by field; one that is replaced passes its text on
  const place = h("div", { class: "add" });
  const failure = h("p", { class: "bad", role: "alert" });
  const send = h("button", { class: "main" }, action);
  const extend = button("More fields", addPair, { class: "quiet", disabled: !isAllowed });
  let fields = {};
  let pairCount = 1;
  let isSending = false;

  const shown = () => Object.keys(fields).map((field) => boxes.get(field));
  const isComplete = () => Object.entries(fields).every(([field, [, options]]) => options.mayBeEmpty || !boxes.get(field).isEmpty());
  const enable = () => (send.disabled = !isAllowed || isSending || !isComplete());

  async function onsubmit(event) {
    event?.preventDefault();
    if (send.disabled) return;
    if (document.activeElement === send) shown()[0].area.focus(); // it is about to be disabled
    isSending = true;
    failure.textContent = "";
    enable();
    try {
      const sent = Object.fromEntries(Object.keys(fields).map((field) => [field, boxes.get(field).read()]));
      const done = await submit({ ...sent, more: furtherPairs(sent) });
      for (const [field, box] of boxes) if (box.holds(sent[field])) box.show(""); // or the user has typed on
      done();
    } catch (error) {
      failure.textContent = error.message;
    }
    isSending = false;
    enable();
  }

  /** A pair that was left empty is no field. */
  function furtherPairs(sent) {
    const more = [];
    for (let number = 2; `name${number}` in sent; number++) {
      const [name, value] = [sent[`name${number}`], sent[`value${number}`]];
      if (value && !name) throw new Error(`Field ${number} has a value, but no name.`);
      if (name) more.push(name, value);
    }
    return more;
  }

  function addPair() {
    pairCount++;
    ask(fields, true);
    boxes.get(`name${pairCount}`).area.focus();
  }

  function ask(wanted, hasManyFields = false) {
    fields = { ...wanted };
    for (let number = 2; hasManyFields && number <= pairCount; number++) {
      fields[`name${number}`] = [`Field ${number}`, { mayBeEmpty: true }];
      fields[`value${number}`] = [`Value ${number}`, { mayBeEmpty: true }];
    }
    for (const [field, [label, options]] of Object.entries(fields)) {
      const box = textBox(label, { ...options, placeholder: label, isReadOnly: !isAllowed, onInput: enable, onEnter: onsubmit });
      boxes.get(field)?.copyTo(box);
      boxes.set(field, box);
    }
    place.classList.toggle("pairs", hasManyFields);
    place.replaceChildren(...shown().map((box) => box.element), ...(hasManyFields ? [extend] : []), send);
    enable();
  }

  return { element: h("form", { class: "creating", onsubmit }, place, failure), ask, isDirty: () => shown().some((box) => !box.isEmpty()) };
}

function rowFields(kind) {
  const { inputs, hasScores } = COLLECTIONS[kind];
  const value = [inputs.value, { isNumber: hasScores, mayBeEmpty: Boolean(inputs.name) && !hasScores }];
  return { ...(inputs.name && { name: [inputs.name, {}] }), ...(inputs.value && { value }) };
}

/** Return the form that adds a row to an open key. It never replaces one. */
export function addForm(key, kind) {
  const { member, hasManyFields } = COLLECTIONS[kind];
  const add = async (row) => {
    const { outcome, now } = await key.edit({ kind, action: "add", ...row }).finally(key.reload);
    if (outcome === "replaced") throw new Error("Not added: the key was deleted or replaced concurrently.");
    if (outcome === "changed") throw new Error(`Not added: this ${member} already exists${now ? `, with the value ${readable(now)}` : ""}`);
    return () => toast(`Added the ${member}`);
  };
  const adding = form("Add", add, key.may(kind, "add"));
  adding.ask(rowFields(kind), hasManyFields);
  return adding;
}

/** Return the pane that creates a key; `onCreated` is called with its name. */
export function newKey(db, onCreated) {
  const kinds = h("select", { "aria-label": "Type" }, EDITABLE_KINDS.map((name) => h("option", null, name)));
  const create = async ({ key, ...row }) => {
    const { outcome } = await applyEdit(commandIn(db), key, { kind: kinds.value, seenType: "none", action: "add", ...row });
    if (outcome !== "done") throw new Error("Not created: this key already exists.");
    return () => onCreated(key);
  };
  const creating = form("Create", create);
  kinds.onchange = () => {
    const collection = COLLECTIONS[kinds.value];
    creating.ask({ key: ["Key", {}], ...(collection ? rowFields(kinds.value) : { value: ["Value", { isLarge: true, mayBeEmpty: true }] }) }, collection?.hasManyFields);
  };
  kinds.onchange();
  const element = h("div", { class: "value new" });
  draw(element, h("header", null, h("h2", null, "New key"), kinds), creating.element);
  return { element, isDirty: creating.isDirty, reload() {} };
}
