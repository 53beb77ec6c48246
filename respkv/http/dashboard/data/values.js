// The value editor: displays and edits one key according to its type.
//
// The displayed value may be stale when the user saves. Edits are therefore compare-and-set: they
// carry the old value, and are refused if it has changed.

import { command, pairs } from "../lib/api.js";
import { ask, h, toast } from "../lib/dom.js";
import { bytes, duration, escape, indentJson, plural, typeName, unescape, visible } from "../lib/format.js";
import { consumerGroups } from "./streams.js";

const PAGE = 100; // members per request
const TEXT_BYTES_MAX = 256 * 1024; // longer strings and documents are read-only

const SAVE_STRING = `if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
redis.call('SET', KEYS[1], ARGV[2], 'KEEPTTL') return 1`;
const SAVE_DOCUMENT = `if redis.call('JSON.GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.pcall('JSON.SET', KEYS[1], '$', ARGV[2])`;
const SAVE_FIELD = `if redis.call('HGET', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end
local deadline = redis.pcall('HPEXPIRETIME', KEYS[1], 'FIELDS', 1, ARGV[1])[1] or -1
redis.call('HSET', KEYS[1], ARGV[1], ARGV[3])
if deadline > 0 then redis.call('HPEXPIREAT', KEYS[1], deadline, 'FIELDS', 1, ARGV[1]) end return 1`;
const SAVE_SCORE = `if redis.call('ZSCORE', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end
redis.call('ZADD', KEYS[1], ARGV[3], ARGV[1]) return 1`;
const SAVE_ITEM = `if redis.call('LINDEX', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end
redis.call('LSET', KEYS[1], ARGV[1], ARGV[3]) return 1`;
const REMOVE_ITEM = `if redis.call('LINDEX', KEYS[1], ARGV[1]) ~= ARGV[2] then return 0 end
redis.call('LSET', KEYS[1], ARGV[1], ARGV[3]) return redis.call('LREM', KEYS[1], 1, ARGV[3])`;

const unique = () => `removed ${[...crypto.getRandomValues(new Uint32Array(4))].join(" ")}`;

// A row is [name, value]. `read` returns the rows and the next position, which is null at the end.
const KINDS = {
  hash: {
    size: "HLEN",
    member: "field",
    columns: ["Field", "Value"],
    read: async (key, from) => scanned(await command("HSCAN", key, from ?? 0, "COUNT", PAGE), pairs),
    save: (key, [field, old], value) => command("EVAL", SAVE_FIELD, 1, key, field, old, value),
    remove: (key, [field]) => command("HDEL", key, field),
    add: (key, field, value) => command("HSET", key, field, value),
    inputs: ["Field", "Value"],
  },
  list: {
    size: "LLEN",
    member: "item",
    columns: ["", "Value"],
    read: async (key, from) => {
      const first = from ?? 0;
      const items = await command("LRANGE", key, first, first + PAGE - 1);
      return [items.map((item, index) => [first + index, item]), items.length < PAGE ? null : first + PAGE];
    },
    save: (key, [index, old], value) => command("EVAL", SAVE_ITEM, 1, key, index, old, value),
    remove: (key, [index, old]) => command("EVAL", REMOVE_ITEM, 1, key, index, old, unique()),
    add: (key, value) => command("RPUSH", key, value),
    inputs: ["Value to append"],
  },
  set: {
    size: "SCARD",
    member: "member",
    columns: ["Member"],
    read: async (key, from) =>
      scanned(await command("SSCAN", key, from ?? 0, "COUNT", PAGE), (members) => members.map((member) => [member])),
    remove: (key, [member]) => command("SREM", key, member),
    add: (key, member) => command("SADD", key, member),
    inputs: ["Member"],
  },
  zset: {
    size: "ZCARD",
    member: "member",
    columns: ["Member", "Score"],
    read: async (key, from) => {
      const first = from ?? 0;
      const rows = pairs(await command("ZRANGE", key, first, first + PAGE - 1, "WITHSCORES"));
      return [rows, rows.length < PAGE ? null : first + PAGE];
    },
    save: (key, [member, old], score) => command("EVAL", SAVE_SCORE, 1, key, member, old, score),
    remove: (key, [member]) => command("ZREM", key, member),
    add: (key, member, score) => command("ZADD", key, score, member),
    inputs: ["Member", "Score"],
  },
  stream: {
    size: "XLEN",
    member: "entry",
    columns: ["Entry", "Fields"],
    read: async (key, from) => {
      const entries = await command("XREVRANGE", key, from ?? "+", "-", "COUNT", PAGE);
      const rows = entries.map(([id, fields]) => [id, pairs(fields)]);
      return [rows, entries.length < PAGE ? null : `(${entries.at(-1)[0]}`];
    },
    remove: (key, [id]) => command("XDEL", key, id),
    add: (key, field, value) => command("XADD", key, "*", field, value),
    inputs: ["Field", "Value"],
  },
};

