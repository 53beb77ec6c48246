"""ZUNION, ZINTER, ZDIFF, their STORE variants, and ZINTERCARD."""

from functools import partial
from operator import attrgetter

from respkv.base.steps import finish
from respkv.data.commands.algebra.results import ZSetResult, store
from respkv.data.commands.algebra.scans import SEPARATE_MAX, common_count
from respkv.data.commands.common.operands import are_long, filtered
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.sizes.selections import (
    DIFFERENCE,
    INTERSECTION,
    UNION,
    difference,
    intersection,
    stores,
    union,
)
from respkv.data.commands.table import DENYOOM, READONLY, WRITE, Argv, command
from respkv.data.commands.zsets.aggregate import Compute, Operation
from respkv.data.commands.zsets.long_algebra import long_reply, long_union
from respkv.data.keyspace.event_classes import SORTED_SET
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Pairs, Reply


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),), size=UNION)  # fmt: skip
def zunion(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    if are_long(scanned := operation.operands()):
        return long_reply(operation, partial(long_union, operation), scanned)
    return _reply(operation, operation.union())


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),), size=INTERSECTION)  # fmt: skip
def zinter(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    if are_long(scanned := [min(operation.operands(), key=attrgetter("size"))]):
        return long_reply(operation, operation.intersection, scanned)
    return _reply(operation, _collected(operation.intersection))


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),), size=DIFFERENCE)  # fmt: skip
def zdiff(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    first, *others = operation.operands()
    if are_long([first]):
        return long_reply(operation, operation.difference, [first])
    if len(others) > SEPARATE_MAX:
        return _reply(operation, _collected(operation.difference))
    members, scores = first.load().rows(0, first.size)
    by_member = dict(zip(members, scores or [1.0] * first.size, strict=True))
    left = filtered(members, others, False)
    return _reply(operation, {member: by_member[member] for member in left})


@command(arity=-4, flags=WRITE | DENYOOM, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 0, 1), counted=True)),
         size=stores(union))  # fmt: skip
def zunionstore(keyspace: Keyspace, argv: Argv) -> int:
    operation = Operation(keyspace, argv, 2)
    with ZSetResult(keyspace) as result:
        if are_long(operation.operands()):
            operation.union_into(result)
        else:
            result.extend(operation.union())
        union = result.finish()
    return store(keyspace, argv[1], union, SORTED_SET, b"zunionstore")


@command(arity=-4, flags=WRITE | DENYOOM, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 0, 1), counted=True)),
         size=stores(intersection))  # fmt: skip
def zinterstore(keyspace: Keyspace, argv: Argv) -> int:
    return _store(keyspace, argv[1], Operation(keyspace, argv, 2).intersection, b"zinterstore")


@command(arity=-4, flags=WRITE | DENYOOM, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 0, 1), counted=True)),
         size=stores(difference))  # fmt: skip
def zdiffstore(keyspace: Keyspace, argv: Argv) -> int:
    return _store(keyspace, argv[1], Operation(keyspace, argv, 2).difference, b"zdiffstore")


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),), size=LITTLE)  # fmt: skip
def zintercard(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    operands = sorted(dict.fromkeys(operation.operands()), key=attrgetter("size"))
    return common_count(operands, operation.limit)


def _collected(compute: Compute) -> dict[bytes, float]:
    result: dict[bytes, float] = {}
    finish(compute(result.update))
    return result


def _reply(operation: Operation, result: dict[bytes, float]) -> Reply:
    entries = sorted(zip(result.values(), result, strict=True))
    members = [member for _, member in entries]
    return Pairs(members, [score for score, _ in entries]) if operation.with_scores else members


def _store(keyspace: Keyspace, key: bytes, compute: Compute, event: bytes) -> int:
    with ZSetResult(keyspace) as result:
        finish(compute(result.extend))
        value = result.finish()
    return store(keyspace, key, value, SORTED_SET, event)
