"""CLUSTERSCAN: one scan over all partitions, with a cursor that clients route like a key.

A cursor is `split-{tag}-position`. The tag hashes to the first slot that is still to be scanned,
and the position is a SCAN cursor in that slot's partition. Positions are replicated state, so a
scan survives a change of the leader. A split changes them, so the cursor names the last one.
"""

import re
from functools import lru_cache
from typing import Final

from respkv.base.errors import BadSyntax, ClusterDisabled, CommandError, quoted
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.scan_options import ScanOptions
from respkv.data.commands.generic.scan import (
    PAGE_OF_KEYS,
    needs_steps,
    scan_incrementally,
    scan_warm,
)
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.table import MOVABLE_KEYS, READONLY, VARIES, Argv, command
from respkv.data.keyspace.iteration import scan_range
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import SLOTS, Layout, slot_of, tag_of
from respkv.data.keyspace.type_table.table import TYPES
from respkv.data.wire.reply import Reply

_CURSOR: Final = re.compile(rb"([^-{]*)-\{[^}]+\}-([0-9]{1,20})")
_TYPES: Final = [name.lower().encode() for name in TYPES]


def parse_slot(argument: bytes) -> int:
    """Parse a slot number; raise CommandError if it is invalid."""
    slot = int64_or_none(argument)
    if slot is None or not 0 <= slot < SLOTS:
        raise CommandError(b"ERR Invalid or out of range slot")
    return slot


def _routed_cursor(argv: Argv) -> list[int]:
    return [1] if _CURSOR.fullmatch(argv[1]) else []  # any node answers the first call


@command(arity=-2, flags=READONLY | MOVABLE_KEYS, group="cluster", categories=("keyspace",),
         specs=(KeySpec("not_key", (1, 1, 1), finder=_routed_cursor),),
         tips=(*VARIES, "request_policy:special", "response_policy:special"),
         since=NEWER_COMMANDS_SEMANTICS, size=PAGE_OF_KEYS)  # fmt: skip
def clusterscan(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return a page of keys.

    It must not even expire a key: a process that replays its transaction may lack `limits`.
    """
    layout, split = keyspace.node.layout, keyspace.split.partitions
    if layout is None:
        raise ClusterDisabled
    options, given_slot, pattern_slot = _parse_options(argv)
    only = pattern_slot if given_slot is None else given_slot
    if pattern_slot not in (None, only):
        return [b"0", []]
    if argv[1] == b"0":
        return [_cursor(only or 0), []]
    found, first = _CURSOR.fullmatch(argv[1]), slot_of(argv[1])
    if found is None:
        raise CommandError(b"ERR Invalid cursor")
    if given_slot not in (None, first):
        raise CommandError(b"ERR Cursor slot mismatch with SLOT argument")
    if only is not None and only != first:
        return [_cursor(only) if only > first else b"0", []]
    slots = _slots_around(first, layout.initial, split)  # the node may know of later splits
    end = slots.stop if only is None else first + 1
    if end - first < len(slots):
        matches = options.matches or (lambda _: True)
        options.matches = lambda key: first <= slot_of(key) < end and matches(key)
    # A position from before a split, or in another server's cursor, means nothing here.
    position = int(found[2]) if found[1] == b"%d" % split else 0
    position, stop = scan_range(keyspace, position, options.count)
    if position:
        cursor = _cursor(first, position, split)
    else:
        cursor = _cursor(end) if only is None and end < SLOTS else b"0"
    if (warm := scan_warm(keyspace, position, stop, cursor, options)) is not None:
        return warm
    page = scan_incrementally(keyspace, position, stop, cursor, options)
    return page if needs_steps(keyspace, position, stop) else page.finish()


def _parse_options(argv: Argv) -> tuple[ScanOptions, int | None, int | None]:
    """Return the options of SCAN, the SLOT option, and the only slot that MATCH can match."""
    options, given_slot = ScanOptions(0), None
    if len(argv) % 2:
        raise BadSyntax
    for name, value in zip(map(bytes.upper, argv[2::2]), argv[3::2], strict=True):
        if name == b"SLOT":
            if given_slot is not None:
                raise CommandError(b"ERR SLOT option can only be specified once")
            given_slot = parse_slot(value)
            continue
        options.parse([name, value], 0, accepts_type=True)
        if name == b"TYPE" and value.lower() not in _TYPES:
            raise CommandError(b"ERR unknown type name '%b'" % quoted(value))
    return options, given_slot, options.only_slot()


@lru_cache
def _slots_around(slot: int, initial: int, count: int) -> range:
    return next(slots for slots in Layout(initial, count).slots if slot in slots)


def _cursor(slot: int, position: int = 0, split: int = 0) -> bytes:
    return b"%d-{%b}-%d" % (split, tag_of(slot), position)
