"""Key operations of the REST API: reads with ETags, and conditional writes.

An ETag is the SHA-1 of the stored value. A Lua script checks the preconditions and writes
atomically on the key's leader, so only one of two writers that saw the same value succeeds. A
write that depends on a read makes that read linearizable, or it could fail for a stale reason.
"""

import hashlib
import time
from dataclasses import dataclass
from typing import Any, Final

from redis.exceptions import ResponseError

from respkv.data.keyspace.type_table.base import DataType
from respkv.data.keyspace.type_table.table import TYPES
from respkv.data.modules.json.value import Document
from respkv.tools.http.backend.client import RETRY_SECONDS, Nodes
from respkv.tools.http.backend.connection import Word, checked
from respkv.tools.http.codec.offload import offload
from respkv.tools.http.codec.values import patched, tag_and_members, value_member
from respkv.tools.http.preconditions import ALWAYS, Conditions
from respkv.tools.http.problems import Problem, is_denial, unavailable

DENIED_SECONDS: Final = 60.0  # for which `_write` avoids its script after the ACL has denied it

_KEY_HAS_CHANGED: Final = ("WRONGTYPE", "ERR not found")  # between TYPE and the read
_CONTAINERS: Final = {name: each for name, each in TYPES.items() if each.read_command}


def _lua_branch(declared: DataType) -> str:
    name, *arguments = map(repr, declared.read_command)
    call = f"redis.call({', '.join([name, 'KEYS[1]', *arguments])})"
    return f"if kind == '{declared.name}' then items = {call}"


# The Lua function `tag` must agree with `tag_of` and `values.tag_and_members`.
_TAG: Final = """
local kind = redis.call('TYPE', KEYS[1]).ok
local function spelled(items)
  local parts = {}
  for place, item in ipairs(items) do
    if type(item) == 'table' then
      parts[place] = item.ok and #item.ok .. ':' .. item.ok or '(' .. spelled(item) .. ')'
    elseif type(item) == 'string' then
      parts[place] = #item .. ':' .. item
    else
      parts[place] = item and string.format('%.0f;', item) or ';'
    end
  end
  return table.concat(parts)
end
local function tag()
  if kind == 'string' then return redis.sha1hex(redis.call('GET', KEYS[1])) end
  local items
  READ_ITEMS end
  if type(items) ~= 'table' or items.ok then items = {items} end
  return redis.sha1hex(spelled(items))
end
""".replace("READ_ITEMS", "\n  else".join(map(_lua_branch, _CONTAINERS.values())))

# KEYS: the key. ARGV: If-Match tags, If-None-Match tags, and more for the rest of the script.
# Tags are separated by spaces; "*" matches any value, and "" means no condition.
# If a precondition fails, this returns -1 if the key exists, and -2 if not.
_CHECK: Final = (
    _TAG
    + """
local there = kind ~= 'none'
if ARGV[1] ~= '' or ARGV[2] ~= '' then
  local now = there and tag()
  local function holds(tags)
    return there and (tags == '*' or string.find(' ' .. tags .. ' ', ' ' .. now .. ' ', 1, true) ~= nil)
  end
  if (ARGV[1] ~= '' and not holds(ARGV[1])) or (ARGV[2] ~= '' and holds(ARGV[2])) then
    return there and -1 or -2
  end
end
"""
)
# ARGV: also the command, and its arguments after the key. Returns 1 if the key existed, or else 0.
_WRITE: Final = f"""{_CHECK}redis.call(ARGV[3], KEYS[1], unpack(ARGV, 4))
return there and 1 or 0
"""
_DOCUMENT: Final = Document.type_name
# ARGV: also the patch, and a TTL in milliseconds or 0. Returns the new text, or else a number.
_MERGE_DOCUMENT: Final = f"""{_CHECK}if kind ~= '{_DOCUMENT}' then return 0 end
if ARGV[4] ~= '0' and not redis.acl_check_cmd('PEXPIRE', KEYS[1], ARGV[4]) then
  return redis.call('PEXPIRE', KEYS[1], ARGV[4]) -- fails before anything has changed
end
local merged = redis.pcall('JSON.MERGE', KEYS[1], '$', ARGV[3])
if merged and merged.err then return merged end
if ARGV[4] ~= '0' then redis.call('PEXPIRE', KEYS[1], ARGV[4]) end
return redis.call('JSON.GET', KEYS[1]) or 'null'
"""

