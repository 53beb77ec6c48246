// HTTP client for the dashboard's own server. Errors carry the `detail` of the response.

function exactly(_, value, context) {
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isRounded && context?.source ? BigInt(context.source) : value; // Redis integers have 64 bits
}

/** Return a successful response. An error has the HTTP `status`, and a 401 also fires "unauthorized". */
export async function send(path, options = {}) {
  let response;
  try {
    // This header keeps the server from making the browser open its own password dialog.
    response = await fetch(path, { ...options, headers: { ...options.headers, "X-Requested-With": "fetch" } });
  } catch {
    const outcome = options.method ? ". If this request was a change, it may or may not have been applied" : "";
    throw new Error(`The dashboard's server is unreachable${outcome}`);
  }
  if (response.ok) return response;
  if (response.status === 401) dispatchEvent(new Event("unauthorized"));
  const problem = await response.json().catch(() => ({})); // a proxy answers with HTML
  const message = problem.detail ?? `The dashboard's server or its proxy returned HTTP ${response.status}`;
  throw Object.assign(new Error(message), { status: response.status });
}

/** Return the JSON body of a successful response, or null if there is none. */
export async function request(path, options) {
  const response = await send(path, options);
  return JSON.parse((await response.text()) || "null", exactly);
}

export function post(path, body) {
  return request(path, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: JSON.stringify(body ?? {}),
  });
}

// --- bytes ---------------------------------------------------------------------------------------
// Keys and values are JavaScript strings. A byte that is not UTF-8 becomes a lone surrogate, U+DC80 to
// U+DCFF, as with Python's surrogateescape. The server encodes such values as {"base64": ...}.

const encoder = new TextEncoder();

// A well-formed sequence of several bytes (RFC 3629, section 4), or else one byte above ASCII. Letting a
// TextDecoder throw for each bad byte would take over a second for 60 KB of compressed data.
const NOT_ASCII = /(?:[\xc2-\xdf]|\xe0[\xa0-\xbf]|\xed[\x80-\x9f]|(?:[\xe1-\xec\xee\xef]|\xf0[\x90-\xbf]|[\xf1-\xf3][\x80-\xbf]|\xf4[\x80-\x8f])[\x80-\xbf])[\x80-\xbf]|[\x80-\xff]/g;

// Both functions hold bytes as `atob` does: in a string, with one character for each.
const fromBytes = (bytes) =>
  bytes.replace(NOT_ASCII, (found) => (found.length === 1 ? String.fromCharCode(0xdc00 + found.charCodeAt(0)) : decodeURIComponent(percentEncoded(found))));

const toBytes = (text) =>
  text.replace(/[^\0-\x7f]/gu, (character) => {
    const code = character.codePointAt(0);
    return code >= 0xdc80 && code <= 0xdcff ? String.fromCharCode(code - 0xdc00) : String.fromCharCode(...encoder.encode(character));
  });

const percentEncoded = (bytes) => Array.from(bytes, (byte) => `%${byte.charCodeAt(0).toString(16).padStart(2, "0")}`).join("");

/** Return a string as it would come back from the server: bytes that are valid UTF-8 become characters. */
export const canonical = (text) => (text.isWellFormed() ? text : fromBytes(toBytes(text)));

/** Decode a reply recursively, converting {"base64": ...} and {"error": ...} to strings. */
export function asText(value) {
  if (Array.isArray(value)) return value.map(asText);
  if (typeof value?.base64 !== "string") return value?.error ? `(error) ${value.error}` : value;
  return fromBytes(atob(value.base64));
}

/** Encode a string, which may contain arbitrary bytes, for a JSON body. */
export function asArgument(value) {
  const text = String(value);
  if (text.isWellFormed()) return text;
  return { base64: btoa(toBytes(text)) };
}

/** Percent-encode a string, which may contain arbitrary bytes, for use in a URL. */
export const inPath = (text) => (text.isWellFormed() ? encodeURIComponent(text) : percentEncoded(toBytes(text)));

/** Convert a flat reply of names and values to [name, value] pairs. */
export const pairs = (flat) => flat.flatMap((name, index) => (index % 2 ? [] : [[name, flat[index + 1]]]));

/** Return a function that runs a Redis command in a database, and returns the reply. */
export const commandIn = (db) => async (...argv) => asText((await post(`command?db=${db}`, argv.map(asArgument))).result);

export const command = commandIn(0);

// --- permissions: they only disable controls, and the nodes enforce them ----------------------------

const GLOBAL_COMMANDS = ["eval", "client|kill", "cluster|meet", "command|docs", "config|get"];
let denied = new Set();

/** Return the set of those commands that the user may not run, on `key` if it is given; empty if no node tells. */
export async function deniedCommands(names, ...key) {
  return new Set(await command("RESPKV.DENIED", names.join(" "), ...key).catch(() => []));
}

export async function loadPermissions() {
  denied = await deniedCommands(GLOBAL_COMMANDS);
}

/** Return whether the user may run one of `GLOBAL_COMMANDS`. */
export const mayRun = (name) => !denied.has(name);