// The types that are edited as one text. `size` is in bytes; `create` returns null if the key exists.
const TEXTS = {
  string: {
    size: (key) => command("STRLEN", key),
    editor: text,
    create: (key, typed) => command("SET", key, unescape(typed), "NX"),
  },
  json: {
    size: (key) => command("JSON.DEBUG", "MEMORY", key),
    editor: jsonDocument,
    create: async (key, typed) => ((await command("EXISTS", key)) ? null : command("JSON.SET", key, "$", typed, "NX")),
  },
};

function scanned([cursor, flat], rows) {
  return [rows(flat), String(cursor) === "0" ? null : cursor];
}

const nameOf = (element) => element.ariaLabel ?? element.textContent;

/** Replace the content of `pane`, preserving the focus for keyboard users. */
function fill(pane, ...children) {
  const focused = document.activeElement;
  const wasHere = pane.contains(focused);
  pane.replaceChildren(...children);
  if (!wasHere) return;
  const same = [...pane.querySelectorAll("input, textarea, button:enabled")];
  (same.find((element) => nameOf(element) === nameOf(focused)) ?? pane.querySelector("h2"))?.focus();
}

/** Show `key` in `pane`; `onChange` is called after an edit, and `onGone` once the key is deleted. */
export async function showValue(pane, key, { onChange, onGone }) {
  const again = () => {
    onChange();
    return showValue(pane, key, { onChange, onGone });
  };
  if (pane.dataset.key !== key) fill(pane, heading(key), h("p", { class: "wait" }, "Loading …"));
  pane.dataset.key = key;
  const isShown = () => pane.dataset.key === key && pane.isConnected;
  try {
    const kind = typeName(await command("TYPE", key));
    if (!isShown()) return;
    if (kind === "none") {
      fill(pane, heading(key), h("p", { class: "hint" }, "This key does not exist."));
      return;
    }
    const [ttl, memory, size] = await Promise.all([
      command("PTTL", key),
      command("MEMORY", "USAGE", key).catch(() => null), // the user may lack this permission alone
      TEXTS[kind]?.size(key) ?? (KINDS[kind] && command(KINDS[kind].size, key)),
    ]);
    const body = await (TEXTS[kind]?.editor(key, size, again) ?? members(KINDS[kind], key, again));
    if (kind === "stream") body.unshift(await consumerGroups(key), h("h3", null, "Entries, newest first"));
    if (!isShown()) return;
    const content = TEXTS[kind] ? bytes(size) : KINDS[kind] ? plural(size, KINDS[kind].member) : "unknown size";
    fill(
      pane,
      heading(
        key,
        h(
          "div",
          { class: "row" },
          h("button", { type: "button", class: "quiet", onclick: again }, "Reload"),
          h("button", { type: "button", class: "danger", onclick: () => remove(key, kind, content, onGone) }, "Delete"),
        ),
      ),
      h(
        "div",
        { class: "meta" },
        h("span", { class: "kind" }, kind),
        h("span", null, content),
        memory !== null && h("span", null, bytes(memory), " of memory"),
        expiry(key, ttl, again),
      ),
      ...body,
    );
  } catch (error) {
    if (!isShown()) return;
    const retry = h("button", { type: "button", onclick: again }, "Try again");
    fill(pane, heading(key, retry), h("p", { class: "hint", role: "alert" }, error.message));
  }
}

const heading = (key, ...more) =>
  h("header", null, h("h2", { class: "mono", tabindex: "-1" }, visible(key)), ...more);

