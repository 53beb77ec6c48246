// The editor of one value: a string, a document, or a row of a collection. Only the user discards
// what they have typed. If the stored value has changed meanwhile, it is shown beside their text.

import { draw, h } from "../lib/dom.js";
import { indentedJson, readable } from "../lib/format.js";
import { button } from "../lib/parts.js";
import { textBox } from "./box.js";
import { MOVED } from "./edits.js";

/**
 * Return an editor of `value`. `store(old, typed)` resolves as `applyEdit` does, and `reload` should call
 * `update`. `present` gives the text for a stored value. The other options are those of `textBox`.
 *
 * An item of a list has `append(typed)`. What stands at its index after a change is mostly another job, so
 * a refused edit may be appended, but never overwrites.
 */
export function editor(label, value, { store, append, reload, present = (text) => text, ...options }) {
  const box = textBox(label, { ...options, onInput: redraw, onEnter: () => isDirty() && save(basis()) });
  const below = h("div", { class: "below" });
  let stored; // the value on which the edit is based
  let clean; // its text
  let other; // the stored value if it differs, and null if it is gone
  let replacement; // what the key is now, in words, if this editor cannot show it
  let hasMoved = false; // the item is known to have left its index
  let failure = "";
  let isSaving = false;

  const isDirty = () => !box.holds(clean);
  const basis = () => (hasMoved ? MOVED : stored);

  function reset(now) {
    [stored, clean, other, hasMoved, failure] = [now, present(now), undefined, false, ""];
    if (!box.holds(clean)) box.show(clean);
  }

  /** Take note of the value that is stored now, or of null if there is none, or only a `replacement`. */
  function update(now, replacedBy) {
    if (isSaving) return;
    replacement = replacedBy;
    if (now !== null && (!isDirty() || box.holds(present(now)))) reset(now);
    else other = now === basis() ? undefined : now;
    redraw();
  }

  async function save(old, write = store) {
    if (isSaving) return;
    [isSaving, failure] = [true, ""];
    redraw();
    try {
      const typed = box.read();
      const { outcome, now } = await write(old, typed);
      if (outcome !== "done") failure = "Not saved: this was changed concurrently. Your text is kept.";
      else if (box.holds(typed)) reset(now);
      else if (write === store) [stored, clean, other] = [now, present(now), undefined]; // the user has typed on
      if (outcome === "changed") other = now;
    } catch (error) {
      failure = error.message;
    }
    isSaving = false;
    redraw();
    reload();
  }

  function discard() {
    reset(other ?? stored);
    redraw();
    reload();
  }

  function indent() {
    try {
      const pretty = indentedJson(box.read());
      if (pretty === null) throw new Error("This is not valid JSON.");
      box.show(pretty);
      failure = "";
    } catch (error) {
      failure = error.message;
    }
    redraw();
  }

  function conflict() {
    const group = (...content) => h("div", { class: "other", role: "group", "aria-label": "Stored now", "data-id": "other" }, content);
    if (replacement) return group(h("h3", null, "Stored now"), h("p", { class: "hint" }, `The key is now ${replacement}.`));
    const content = other === null ? h("p", { class: "hint" }, "It no longer exists.") : h("pre", { tabindex: "0" }, readable(present(other)));
    const keep = append
      ? button("Append as a new item", () => save(other ?? stored, async (now, typed) => ({ ...(await append(typed)), now })), { disabled: isSaving })
      : button(other === null ? "Store it again" : "Overwrite", () => save(other), { class: "danger", disabled: isSaving });
    return group(h("h3", null, "Stored now", append && " at this index"), content, keep);
  }

  function redraw() {
    const hadFocus = below.contains(document.activeElement);
    const hasEdit = isDirty();
    const mayIndent = options.isLarge && !options.isReadOnly && /^\s*[[{]/.test(box.area.value);
    draw(
      below,
      hasEdit && other !== undefined && conflict(),
      failure && h("p", { class: "bad", role: "alert", "data-id": "failure" }, failure),
      (hasEdit || options.isLarge) &&
        h(
          "div",
          { class: "row end", "data-id": "buttons" },
          mayIndent && button("Indent JSON", indent, { "data-id": "indent" }),
          hasEdit && button("Discard", discard, { class: "quiet", "data-id": "discard", disabled: isSaving }),
          button("Save", () => save(basis()), { class: "main", "data-id": "save", disabled: !hasEdit || isSaving }),
        ),
    );
    if (hadFocus && !document.activeElement.matches(".below :enabled")) box.area.focus();
  }

  reset(value);
  redraw();
  const element = h("div", { class: "editor" }, box.element, below);
  return { element, area: box.area, isDirty, update, basis, stored: () => stored, noteMove: () => (hasMoved = true) };
}
