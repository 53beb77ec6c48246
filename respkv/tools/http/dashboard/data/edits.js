// The edits of each type. Each is one script, which changes nothing unless the key still has the type,
// and the row the value, that the user saw.

export const TEXT_BYTES_MAX = 256 * 1024; // longer values are read-only

/** The old value of a list item whose index has changed. It matches nothing, not even an equal item. */
export const MOVED = Symbol("moved");

// Lua, with the row's `name` and the `new` value. `read` is the row's value, or false if it is missing.
const EDITS = {
  string: { read: "call('GET', key)", save: "call('SET', key, new, 'KEEPTTL')" },
  json: { read: "call('JSON.GET', key)", save: "call('JSON.SET', key, '$', new)" },
  hash: {
    read: "call('HGET', key, name)",
    save: `local deadline = redis.pcall('HPEXPIRETIME', key, 'FIELDS', 1, name)[1] or -1
      local keeps = {'HPEXPIREAT', key, deadline, 'FIELDS', 1, name}
      if deadline > 0 and not redis.acl_check_cmd(unpack(keeps)) then redis.call(unpack(keeps)) end
      call('HSET', key, name, new)
      if deadline > 0 then redis.call(unpack(keeps)) end`,
    remove: "call('HDEL', key, name)",
  },
  list: {
    read: "name ~= '' and call('LINDEX', key, name)",
    add: "call('RPUSH', key, new)",
    save: "call('LSET', key, name, new)",
    remove: "call('LSET', key, name, new) call('LREM', key, 1, new)", // `new` is a unique marker
  },
  set: { read: "call('SISMEMBER', key, name) == 1 and ''", add: "call('SADD', key, name)", remove: "call('SREM', key, name)" },
  zset: { read: "call('ZSCORE', key, name)", save: "call('ZADD', key, new, name)", remove: "call('ZREM', key, name)" },
  stream: { read: "false", add: "call('XADD', key, '*', name, new, unpack(ARGV, 5))", remove: "call('XDEL', key, name)" }, // entries never change
};

export const EDITABLE_KINDS = Object.keys(EDITS);

const writeOf = (kind, action) => EDITS[kind]?.[action] ?? (action === "add" ? EDITS[kind]?.save : undefined);

const scriptOf = (kind, action) => `local key, call, seen, name, old, new = KEYS[1], redis.call, unpack(ARGV)
if call('TYPE', key).ok ~= seen then return {'replaced'} end
local now = ${EDITS[kind].read}
if (now and '=' .. now or '') ~= old then return {'changed', now and #now <= ${TEXT_BYTES_MAX} and now, now and #now} end
${writeOf(kind, action)}
return {'done', ${action === "save" ? EDITS[kind].read : "false"}}`;

/** Return the commands that a user needs for an action: "add", "save" or "remove". */
export function commandsOf(kind, action) {
  if (!writeOf(kind, action)) return [];
  return ["EVAL", ...Array.from(scriptOf(kind, action).matchAll(/(?<![.\w])call\('([A-Z.]+)'/g), (match) => match[1])];
}

/**
 * Apply an action to the row `name`, if its value is `old` (null: there is no such row), and the key's TYPE
 * is `seenType`. `more` are the further fields and values of a stream's entry. Return the `outcome` ("done",
 * "changed" or "replaced") and the row's value `now`, which is undefined if it has changed and is too long.
 */
export async function applyEdit(run, key, { kind, seenType, action, name = "", old = null, value = "", more = [] }) {
  const marker = `removed ${crypto.getRandomValues(new Uint32Array(4)).join(" ")}`;
  const expected = old === MOVED ? "moved" : old === null ? "" : `=${old}`;
  try {
    const [outcome, now = null, length] = await run("EVAL", scriptOf(kind, action), 1, key, seenType, name, expected, action === "remove" ? marker : value, ...more);
    return { outcome, now: length > TEXT_BYTES_MAX ? undefined : now };
  } catch (error) {
    error.message = error.message.replace(/ script: [0-9a-f]{40}, on @user_script:\d+\.$/, "");
    throw error;
  }
}