/** Run an edit, then reload the key. */
async function change(action, again) {
  try {
    if ((await action()) === 0) toast("Not saved: the value was changed concurrently. Showing the current value", "bad");
    await again();
  } catch (error) {
    toast(error.message, "bad");
  }
}

async function remove(key, kind, content, onGone) {
  const consequence = `This ${kind} of ${content} is deleted from every replica${kind === "stream" ? ", with its consumer groups" : ""}. Only a backup can bring it back.`;
  if (!(await ask("Delete this key?", consequence, "Delete", visible(key)))) return;
  await change(() => command("DEL", key), onGone);
}

function expiry(key, ttl, again) {
  const input = h("input", { "aria-label": "Time to live in seconds", placeholder: "seconds", inputmode: "numeric", required: true, pattern: "[0-9]+" });
  const submit = async (event) => {
    event.preventDefault();
    const seconds = Number(input.value);
    const consequence = `The key and its value are deleted ${seconds ? `in ${duration(seconds)}` : "immediately"}.`;
    if (await ask("Let this key expire?", consequence, "Set TTL", visible(key))) change(() => command("EXPIRE", key, input.value), again);
  };
  return h(
    "form",
    { class: "row", onsubmit: submit },
    h("span", null, ttl < 0 ? "never expires" : `expires in ${duration(Number(ttl) / 1000)}`),
    input,
    h("button", null, "Set TTL"),
    ttl >= 0 && h("button", { type: "button", onclick: () => change(() => command("PERSIST", key), again) }, "Persist"),
  );
}

// A text box turns \r into \n and cannot show NUL, so values with control characters are edited escaped.
function box(tag, value, attributes) {
  const isEscaped = /[^\P{C}\n\t]/u.test(value);
  const element = h(tag, { spellcheck: "false", autocomplete: "off", ...attributes });
  element.value = isEscaped || tag === "input" ? escape(value) : value;
  const before = element.value;
  return {
    element,
    isEscaped,
    isChanged: () => element.value !== before,
    read: () => (isEscaped || tag === "input" ? unescape(element.value) : element.value),
  };
}

async function text(key, size, again) {
  if (size > TEXT_BYTES_MAX) {
    const start = await command("GETRANGE", key, 0, 4095);
    return [
      h("p", { class: "hint" }, `This value is too large to edit here (${bytes(size)}). It starts with:`),
      h("pre", { class: "mono cut" }, visible(start)),
    ];
  }
  const value = await command("GET", key);
  const area = box("textarea", value, { "aria-label": "Value", rows: 10 });
  const save = h("button", { type: "button", class: "main", disabled: true }, "Save");
  const reset = () => (save.disabled = !area.isChanged());
  area.element.oninput = reset;
  save.onclick = () => change(() => command("EVAL", SAVE_STRING, 1, key, value, area.read()), again);
  const pretty = indented(value);
  return [
    area.element,
    h(
      "div",
      { class: "row end" },
      area.isEscaped && h("span", { class: "hint" }, "Escaped: \\x00 is one byte, \\\\ a backslash."),
      pretty !== null &&
        h("button", { type: "button", onclick: () => { area.element.value = pretty; reset(); } }, "Indent JSON"),
      save,
    ),
  ];
}

async function jsonDocument(key, size, again) {
  if (size > TEXT_BYTES_MAX) {
    return [h("p", { class: "hint" }, `This document is too large to edit here (${bytes(size)}). Use JSON.GET and JSON.SET with a path in the console.`)];
  }
  const value = await command("JSON.GET", key);
  const area = h("textarea", { "aria-label": "Document", rows: 16, spellcheck: "false", autocomplete: "off" });
  const before = (area.value = indentJson(value ?? ""));
  const save = h("button", { type: "button", class: "main", disabled: true }, "Save");
  area.oninput = () => (save.disabled = area.value === before);
  save.onclick = () => change(() => command("EVAL", SAVE_DOCUMENT, 1, key, value, area.value), again);
  return [area, h("div", { class: "row end" }, save)];
}

