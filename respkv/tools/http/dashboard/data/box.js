// A text box for a key, a name or a value. What it holds is literal, unless the box says otherwise.

import { canonical } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { escape, isText, unescapeStrictly } from "../lib/format.js";
import { button } from "../lib/parts.js";

const ESCAPES = "This box uses escapes: \\xff is one byte, \\n a line break, and \\\\ a backslash.";
const CRLF = "Line breaks are stored as CRLF.";
const NUMBER = /^[+-]?((\d+\.?\d*|\.\d+)(e[+-]?\d+)?|inf)$/i;

/**
 * Return a box with its `element`. In a small box Enter calls `onEnter`, and Shift+Enter breaks the line.
 * `read` throws an error for the user if the text is malformed.
 */
export function textBox(label, { isLarge, isNumber, isReadOnly, placeholder, onInput, onEnter }) {
  const area = h("textarea", { "aria-label": label, placeholder, rows: 1, readonly: isReadOnly, spellcheck: "false", autocomplete: "off", autocapitalize: "off" });
  const note = h("p", { class: "hint" });
  const toggle = button("\\x", switchEscapes, { class: "quiet", "aria-label": "Escapes", title: "Use escapes, to enter bytes that are not text" });
  let isEscaped = false;
  let hasCrlf = false; // a browser turns every line break into LF

  function show(value, wantsEscapes = false) {
    isEscaped = !isNumber && (wantsEscapes || !isText(value));
    hasCrlf = !isEscaped && value.includes("\r");
    area.value = isEscaped ? escape(value) : value;
    note.textContent = isEscaped ? ESCAPES : hasCrlf ? CRLF : "";
    toggle.ariaPressed = String(isEscaped);
  }

  function read() {
    if (isNumber) {
      if (NUMBER.test(area.value.trim())) return area.value.trim();
      throw new Error(`"${area.value}" is not a number. Write it like 1.5, -2e3 or inf`);
    }
    if (isEscaped) return canonical(unescapeStrictly(area.value));
    return hasCrlf ? area.value.replaceAll("\n", "\r\n") : area.value;
  }

  function switchEscapes() {
    try {
      const value = read();
      if (isEscaped && !isText(value)) throw new Error("This value is not text, so it needs them");
      show(value, !isEscaped);
    } catch (error) {
      note.textContent = `${ESCAPES} ${error.message}.`;
    }
  }

  /** Return whether the box holds exactly this value. */
  function holds(value) {
    try {
      return read() === value;
    } catch {
      return false;
    }
  }

  area.oninput = () => onInput?.();
  area.onkeydown = (event) => {
    if (isLarge || event.key !== "Enter" || event.shiftKey || event.isComposing) return;
    event.preventDefault();
    onEnter?.();
  };
  show("");
  /** Pass the text on as it stands, even if it is malformed. */
  const copyTo = (other) => {
    other.show("", isEscaped);
    other.area.value = area.value;
  };
  const element = h("div", { class: `box ${isLarge ? "large" : ""}` }, area, !isNumber && !isReadOnly && toggle, note);
  return { element, area, show, read, holds, copyTo, isEmpty: () => !area.value };
}
