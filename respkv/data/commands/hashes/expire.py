"""Hash field expiration: HEXPIRE, HTTL, their variants, HPERSIST, HSETEX, HGETEX and HGETDEL.

Where Redis and Valkey differ in a reply or an event, these follow Valkey.
"""

from functools import partial
from typing import Final

from respkv.base.errors import BadSyntax
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.generic.expire import condition_holds, parse_conditions
from respkv.data.commands.hashes.basic import lookup_any_hash, lookup_for_update, set_fields
from respkv.data.commands.hashes.options import (
    GET_OPTIONS,
    SET_OPTIONS,
    FieldOptions,
    parse_deadline,
    parse_fields,
    parse_options_and_fields,
)
from respkv.data.commands.hashes.sizes import reads_fields
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.table import DENYOOM, FAST, READONLY, WRITE, Argv, command
from respkv.data.keyspace.event_classes import HASH
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.scan_generations import ONE_PAGE_MAX
from respkv.data.keyspace.types.field_deadlines import NEVER
from respkv.data.keyspace.types.hash import Hash, MemoryHash

# The replies for one field.
NO_FIELD: Final = -2
NO_DEADLINE: Final = -1
SKIPPED: Final = 0
CHANGED: Final = 1
DELETED: Final = 2

_command: Final = partial(command, group="hash", keys=(1, 1, 1), since=NEWER_COMMANDS_SEMANTICS)
_parse_get_options: Final = partial(FieldOptions, GET_OPTIONS)
_parse_set_options: Final = partial(FieldOptions, SET_OPTIONS)


@_command(arity=-6, flags=WRITE | FAST, access="RW update", size=LITTLE)
def hexpire(keyspace: Keyspace, argv: Argv) -> list[int]:
    return _expire(keyspace, argv, b"EX")


@_command(arity=-6, flags=WRITE | FAST, access="RW update", size=LITTLE)
def hpexpire(keyspace: Keyspace, argv: Argv) -> list[int]:
    return _expire(keyspace, argv, b"PX")


@_command(arity=-6, flags=WRITE | FAST, access="RW update", size=LITTLE)
def hexpireat(keyspace: Keyspace, argv: Argv) -> list[int]:
    return _expire(keyspace, argv, b"EXAT")


@_command(arity=-6, flags=WRITE | FAST, access="RW update", size=LITTLE)
def hpexpireat(keyspace: Keyspace, argv: Argv) -> list[int]:
    return _expire(keyspace, argv, b"PXAT")


@_command(arity=-5, flags=READONLY | FAST, access="RO access", size=LITTLE)
def httl(keyspace: Keyspace, argv: Argv) -> list[int]:
    return _in_seconds(hpttl(keyspace, argv))


@_command(arity=-5, flags=READONLY | FAST, access="RO access", size=LITTLE)
def hpttl(keyspace: Keyspace, argv: Argv) -> list[int]:
    return [
        at if at < 0 else max(at - keyspace.context.leader_ms, 0)
        for at in _deadlines(keyspace, argv)
    ]


@_command(arity=-5, flags=READONLY | FAST, access="RO access", size=LITTLE)
def hexpiretime(keyspace: Keyspace, argv: Argv) -> list[int]:
    return _in_seconds(hpexpiretime(keyspace, argv))


@_command(arity=-5, flags=READONLY | FAST, access="RO access", size=LITTLE)
def hpexpiretime(keyspace: Keyspace, argv: Argv) -> list[int]:
    return [at if at < 0 else keyspace.to_unix_ms(at) for at in _deadlines(keyspace, argv)]


@_command(arity=-5, flags=WRITE | FAST, access="RW update", size=LITTLE)
def hpersist(keyspace: Keyspace, argv: Argv) -> list[int]:
    fields = parse_fields(argv)
    hash_ = lookup_for_update(keyspace, argv[1], fields)
    return [NO_FIELD] * len(fields) if hash_ is None else _persist(keyspace, argv[1], hash_, fields)


# The next two have the access flags of Redis. Valkey's would let a user who may only read a key
# delete its fields with HGETEX.
@_command(arity=-6, flags=WRITE | DENYOOM | FAST, access="RW update", size=LITTLE)
def hsetex(keyspace: Keyspace, argv: Argv) -> int:
    options, items = parse_options_and_fields(argv[2:], _parse_set_options, width=2)
    key, fields = argv[1], items[::2]
    hash_ = lookup_for_update(keyspace, key, fields)
    if options.key_condition == (b"XX" if hash_ is None else b"NX"):
        return 0
    deadline_ms = options.deadline_ms(keyspace, argv[0])
    if options.field_condition:
        exists = [hash_ is not None and hash_.get(field) is not None for field in fields]
        if any(exists) if options.field_condition == b"FNX" else not all(exists):
            return 0
    if deadline_ms is None:
        set_fields(keyspace, key, hash_, items, b"hset", options.expiry == b"KEEPTTL")
        return 1
    if hash_ is None:
        hash_ = MemoryHash()
        keyspace.set(key, hash_)
    added = hash_.set_all(items)
    if added and len(hash_) > ONE_PAGE_MAX:  # `_set_deadlines` records the change
        keyspace.scans.elements_added(key, len(hash_) - added, fields)
    keyspace.notify(HASH, b"hset", key)
    if deadline_ms <= keyspace.now_ms:
        keyspace.notify(HASH, b"hexpire", key)
    _set_deadlines(keyspace, key, hash_, fields, deadline_ms)
    return 1


