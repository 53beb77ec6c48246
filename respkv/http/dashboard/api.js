// HTTP client for the dashboard's own server. Errors carry the `detail` of the response.

function exactly(_, value, context) {
  const isRounded = Number.isInteger(value) && !Number.isSafeInteger(value);
  return isRounded && context?.source ? BigInt(context.source) : value; // Redis integers have 64 bits
}

export async function request(path, options = {}) {
  let response;
  try {
    response = await fetch(path, options);
  } catch {
    throw new Error("The dashboard's server is unreachable");
  }
  const text = await response.text();
  const isJson = /json/.test(response.headers.get("content-type") ?? "");
  const body = isJson ? JSON.parse(text, exactly) : text;
  if (!response.ok) throw new Error(body.detail ?? body.title ?? `The server returned HTTP ${response.status}`);
  return body;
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

function fromBytes(bytes) {
  let text = "";
  for (let at = 0; at < bytes.length; ) {
    const lead = bytes[at];
    const length = lead < 0x80 ? 1 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
    try {
      text += new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes.subarray(at, at + length));
      at += length;
    } catch {
      text += String.fromCharCode(0xdc00 + lead);
      at += 1;
    }
  }
  return text;
}

function toBytes(text) {
  const parts = Array.from(text, (character) => {
    const code = character.codePointAt(0);
    return code >= 0xdc80 && code <= 0xdcff ? [code - 0xdc00] : [...new TextEncoder().encode(character)];
  });
  return parts.flat();
}

/** Decode a reply recursively, converting {"base64": ...} and {"error": ...} to strings. */
export function asText(value) {
  if (Array.isArray(value)) return value.map(asText);
  if (typeof value?.base64 !== "string") return value?.error ? `(error) ${value.error}` : value;
  return fromBytes(Uint8Array.from(atob(value.base64), (character) => character.charCodeAt(0)));
}

function asArgument(value) {
  const text = String(value);
  if (text.isWellFormed()) return text;
  return { base64: btoa(toBytes(text).map((byte) => String.fromCharCode(byte)).join("")) };
}

/** Percent-encode a string, which may contain arbitrary bytes, for use in a URL path. */
export const inPath = (text) =>
  text.isWellFormed()
    ? encodeURIComponent(text)
    : toBytes(text).map((byte) => `%${byte.toString(16).padStart(2, "0")}`).join("");

/** Run a Redis command and return the reply. */
export async function command(...argv) {
  return asText((await post("command", argv.map(asArgument))).result);
}
