// Formatting of numbers, times, keys and node names.

const integer = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const one = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 3 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumFractionDigits: 1 });

export const count = (number) => integer.format(number);
export const rate = (number) => (number < 10 ? one.format(number) : number < 1e5 ? integer.format(number) : short.format(number));

export function bytes(number) {
  for (const unit of ["B", "KB", "MB", "GB"]) {
    if (number < 1000) return `${number < 10 && unit !== "B" ? one.format(number) : integer.format(number)} ${unit}`;
    number /= 1000;
  }
  return `${one.format(number)} TB`;
}

/** Format milliseconds in the unit that suits them. */
export function latency(ms) {
  if (ms >= 60000) return duration(ms / 1000);
  if (ms >= 1000) return `${precise.format(ms / 1000)} s`;
  return ms > 0 && ms < 0.1 ? `${precise.format(ms * 1000)} µs` : `${precise.format(ms)} ms`;
}

export const clockOffset = (ms) => `${ms > 0 ? "+" : ms < 0 ? "−" : ""}${latency(Math.abs(ms))}`;

export function duration(seconds) {
  if (seconds < 60) return `${Math.max(0, Math.round(seconds))} s`;
  if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
  if (seconds < 86400) return `${Math.floor(seconds / 3600)} h ${Math.floor((seconds % 3600) / 60)} min`;
  return `${Math.floor(seconds / 86400)} d ${Math.floor((seconds % 86400) / 3600)} h`;
}

const timeOfDay = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const day = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium" });

export const clock = (seconds) => timeOfDay.format(seconds * 1000);

/** Format a Unix time, with its date unless that is today. */
export function moment(seconds) {
  const date = day.format(seconds * 1000);
  return date === day.format() ? clock(seconds) : `${date} ${clock(seconds)}`;
}

const many = (word) => (/[^aeiou]y$/.test(word) ? `${word.slice(0, -1)}ies` : `${word}s`);
export const plural = (number, word) => `${count(number)} ${number === 1 ? word : many(word)}`;

const HIDDEN = /(?!\u200d\p{Extended_Pictographic})[\p{Cc}\p{Cf}\p{Cs}\u2028\u2029]/gu; // but not the joiner of an emoji
const NOT_TEXT = /[^\P{Cc}\t\n\r]|\p{Cs}/u;

function escaped(character) {
  const known = { "\n": "\\n", "\r": "\\r", "\t": "\\t" }[character];
  const code = character.codePointAt(0);
  if (known) return known;
  if (code >= 0xdc80 && code <= 0xdcff) return `\\x${(code - 0xdc00).toString(16)}`;
  return code < 128 ? `\\x${code.toString(16).padStart(2, "0")}` : `\\u{${code.toString(16)}}`;
}

/** Escape control and other invisible characters, so that the string fits on one line. */
export const visible = (text) => String(text).replace(HIDDEN, escaped);

/** Like `visible`, but also escapes backslashes, so that `unescape` restores the original. */
export const escape = (text) => visible(text.replaceAll("\\", "\\\\"));

/** Quote a string as redis-cli does. */
export const quoted = (text) => `"${escape(text).replaceAll('"', '\\"')}"`;

/** Return whether a text box can hold a value: it is UTF-8, without control characters, and has one kind of line break. */
export const isText = (value) => !NOT_TEXT.test(value) && !(value.includes("\r") && /\r(?!\n)|(?<!\r)\n/.test(value));

/** Return text as it is, and anything else escaped. */
export const readable = (value) => (isText(value) ? value : escape(value));

const SHOWN_ESCAPE = /\\(?:[nrt]|x[0-9a-f]{2}|u\{[0-9a-f]{1,5}\})/g; // as `visible` writes them

/** Return the glob patterns for a search: the text itself, a name that is shown as this text, and with wildcards a pattern. */
export function patternsOf(text) {
  const names = new Set([text, text.replace(SHOWN_ESCAPE, unescape)]);
  const literals = [...names].map((name) => `*${name.replace(/[\\*?[\]]/g, "\\$&")}*`);
  return /[*?]|\[.+\]/s.test(text) ? [...literals, text.replaceAll("\\", "\\\\")] : literals;
}