_WRITE_SHA: Final = hashlib.sha1(_WRITE.encode(), usedforsecurity=False).hexdigest()
_IF_MISSING: Final = Conditions(none_match="*")


@dataclass(frozen=True, slots=True)
class Stored:
    """A key's value: the raw bytes of a string, or encoded JSON members for a container."""

    kind: str
    tag: str
    data: bytes

    async def members(self) -> bytes:
        """Return the value as the members of a JSON object, without the braces."""
        return await offload(value_member, self.data) if self.kind == "string" else self.data


def tag_of(data: bytes) -> str:
    """Return the ETag of a string value."""
    return hashlib.sha1(data, usedforsecurity=False).hexdigest()


async def read(nodes: Nodes, key: bytes) -> Stored | None:
    """Return a key's value, or None if the key does not exist."""
    while True:
        try:
            data = await nodes.get(key)
        except ResponseError as error:
            if not str(error).startswith("WRONGTYPE"):
                raise
        else:
            return None if data is None else Stored("string", tag_of(data), data)
        kind = (await nodes.call("TYPE", key)).decode()
        if declared := _CONTAINERS.get(kind):
            name, *arguments = declared.read_command
            items, now = await nodes.pipeline([(name, key, *arguments), ("TYPE", key)])
            if isinstance(items, ResponseError) and str(items).startswith(_KEY_HAS_CHANGED):
                continue
            if isinstance(items, (bytes, int)):
                items = [items]
            # Otherwise the key was deleted or replaced meanwhile: only a stream can be empty.
            if checked(items) or checked(now).decode() == kind == "stream":
                return await _container(kind, items)


async def _container(kind: str, items: list[Any]) -> Stored:
    encoded = await offload(tag_and_members, kind, items)
    return Stored(kind, encoded[:40].decode(), encoded[40:])


async def put(
    nodes: Nodes, key: bytes, data: bytes, ttl_ms: int = 0, conditions: Conditions = ALWAYS
) -> bool:
    """Store a string and return whether the key was created.

    Raises:
        Problem: a precondition failed; also the errors of `Nodes.call`.
    """
    if conditions == _IF_MISSING:
        return await create(nodes, key, data, ttl_ms, conditions)
    existed = await _write(nodes, key, conditions, "SET", data, *_expiry(ttl_ms))
    if existed < 0:
        raise _precondition_failed(conditions, existed == -1)
    return not existed


async def create(
    nodes: Nodes, key: bytes, data: bytes, ttl_ms: int = 0, conditions: Conditions = ALWAYS
) -> bool:
    """Store a string if the key does not exist, and return whether it was stored.

    Raises:
        Problem: a precondition failed; also the errors of `Nodes.call`.
    """
    if not conditions.match and await nodes.call("SET", key, data, "NX", *_expiry(ttl_ms)):
        return True
    if conditions == _IF_MISSING:
        raise _precondition_failed(conditions, True)
    if conditions is not ALWAYS:
        stored = await read(nodes.linearizable(), key)
        if not conditions.hold(stored.tag if stored else None):
            raise _precondition_failed(conditions, stored is not None)
    return False


async def merge(
    nodes: Nodes, key: bytes, patch: bytes, ttl_ms: int = 0, conditions: Conditions = ALWAYS
) -> Stored:
    """Apply a merge patch (RFC 7396) to a key with compare-and-set, and return the result.

    Raises:
        Problem: the key is missing or of another type, or a precondition failed; also the errors
            of `Nodes.call`.
    """
    deadline = time.monotonic() + RETRY_SECONDS
    while time.monotonic() < deadline:
        before = await read(nodes.linearizable(), key)
        if before is None:
            raise missing()
        if not conditions.hold(before.tag):
            raise _precondition_failed(conditions, True)
        if before.kind == _DOCUMENT:
            words = key, conditions.match, conditions.none_match, patch, ttl_ms
            text = await nodes.call("EVAL", _MERGE_DOCUMENT, 1, *words, is_own_script=True)
            if isinstance(text, bytes):
                return await _container(_DOCUMENT, [text])
            continue
        if before.kind != "string":
            raise Problem(
                409,
                f"The key holds a {before.kind}, but PATCH needs a JSON string. Modify it with "
                "POST /command, or replace it with PUT",
                title="Wrong type",
            )
        data = await offload(patched, before.data, patch)
        expiry = _expiry(ttl_ms) if ttl_ms else ("KEEPTTL",)
        written = await _write(nodes, key, Conditions(before.tag), "SET", data, *expiry)
        if written > 0:
            return Stored("string", tag_of(data), data)
    raise unavailable("The key keeps being modified concurrently")