function indented(value) {
  if (!/^\s*[[{]/.test(value)) return null;
  try {
    JSON.parse(value);
    const pretty = indentJson(value);
    return pretty === value ? null : pretty;
  } catch {
    return null;
  }
}

async function members(kind, key, again) {
  if (!kind) return [h("p", { class: "hint" }, "This type cannot be shown here.")];
  const body = h("tbody");
  const more = h("button", { type: "button" }, "More");
  let next;
  const load = async () => {
    const [rows, following] = await kind.read(key, next);
    next = following;
    body.append(...rows.map((row) => member(kind, key, row, again)));
    more.hidden = next === null;
  };
  more.onclick = () => load().catch((error) => toast(error.message, "bad"));
  await load();
  const inputs = kind.inputs.map((name) => h("input", { placeholder: name, "aria-label": name, autocomplete: "off", spellcheck: "false" }));
  const add = (event) => {
    event.preventDefault();
    change(async () => void (await kind.add(key, ...inputs.map((input) => unescape(input.value)))), again);
  };
  return [
    h("form", { class: "add", onsubmit: add }, inputs, h("button", null, "Add")),
    h(
      "div",
      { class: "scroll" },
      h(
        "table",
        { class: "members" },
        h("thead", null, h("tr", null, kind.columns.map((name) => h(name ? "th" : "td", null, name)), h("td"))),
        body,
      ),
    ),
    more,
  ];
}

function member(kind, key, row, again) {
  const [name, value] = row;
  const confirmRemoval = async () => {
    const further = kind === KINDS.stream ? "Consumers that have not read it never will." : "Removing the last one deletes the key.";
    const subject = visible(kind === KINDS.list ? value : name);
    if (await ask(`Remove this ${kind.member}?`, `It is deleted permanently. ${further}`, "Remove", subject)) change(() => kind.remove(key, row), again);
  };
  const drop = h("button", { type: "button", class: "quiet", "aria-label": `Remove ${visible(name)}`, onclick: confirmRemoval }, "Remove");
  if (!kind.save) {
    const shown = Array.isArray(value) && value.map(([field, content]) => `${visible(field)}: ${visible(content)}`).join("\n");
    return h("tr", null, h("td", null, h("pre", null, visible(name))), shown && h("td", null, h("pre", null, shown)), h("td", { class: "acts" }, drop));
  }
  const input = box("input", value, { "aria-label": `Value of ${visible(name)}` });
  const save = h("button", { class: "main", hidden: true }, "Save");
  const store = () => change(() => kind.save(key, row, input.read()), again);
  save.onclick = store;
  input.element.oninput = () => (save.hidden = !input.isChanged());
  input.element.onkeydown = (event) => {
    if (event.key === "Enter" && input.isChanged()) store();
  };
  const isIndex = typeof name === "number";
  return h(
    "tr",
    null,
    h("td", { class: isIndex ? "index" : "name" }, h("pre", null, visible(name))),
    h("td", null, input.element),
    h("td", { class: "acts" }, save, drop),
  );
}

/** Show the form for a new key in `pane`; `onCreated` is called with the key. */
export function newKey(pane, onCreated) {
  delete pane.dataset.key;
  const key = h("input", { placeholder: "Key", "aria-label": "Key", required: true, autocomplete: "off", spellcheck: "false" });
  const kind = h("select", { "aria-label": "Type" }, Object.keys({ ...TEXTS, ...KINDS }).map((name) => h("option", null, name)));
  const first = h("div", { class: "add" });
  const showInputs = () => {
    const names = KINDS[kind.value]?.inputs ?? ["Value"];
    first.replaceChildren(...names.map((name) => h("input", { placeholder: name, "aria-label": name, autocomplete: "off" })));
  };
  kind.onchange = showInputs;
  showInputs();
  const make = async (event) => {
    event.preventDefault();
    const name = unescape(key.value);
    const typed = [...first.children].map((input) => input.value);
    const create = TEXTS[kind.value]?.create;
    try {
      const exists = create ? (await create(name, typed[0])) === null : (await command("EXISTS", name)) > 0;
      if (exists) return toast("This key already exists", "bad");
      if (!create) await KINDS[kind.value].add(name, ...typed.map(unescape));
      return onCreated(name);
    } catch (error) {
      return toast(error.message, "bad");
    }
  };
  pane.replaceChildren(
    h("header", null, h("h2", null, "New key")),
    h("form", { class: "value", onsubmit: make }, h("div", { class: "row" }, key, kind), first, h("div", { class: "row end" }, h("button", { class: "main" }, "Create"))),
  );
  key.focus();
}