def _listed_fields(argv: Argv) -> list[bytes]:
    at = [word.upper() for word in argv[2:]].index(b"FIELDS") + 4
    return argv[at : at + parse_int64(argv[at - 1])]


_LISTED_FIELDS: Final = reads_fields(_listed_fields)


@_command(arity=-5, flags=WRITE | FAST, access="RW access update", size=_LISTED_FIELDS)
def hgetex(keyspace: Keyspace, argv: Argv) -> list[bytes | None]:
    options, fields = parse_options_and_fields(argv[2:], _parse_get_options)
    hash_ = lookup_for_update(keyspace, argv[1], fields)
    deadline_ms = options.deadline_ms(keyspace, argv[0])
    if hash_ is None:
        return [None] * len(fields)
    values = [hash_.get(field) for field in fields]
    if deadline_ms is not None:
        results = _set_deadlines(keyspace, argv[1], hash_, fields, deadline_ms)
        # A field that is named twice may be gone the second time.
        return [None if results[at] == NO_FIELD else value for at, value in enumerate(values)]
    if options.expiry == b"PERSIST":
        _persist(keyspace, argv[1], hash_, fields)
    return values


@_command(arity=-5, flags=WRITE | FAST, access="RW access delete", size=_LISTED_FIELDS)
def hgetdel(keyspace: Keyspace, argv: Argv) -> list[bytes | None]:
    fields = parse_fields(argv)
    hash_ = lookup_for_update(keyspace, argv[1], fields)
    if hash_ is None:
        return [None] * len(fields)
    values: list[bytes | None] = []
    for field in fields:
        values.append(hash_.get(field))
        hash_.remove(field)
    if values.count(None) < len(values):
        keyspace.shrunk(argv[1], hash_, HASH, b"hdel", fields)
    return values


def _expire(keyspace: Keyspace, argv: Argv, unit: bytes) -> list[int]:
    conditions, fields = parse_options_and_fields(argv[3:], parse_conditions)
    deadline_ms = parse_deadline(keyspace, unit, argv[2], argv[0])
    hash_ = lookup_for_update(keyspace, argv[1], fields)
    if hash_ is None:
        return [NO_FIELD] * len(fields)
    return _set_deadlines(keyspace, argv[1], hash_, fields, deadline_ms, conditions)


def _set_deadlines(
    keyspace: Keyspace,
    key: bytes,
    hash_: Hash,
    fields: list[bytes],
    deadline_ms: int,
    conditions: int = 0,
) -> list[int]:
    """Give fields a deadline, or delete them if it is not in the future; return each outcome."""
    results: list[int] = []
    for field in fields:
        if hash_.get(field) is None:
            results.append(NO_FIELD)
        elif conditions and not condition_holds(conditions, hash_.deadline(field), deadline_ms):
            results.append(SKIPPED)
        elif deadline_ms <= keyspace.now_ms:
            hash_.remove(field)
            results.append(DELETED)
        else:
            hash_.ensure_deadlines().set(field, deadline_ms)
            results.append(CHANGED)
    if CHANGED in results:
        keyspace.modified(key)
        keyspace.notify(HASH, b"hexpire", key)
    elif DELETED in results:
        keyspace.local.stats.expired_fields += results.count(DELETED)
        keyspace.shrunk(key, hash_, HASH, b"hexpired", fields)
    return results


def _persist(keyspace: Keyspace, key: bytes, hash_: Hash, fields: list[bytes]) -> list[int]:
    results: list[int] = []
    for field in fields:
        if hash_.deadline(field) is None:
            results.append(NO_FIELD if hash_.get(field) is None else NO_DEADLINE)
        else:
            hash_.ensure_deadlines().set(field, NEVER)
            results.append(CHANGED)
    if CHANGED in results:
        keyspace.modified(key)
        keyspace.notify(HASH, b"hpersist", key)
    return results


def _deadlines(keyspace: Keyspace, argv: Argv) -> list[int]:
    """Return each field's deadline in log time, or else NO_DEADLINE or NO_FIELD."""
    fields = parse_fields(argv, BadSyntax.default_text)
    hash_ = lookup_any_hash(keyspace, argv[1])
    found: list[int] = []
    for field in fields:
        deadline_ms = hash_.deadline(field) if isinstance(hash_, Hash) else None
        if hash_ is None or hash_.get(field, keyspace.now_ms) is None:
            found.append(NO_FIELD)
        else:
            found.append(NO_DEADLINE if deadline_ms is None else deadline_ms)
    return found


def _in_seconds(times_ms: list[int]) -> list[int]:
    return [each if each < 0 else (each + 500) // 1000 for each in times_ms]