async def delete(nodes: Nodes, key: bytes, conditions: Conditions = ALWAYS) -> None:
    """Delete a key.

    Raises:
        Problem: the key is missing, or a precondition failed; also the errors of `Nodes.call`.
    """
    if conditions is ALWAYS:
        existed = await nodes.call("DEL", key)
    else:
        existed = await _write(nodes, key, conditions, "DEL")
    if existed in (0, -2):
        raise missing()
    if existed == -1:
        raise _precondition_failed(conditions, True)


async def _write(nodes: Nodes, key: bytes, conditions: Conditions, *command: Word) -> int:
    """Run SET or DEL, given without its key, if the conditions hold; return as `_WRITE` does."""
    if time.monotonic() < nodes.scripts_denied_until.get(nodes.db, 0) and conditions is ALWAYS:
        return await _set_without_script(nodes, key, *command[1:])
    try:
        return int(await _run_script(nodes, key, conditions.match, conditions.none_match, *command))
    except ResponseError as error:
        if not is_denial(error):
            raise
        if conditions is not ALWAYS:
            return await _compare_and_write(nodes, key, conditions, error, *command)
    existed = await _set_without_script(nodes, key, *command[1:])
    nodes.scripts_denied_until[nodes.db] = time.monotonic() + DENIED_SECONDS
    return existed


async def _run_script(nodes: Nodes, *arguments: Word) -> Any:
    try:
        if nodes.tickets is None:  # with tickets, the commands must not depend on the script cache
            return await nodes.call("EVALSHA", _WRITE_SHA, 1, *arguments, is_own_script=True)
    except ResponseError as error:
        if not str(error).startswith("NOSCRIPT"):
            raise
    return await nodes.call("EVAL", _WRITE, 1, *arguments, is_own_script=True)


async def _set_without_script(nodes: Nodes, *arguments: Word) -> int:
    """Write with no permission but SET. A new key takes a second round trip."""
    while not await nodes.call("SET", *arguments, "XX"):
        if await nodes.call("SET", *arguments, "NX"):
            return 0
    return 1


async def _compare_and_write(
    nodes: Nodes, key: bytes, conditions: Conditions, denial: ResponseError, *command: Word
) -> int:
    """Write conditionally for a user who may not run scripts. That works only on strings."""
    name, *arguments = command
    while True:
        before = await read(nodes.linearizable(), key)
        if not conditions.hold(before.tag if before else None):
            return -1 if before else -2
        if before is None:
            if name == "DEL" or await nodes.call(name, key, *arguments, "NX"):
                return 0
        elif before.kind != "string":
            raise denial
        elif await nodes.call(
            "DELEX" if name == "DEL" else name, key, *arguments, "IFEQ", before.data
        ):
            return 1


def missing() -> Problem:
    """Return the 404 for a missing key."""
    return Problem(404, "Key not found. PUT creates a key, and GET /kv lists the existing keys")


def _expiry(ttl_ms: int) -> tuple[str | int, ...]:
    return ("PX", ttl_ms) if ttl_ms else ()


def _precondition_failed(conditions: Conditions, exists: bool) -> Problem:
    if conditions.none_match and exists and not conditions.match:
        detail = "If-None-Match: the key exists and its value matches"
    elif exists:
        detail = "If-Match: the value has changed. Read the key again, then retry"
    else:
        detail = "If-Match: the key does not exist. Omit If-Match to create it"
    return Problem(412, f"{detail}. Nothing was changed")
