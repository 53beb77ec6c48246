"""One key as HTTP sees it: a value, its tag, and writes that depend on the tag.

A tag is the SHA-1 of what is stored. Where a write has conditions, a script compares them at the
leader of the key, in the same step that writes: of two writers who saw the same value one wins.
"""

import hashlib
import time
from dataclasses import dataclass
from typing import Any, Final

from redis.exceptions import NoScriptError, ResponseError

from respkv.http.backend.client import RETRY_SECONDS, Nodes
from respkv.http.json_values import patched, shown, tag_and_members
from respkv.http.offload import aside
from respkv.http.problems import Problem, unavailable

# What returns everything that a key holds, by its type; `_TAG` has the same.
_ITEMS: Final[dict[str, tuple[str | int, ...]]] = {
    "hash": ("HGETALL",),
    "list": ("LRANGE", 0, -1),
    "set": ("SMEMBERS",),
    "zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    "stream": ("XRANGE", "-", "+"),
}

# `tag` returns what `tag_of` and `values.tag_and_members` do.
_TAG: Final = """
local kind = redis.call('TYPE', KEYS[1]).ok
local function spelled(items)
  local parts = {}
  for place, item in ipairs(items) do
    parts[place] = type(item) == 'table' and '(' .. spelled(item) .. ')' or #item .. ':' .. item
  end
  return table.concat(parts)
end
local function tag()
  if kind == 'string' then return redis.sha1hex(redis.call('GET', KEYS[1])) end
  local items
  if kind == 'hash' then items = redis.call('HGETALL', KEYS[1])
  elseif kind == 'list' then items = redis.call('LRANGE', KEYS[1], 0, -1)
  elseif kind == 'set' then items = redis.call('SMEMBERS', KEYS[1])
  elseif kind == 'zset' then items = redis.call('ZRANGE', KEYS[1], 0, -1, 'WITHSCORES')
  elseif kind == 'stream' then items = redis.call('XRANGE', KEYS[1], '-', '+') end
  return redis.sha1hex(spelled(items))
end
"""

# KEYS: the key. ARGV: tags of which one has to be there, tags of which none may be there, the
# command, its arguments behind the key. Tags are separated by spaces; "*" is any, "" no condition.
# Replies 1 if the key was there, 0 if not, and -1 or -2 likewise where nothing was done.
_WRITE: Final = (
    _TAG
    + """
local there = kind ~= 'none'
if ARGV[1] ~= '' or ARGV[2] ~= '' then
  local now = there and tag()
  local function holds(tags)
    return there and (tags == '*' or string.find(tags, now, 1, true) ~= nil)
  end
  if (ARGV[1] ~= '' and not holds(ARGV[1])) or (ARGV[2] ~= '' and holds(ARGV[2])) then
    return there and -1 or -2
  end
end
redis.call(ARGV[3], KEYS[1], unpack(ARGV, 4))
return there and 1 or 0
"""
)


class Script:
    """A script that is sent by its hash, and whole where a node does not know it yet."""

    def __init__(self, text: str) -> None:
        self._text = text
        self._hash = hashlib.sha1(text.encode()).hexdigest()

    async def run(self, nodes: Nodes, key: bytes, *arguments: bytes | str | int) -> Any:
        """Run it on one key; raises what `Nodes.call` raises."""
        try:
            return await nodes.call("EVALSHA", self._hash, 1, key, *arguments)
        except NoScriptError:
            return await nodes.call("EVAL", self._text, 1, key, *arguments)


_write: Final = Script(_WRITE)


@dataclass(frozen=True, slots=True)
class Conditions:
    """If-Match and If-None-Match: tags separated by spaces, "*" for any, "" for no condition."""

    match: str = ""
    none_match: str = ""

    def hold(self, tag: str | None) -> bool:
        """Return whether they allow to go on; `tag` is None where there is no key."""
        return (not self.match or self._names(self.match, tag)) and not (
            self.none_match and self._names(self.none_match, tag)
        )

    @staticmethod
    def _names(tags: str, tag: str | None) -> bool:
        return tag is not None and (tags == "*" or tag in tags.split())


ALWAYS: Final = Conditions()


