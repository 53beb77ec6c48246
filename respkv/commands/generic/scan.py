"""Keyspace iteration: KEYS, SCAN and RANDOMKEY."""

from collections.abc import Callable
from typing import Final

from respkv.commands.common.glob import matcher
from respkv.commands.common.scan_options import ScanOptions, parse_cursor
from respkv.commands.generic.sort_lookups import ReadContext
from respkv.commands.table import READONLY, Argv, command
from respkv.keyspace.iteration import (
    all_keys,
    copy_keys,
    live_keys,
    random_key,
    scan_copied,
    scan_keys,
)
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.values import type_name
from respkv.steps import Steps
from respkv.wire.reply import Reply, SteppedReply
from respkv.wire.streamed_reply import LONG_ITEMS

STEP_KEYS: Final = 1_000


@command(arity=2, flags=READONLY, group="generic", categories=("dangerous",),
         tips=("request_policy:all_shards", "nondeterministic_output_order"))  # fmt: skip
def keys(keyspace: Keyspace, argv: Argv) -> Reply:
    if keyspace.size() >= LONG_ITEMS:
        matches = None if argv[1] == b"*" else matcher(argv[1])
        copied = copy_keys(keyspace)
        steps = _filter_incrementally(keyspace, keyspace.db_index, copied, matches)
        return SteppedReply(steps, [copied], looks_up=True)
    if argv[1] == b"*":
        return all_keys(keyspace)
    matches = matcher(argv[1])
    return [key for key in all_keys(keyspace) if matches(key)]


def _filter_incrementally(
    keyspace: Keyspace,
    db: int,
    copied: list[bytes],
    matches: Callable[[bytes], object] | None,
    type_name: str | None = None,
) -> Steps[list[bytes]]:
    """Return the copied keys that are still live and pass the filters.

    `db` is passed explicitly because other clients may select another database before the first
    step.
    """
    found: list[bytes] = []
    for start in range(0, len(copied), STEP_KEYS):
        with ReadContext(keyspace, db):
            live = live_keys(keyspace, copied[start : start + STEP_KEYS])
            found += _filtered(keyspace, live, matches, type_name)
        yield 0
    return found


def _filtered(
    keyspace: Keyspace,
    keys: list[bytes],
    matches: Callable[[bytes], object] | None,
    type_name: str | None,
) -> list[bytes]:
    if matches is not None:
        keys = [key for key in keys if matches(key)]
    if type_name is not None:
        keys = [key for key in keys if _type_at(keyspace, key) == type_name]
    return keys


@command(arity=-2, flags=READONLY, group="generic",
         tips=("nondeterministic_output", "request_policy:special"))  # fmt: skip
def scan(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return a page of keys. A key that exists throughout the scan is returned at least once."""
    options = ScanOptions(parse_cursor(argv[1]))
    options.parse(argv, 2, accepts_type=True)
    if min(options.count, keyspace.size()) >= LONG_ITEMS:
        cursor, copied = scan_copied(keyspace, options.cursor, options.count)
        steps = scan_incrementally(keyspace, keyspace.db_index, cursor, copied, options)
        return SteppedReply(steps, [copied], looks_up=True)
    cursor, keys = scan_keys(keyspace, options.cursor, options.count)
    return [b"%d" % cursor, _filtered(keyspace, keys, options.matches, options.type_name)]


def scan_incrementally(
    keyspace: Keyspace, db: int, cursor: int, copied: list[bytes], options: ScanOptions
) -> Steps[Reply]:
    """Return the reply for a page that `scan_copied` returned."""
    found = yield from _filter_incrementally(
        keyspace, db, copied, options.matches, options.type_name
    )
    return [b"%d" % cursor, found]


@command(arity=1, flags=READONLY, group="generic",
         tips=("request_policy:all_shards", "nondeterministic_output"))  # fmt: skip
def randomkey(keyspace: Keyspace, argv: Argv) -> bytes | None:
    return random_key(keyspace)


def _type_at(keyspace: Keyspace, key: bytes) -> str:
    value = keyspace.peek(key)
    return "" if value is None else type_name(value).lower()
