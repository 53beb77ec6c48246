"""Sorted set pops: ZPOPMIN, ZPOPMAX, ZMPOP and their blocking variants."""

from typing import cast

from respkv.base.errors import BadSyntax
from respkv.base.semantics import BULK_REMOVAL_SEMANTICS
from respkv.data.commands.arguments import parse_natural
from respkv.data.commands.common.blocking import (
    NOT_SERVED,
    first_served,
    parse_timeout,
    serve_or_block,
    serves,
)
from respkv.data.commands.common.mpop import MultiPopOptions, pops_many
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.long_reads import pops_in_parts
from respkv.data.commands.sizes.selections import pops_counted, pops_one
from respkv.data.commands.table import BLOCKING, FAST, WRITE, Argv, command
from respkv.data.commands.zsets.basic import lookup_zset, remove_ranks
from respkv.data.keyspace.event_classes import SORTED_SET
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.zset import ZSet
from respkv.data.keyspace.types.zset_index import REMOVED_SINGLY
from respkv.data.wire.reply import (
    LARGE_BYTES,
    NULL_ARRAY,
    ArrayInParts,
    Pairs,
    PerProtocol,
    Reply,
    interleave,
    stepped_if_large,
)


@command(arity=-2, flags=WRITE | FAST, group="sorted-set", keys=(1, 1, 1),
         access="RW access delete", size=pops_counted(is_last=False))  # fmt: skip
