"""ZUNION, ZINTER, ZDIFF, their STORE variants, and ZINTERCARD."""

from respkv.commands.key_specs import KeySpec
from respkv.commands.table import DENYOOM, EXPANDS, READONLY, WRITE, Argv, command
from respkv.commands.zsets.aggregate import Operation
from respkv.commands.zsets.algebra_incremental import (
    incremental_count,
    incremental_difference,
    incremental_intersection,
    incremental_union,
)
from respkv.keyspace.event_classes import GENERIC, SORTED_SET
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.packed import packed_if_small
from respkv.keyspace.types.zset import zset_of
from respkv.wire.reply import Pairs, Reply


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),))  # fmt: skip
def zunion(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    return incremental_union(operation) or _reply(operation, operation.union())


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),))  # fmt: skip
def zinter(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    return incremental_intersection(operation) or _reply(operation, operation.intersection())


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),))  # fmt: skip
def zdiff(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    return incremental_difference(operation) or _reply(operation, operation.difference())


@command(arity=-4, flags=WRITE | DENYOOM | EXPANDS, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 0, 1), counted=True)))  # fmt: skip
def zunionstore(keyspace: Keyspace, argv: Argv) -> int:
    return _store(keyspace, argv[1], Operation(keyspace, argv, 2).union(), b"zunionstore")


@command(arity=-4, flags=WRITE | DENYOOM | EXPANDS, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 0, 1), counted=True)))  # fmt: skip
def zinterstore(keyspace: Keyspace, argv: Argv) -> int:
    return _store(keyspace, argv[1], Operation(keyspace, argv, 2).intersection(), b"zinterstore")


@command(arity=-4, flags=WRITE | DENYOOM | EXPANDS, group="sorted-set",
         specs=(KeySpec("OW update", (1, 1, 1)), KeySpec("RO access", (2, 0, 1), counted=True)))  # fmt: skip
def zdiffstore(keyspace: Keyspace, argv: Argv) -> int:
    return _store(keyspace, argv[1], Operation(keyspace, argv, 2).difference(), b"zdiffstore")


@command(arity=-3, flags=READONLY, group="sorted-set",
         specs=(KeySpec("RO access", (1, 0, 1), counted=True),))  # fmt: skip
def zintercard(keyspace: Keyspace, argv: Argv) -> Reply:
    operation = Operation(keyspace, argv, 1)
    return incremental_count(operation) or operation.intersection_size()


def _reply(operation: Operation, result: dict[bytes, float]) -> Reply:
    entries = sorted([(score, member) for member, score in result.items()])
    members = [member for _, member in entries]
    return Pairs(members, [score for score, _ in entries]) if operation.with_scores else members


def _store(keyspace: Keyspace, key: bytes, result: dict[bytes, float], event: bytes) -> int:
    if result:
        keyspace.set(key, packed_if_small(zset_of(list(result), list(result.values()))))
        keyspace.notify(SORTED_SET, event, key)
    elif keyspace.delete(key):
        keyspace.notify(GENERIC, b"del", key)
    return len(result)