/** Return the URL fragment of a place on the Data page. */
export function addressOf({ db = 0, key = null, folder = "", isNew = false }) {
  const query = new URLSearchParams({ ...(db && { db }), ...(folder && { folder: escape(folder) }), ...(isNew && { new: 1 }) });
  return `#data${key === null ? "" : `/${encodeURIComponent(escape(key))}`}${query.size ? `?${query}` : ""}`;
}

/** Return the place that a URL fragment names, or null if that is on another page. */
export function placeOf(address) {
  const match = /^#data(?:\/([^?]*))?(?:\?(.*))?$/s.exec(address);
  if (!match) return null;
  const query = new URLSearchParams(match[2]);
  const place = { db: Number(/^\d{1,5}$/.exec(query.get("db")) ?? 0), key: null, folder: "", isNew: query.has("new") };
  try {
    return { ...place, key: match[1] === undefined ? null : unescape(decodeURIComponent(match[1])), folder: unescape(query.get("folder") ?? "") };
  } catch {
    return place; // a mistyped escape
  }
}

/** Return whether the digits of a `\u{...}` name a character that UTF-8 can encode. */
export function isCharacter(digits) {
  const code = parseInt(digits, 16);
  return digits.length <= 6 && (code < 0xd800 || (code > 0xdfff && code <= 0x10ffff));
}

/** Like `unescape`, but throw an error for an escape that would not be stored as it is written. */
export function unescapeStrictly(text) {
  for (const [whole, known, code] of text.matchAll(/\\(?:([\\nrt"]|x[0-9a-fA-F]{2})|u\{([0-9a-fA-F]{1,6})\}|.?)/gs)) {
    if (!known && !(code && isCharacter(code))) throw new Error(`${whole} is not an escape. Write a backslash as \\\\`);
  }
  return unescape(text);
}

export function unescape(text) {
  const known = { n: "\n", r: "\r", t: "\t", a: "\x07", b: "\b" };
  return text.replace(/\\(?:x([0-9a-f]{2})|u\{([0-9a-f]{1,6})\}|(.))/gis, (_, byte, code, other) => {
    if (byte) return String.fromCharCode(parseInt(byte, 16) + (byte >= "8" ? 0xdc00 : 0));
    return code ? String.fromCodePoint(parseInt(code, 16)) : (known[other] ?? other);
  });
}

/** Return the nodes in a stable order, each with a short `name` and a `colour` from 1 to 8. */
export function named(nodes) {
  const hosts = new Set(nodes.map((node) => node.host));
  return [...nodes]
    .sort((a, b) => a.host.localeCompare(b.host, "en", { numeric: true }) || a.port - b.port)
    .map((node, index) => ({
      ...node,
      name: hosts.size === 1 ? `:${node.port}` : hosts.size === nodes.length ? node.host : `${node.host}:${node.port}`,
      address: `${node.host}:${node.port}`,
      colour: (index % 8) + 1,
    }));
}

/** Return the name to show for a reply of TYPE. */
export const typeName = (type) => ({ "ReJSON-RL": "json", "MBbloom--": "bloom" })[type] ?? type;

/** Indent valid JSON. Its numbers and strings are copied, because JavaScript rounds large numbers. */
export function indentJson(text) {
  let depth = 0;
  const newLine = () => `\n${"  ".repeat(Math.min(depth, 32))}`;
  return text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\[\s*\]|\{\s*\}|[[\]{},:]|\s+/gs, (token) => {
    if (token === "[" || token === "{") depth++;
    if (token === "]" || token === "}") depth--;
    if (["[", "{", ","].includes(token)) return token + newLine();
    if (["]", "}"].includes(token)) return newLine() + token;
    if (token.startsWith('"')) return token;
    return token === ":" ? ": " : token.replace(/\s/g, "");
  });
}

/** Return a JSON object or array indented, and null for any other text. */
export function indentedJson(text) {
  try {
    return typeof JSON.parse(text) === "object" ? indentJson(text) : null;
  } catch {
    return null;
  }
}