def zpopmin(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop(keyspace, argv, lowest=True)


@command(arity=-2, flags=WRITE | FAST, group="sorted-set", keys=(1, 1, 1),
         access="RW access delete", size=pops_counted(is_last=True))  # fmt: skip
def zpopmax(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop(keyspace, argv, lowest=False)


@command(arity=-4, flags=WRITE, group="sorted-set",
         specs=(KeySpec("RW access delete", (1, 0, 1), counted=True),),
         size=pops_many(1, b"MIN", b"MAX"))  # fmt: skip
def zmpop(keyspace: Keyspace, argv: Argv) -> Reply:
    wanted = MultiPopOptions(argv, 1, b"MIN", b"MAX")
    reply = first_served(wanted.keys, lambda key: _pop_many(keyspace, wanted, key))
    return NULL_ARRAY if reply is NOT_SERVED else reply


@command(arity=-3, flags=WRITE | BLOCKING | FAST, group="sorted-set", keys=(1, -2, 1),
         access="RW access delete", size=pops_one(is_last=False))  # fmt: skip
def bzpopmin(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop_or_block(keyspace, argv)


@command(arity=-3, flags=WRITE | BLOCKING | FAST, group="sorted-set", keys=(1, -2, 1),
         access="RW access delete", size=pops_one(is_last=True))  # fmt: skip
def bzpopmax(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop_or_block(keyspace, argv)


@command(arity=-5, flags=WRITE | BLOCKING, group="sorted-set",
         specs=(KeySpec("RW access delete", (2, 0, 1), counted=True),),
         size=pops_many(2, b"MIN", b"MAX"))  # fmt: skip
def bzmpop(keyspace: Keyspace, argv: Argv) -> Reply:
    wanted = MultiPopOptions(argv, 2, b"MIN", b"MAX")
    timeout_ms = parse_timeout(keyspace, argv[1])
    return serve_or_block(
        keyspace, argv, wanted.keys, timeout_ms, lambda key: _pop_many(keyspace, wanted, key)
    )


@serves("BZPOPMIN", "BZPOPMAX", type_name="zset")
def _serve_pop(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    zset = lookup_zset(keyspace, key)
    if zset is None:
        return NOT_SERVED
    lowest = argv[0].upper() == b"BZPOPMIN"
    score, member = zset.pop(lowest)
    keyspace.shrunk(key, zset, SORTED_SET, _event(lowest), [member])
    return [key, member, score]


@serves("BZMPOP", type_name="zset")
def _serve_multi_pop(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    return _pop_many(keyspace, MultiPopOptions(argv, 2, b"MIN", b"MAX"), key, True)


def _pop_or_block(keyspace: Keyspace, argv: Argv) -> Reply:
    timeout_ms = parse_timeout(keyspace, argv[-1])
    return serve_or_block(
        keyspace, argv, argv[1:-1], timeout_ms, lambda key: _serve_pop(keyspace, argv, key)
    )


class _Parts:
    """Some members of a sorted set as they are now, which are taken from one end."""

    def __init__(self, zset: ZSet, count: int, lowest: bool) -> None:
        self._view = cast(ZSet, zset.view())
        self._count = count
        self._taken = 0
        self._lowest = lowest

    def array(self, resp: int) -> Reply:
        """Return the members and scores as `Pairs` would be sent."""
        if resp == 2:
            return ArrayInParts(2 * self._count, self._take_flat)
        return ArrayInParts(self._count, self._take_pairs)

    def _take_flat(self) -> list[Reply]:
        view, reverse = self._view, not self._lowest
        count = min(view.part_items(), self._count - self._taken)
        start = self._taken if self._lowest else len(view) - self._taken - count
        self._taken += count
        members = view.order.members(start, start + count, reverse)
        return interleave(members, view.order.scores(start, start + count, reverse))

    def _take_pairs(self) -> list[Reply]:
        flat = self._take_flat()
        return [flat[at : at + 2] for at in range(0, len(flat), 2)]


def _pop_in_parts(
    keyspace: Keyspace, key: bytes, zset: ZSet, count: int, lowest: bool, has_blocked: bool = False
) -> _Parts | None:
    """Pop as `_pop_some` does if the reply is long; otherwise do nothing."""
    taken = min(count, len(zset))
    if not pops_in_parts(keyspace, zset, taken, has_blocked):
        return None
    parts = _Parts(zset, taken, lowest)
    if count <= REMOVED_SINGLY:
        members = [zset.pop(lowest)[1] for _ in range(taken)]
        keyspace.shrunk(key, zset, SORTED_SET, _event(lowest), members)
    else:
        start = 0 if lowest else len(zset) - taken
        remove_ranks(keyspace, key, zset, start, start + taken, _event(lowest))
    return parts


def _pop_many(
    keyspace: Keyspace, wanted: MultiPopOptions, key: bytes, has_blocked: bool = False
) -> Reply:
    zset = lookup_zset(keyspace, key)
    if zset is None:
        return NOT_SERVED
    parts = _pop_in_parts(keyspace, key, zset, wanted.count, wanted.from_first, has_blocked)
    if parts is not None:
        return [key, parts.array(3)]
    popped = _pop_some(keyspace, key, zset, wanted.count, wanted.from_first)
    return [key, [[*each] for each in zip(popped.items, popped.values, strict=True)]]


def _event(lowest: bool) -> bytes:
    return b"zpopmin" if lowest else b"zpopmax"


def _pop_some(keyspace: Keyspace, key: bytes, zset: ZSet, count: int, lowest: bool) -> Pairs:
    """Pop at most `count` members from one end; return them with their scores, in pop order."""
    if count <= REMOVED_SINGLY or keyspace.context.semantics < BULK_REMOVAL_SEMANTICS:
        popped = zset.pop_some(count, lowest)
        members = [member for _, member in popped]
        keyspace.shrunk(key, zset, SORTED_SET, _event(lowest), members)
        return Pairs(members, [score for score, _ in popped])
    end = min(count, len(zset)) if lowest else len(zset)
    start = 0 if lowest else max(end - count, 0)
    order = zset.order
    members = order.members(start, end, reverse=not lowest)
    scores = order.scores(start, end, reverse=not lowest)
    remove_ranks(keyspace, key, zset, start, end, _event(lowest))
    return Pairs(members, scores)


def _pop(keyspace: Keyspace, argv: Argv, lowest: bool) -> Reply:
    if len(argv) > 3:
        raise BadSyntax
    count = parse_natural(argv[2]) if len(argv) == 3 else 1
    zset = lookup_zset(keyspace, argv[1])
    if zset is None or count == 0:
        return []
    if len(argv) == 3:
        parts = _pop_in_parts(keyspace, argv[1], zset, count, lowest)
        if parts is not None:
            return stepped_if_large(PerProtocol(parts.array), LARGE_BYTES)
        return _pop_some(keyspace, argv[1], zset, count, lowest)
    score, member = zset.pop(lowest)
    keyspace.shrunk(argv[1], zset, SORTED_SET, _event(lowest), [member])
    return [member, score]
