// How each type of collection is named, and how it is read page by page.
//
// `read(run, key, position, request)` returns the `rows`, as [name, value], and the positions of the
// `previous` and the `next` page, which are missing at the ends. The first position is undefined.

import { pairs } from "../lib/api.js";
import { patternsOf } from "../lib/format.js";

const SCAN_COUNT_MAX = 4000; // small enough that other clients hardly wait

/** A position has the patterns that are left, with their cursors. The pages of a scan have no order. */
const scanning = (command, rowsOf) =>
  async function read(run, key, position, { limit, search, isCurrent }) {
    const left = [...(position?.left ?? (search ? patternsOf(search) : ["*"]).map((pattern) => [pattern, 0]))];
    const found = new Map();
    for (let count = limit; left.length && found.size < limit / 2 && isCurrent(); count = Math.min(2 * count, SCAN_COUNT_MAX)) {
      const [pattern, cursor] = left.shift();
      const [following, flat] = await run(command, key, cursor, "MATCH", pattern, "COUNT", count);
      for (const [name, value] of rowsOf(flat)) found.set(name, value);
      if (String(following) !== "0") left.push([pattern, following]);
    }
    return { rows: [...found], previous: position?.previous, next: left.length ? { left, previous: position ?? {} } : undefined };
  };

/** A position is an index. A negative one counts from the end. */
const ranging = (rowsOf) =>
  async function read(run, key, position = 0, { limit, size }) {
    const first = position >= size ? Math.max(0, size - limit) : Math.max(0, position < 0 ? size + position : position);
    const rows = await rowsOf(run, key, first, first + limit - 1);
    return { rows, first, previous: first ? Math.max(0, first - limit) : undefined, next: first + limit < size ? first + limit : undefined };
  };

/** Entries are shown newest first. A position bounds the page from one side. */
async function readStream(run, key, { newest, oldest } = { newest: "+" }, { limit }) {
  const found = await (newest ? run("XREVRANGE", key, newest, "-", "COUNT", limit + 1) : run("XRANGE", key, oldest, "+", "COUNT", limit + 1));
  const rows = found.slice(0, limit).map(([id, fields]) => [id, pairs(fields)]);
  if (!newest) rows.reverse();
  const hasNewer = rows.length && (newest ? newest !== "+" : found.length > limit);
  const hasOlder = rows.length && (newest ? found.length > limit : oldest !== "-");
  return { rows, previous: hasNewer ? { oldest: `(${rows[0][0]}` } : undefined, next: hasOlder ? { newest: `(${rows.at(-1)[0]}` } : undefined };
}

const INDEX = " *-?([0-9]{1,15}|[0-9]{1,3}(,[0-9]{3}){1,4}) *"; // also as the pager prints it
const BY_INDEX = { last: (limit) => -limit, jump: { label: "Index", pattern: INDEX, position: (text) => Number(text.replaceAll(",", "")) } };

// `inputs` are the labels of a new row's name and value. `search` replaces `read` while there is a search text.
export const COLLECTIONS = {
  hash: { size: "HLEN", member: "field", columns: ["Field", "Value"], inputs: { name: "Field", value: "Value" }, read: scanning("HSCAN", pairs), search: scanning("HSCAN", pairs) },
  list: {
    size: "LLEN",
    member: "item",
    columns: ["Index", "Value"],
    inputs: { value: "Value to append" },
    read: ranging(async (run, key, first, last) => (await run("LRANGE", key, first, last)).map((item, at) => [first + at, item])),
    ...BY_INDEX,
  },
  set: { size: "SCARD", member: "member", columns: ["Member"], inputs: { name: "Member" }, read: scanning("SSCAN", asMembers), search: scanning("SSCAN", asMembers) },
  zset: {
    size: "ZCARD",
    member: "member",
    columns: ["Member", "Score"],
    inputs: { name: "Member", value: "Score" },
    hasScores: true,
    read: ranging(async (run, key, first, last) => pairs(await run("ZRANGE", key, first, last, "WITHSCORES"))),
    search: scanning("ZSCAN", pairs),
    ...BY_INDEX,
  },
  stream: {
    size: "XLEN",
    member: "entry",
    columns: ["Entry", "Fields"],
    inputs: { name: "Field", value: "Value" },
    hasManyFields: true,
    read: readStream,
    last: () => ({ oldest: "-" }),
    jump: { label: "Entry ID", pattern: "[0-9]+(-[0-9]+)?", position: (id) => ({ newest: id }) },
  },
};

function asMembers(members) {
  return members.map((member) => [member, ""]);
}