@dataclass(frozen=True, slots=True)
class Stored:
    """What a key holds: the bytes of a string, or the members of the JSON object for another type."""

    kind: str
    tag: str
    data: bytes

    async def members(self) -> bytes:
        """Return the members of the JSON object that shows it."""
        return await aside(shown, self.data) if self.kind == "string" else self.data


def tag_of(data: bytes) -> str:
    """Return the tag of a string."""
    return hashlib.sha1(data, usedforsecurity=False).hexdigest()


async def read(nodes: Nodes, key: bytes) -> Stored | None:
    """Return what a key holds, or None if it is not there."""
    while True:
        try:
            data = await nodes.read("GET", key)
        except ResponseError as error:
            if not str(error).startswith("WRONGTYPE"):
                raise
        else:
            return None if data is None else Stored("string", tag_of(data), data)
        kind = (await nodes.read("TYPE", key)).decode()
        if kind in _ITEMS:
            name, *arguments = _ITEMS[kind]
            now, items = await nodes.read_together(("TYPE", key), (name, key, *arguments))
            if now.decode() == kind:  # else it has changed since a moment ago
                told = await aside(tag_and_members, kind, items)
                return Stored(kind, told[:40].decode(), told[40:])


async def put(
    nodes: Nodes, key: bytes, data: bytes, ttl_ms: int = 0, conditions: Conditions = ALWAYS
) -> bool:
    """Store a string and return whether the key is new.

    Raises:
        Problem: a condition does not hold, and whatever `Nodes.call` raises.
    """
    was_there = await _write.run(
        nodes, key, conditions.match, conditions.none_match, "SET", data, *_expiry(ttl_ms)
    )
    if was_there < 0:
        raise _changed(conditions, was_there == -1)
    return not was_there


async def create(nodes: Nodes, key: bytes, data: bytes, ttl_ms: int = 0) -> bool:
    """Store a string unless the key is there, and return whether it was stored."""
    return await nodes.call("SET", key, data, "NX", *_expiry(ttl_ms)) is not None


async def merge(
    nodes: Nodes, key: bytes, patch: Any, ttl_ms: int = 0, conditions: Conditions = ALWAYS
) -> Stored:
    """Merge a patch (RFC 7396) into the JSON that a key holds, and return the result.

    Raises:
        Problem: there is no key or no string, a condition does not hold, and as `Nodes.call`.
    """
    ends = time.monotonic() + RETRY_SECONDS
    while time.monotonic() < ends:
        before = await read(nodes, key)
        if before is None:
            raise missing()
        if not conditions.hold(before.tag):
            raise _changed(conditions, True)
        if before.kind != "string":
            raise Problem(
                409,
                f"The key holds a {before.kind}, and PATCH merges into JSON. Change it by "
                "POST /command, or replace it by PUT",
                title="The key holds another type",
            )
        data = await aside(patched, before.data, patch)
        expiry = _expiry(ttl_ms) if ttl_ms else ("KEEPTTL",)
        written = await _write.run(nodes, key, before.tag, "", "SET", data, *expiry)
        if written > 0:
            return Stored("string", tag_of(data), data)
    raise unavailable("Others keep changing this key")


async def delete(nodes: Nodes, key: bytes, conditions: Conditions = ALWAYS) -> None:
    """Remove a key.

    Raises:
        Problem: it is not there, a condition does not hold, and whatever `Nodes.call` raises.
    """
    if conditions is ALWAYS:
        was_there = await nodes.call("DEL", key)
    else:
        was_there = await _write.run(nodes, key, conditions.match, conditions.none_match, "DEL")
    if was_there in (0, -2):
        raise missing()
    if was_there == -1:
        raise _changed(conditions, True)


def missing() -> Problem:
    """There is no such key."""
    return Problem(404, "There is no such key. PUT stores one, and GET /kv lists those there are")


def _expiry(ttl_ms: int) -> tuple[str | int, ...]:
    return ("PX", ttl_ms) if ttl_ms else ()


def _changed(conditions: Conditions, is_there: bool) -> Problem:
    if conditions.none_match and is_there and not conditions.match:
        detail = "If-None-Match: the key is there, with a value that you excluded"
    elif is_there:
        detail = "If-Match: the key holds another value by now. Read it again, then write"
    else:
        detail = "If-Match: there is no such key. Write without If-Match to make it"
    return Problem(412, f"{detail}. Nothing was done")
