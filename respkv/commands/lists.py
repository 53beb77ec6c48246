"""Lists at their ends: pushed, popped, counted."""

from functools import partial

from respkv.commands.arguments import parse_natural
from respkv.commands.table import DENYOOM, FAST, READONLY, WRITE, Argv, command
from respkv.errors import WrongArity, WrongType
from respkv.keyspace.events import LIST
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.list import List
from respkv.wire.long_reply import LONG_ITEMS
from respkv.wire.reply import NULL_ARRAY, ArrayInParts, Reply


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert")
def lpush(keyspace: Keyspace, argv: Argv) -> int:
    return push(keyspace, argv[1], argv[2:], left=True)


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert")
def rpush(keyspace: Keyspace, argv: Argv) -> int:
    return push(keyspace, argv[1], argv[2:], left=False)


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert")
def lpushx(keyspace: Keyspace, argv: Argv) -> int:
    if lookup_list(keyspace, argv[1]) is None:
        return 0
    return push(keyspace, argv[1], argv[2:], left=True)


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert")
def rpushx(keyspace: Keyspace, argv: Argv) -> int:
    if lookup_list(keyspace, argv[1]) is None:
        return 0
    return push(keyspace, argv[1], argv[2:], left=False)


@command(arity=-2, flags=WRITE | FAST, group="list", keys=(1, 1, 1), access="RW access delete")
def lpop(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop(keyspace, argv, left=True)


@command(arity=-2, flags=WRITE | FAST, group="list", keys=(1, 1, 1), access="RW access delete")
def rpop(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop(keyspace, argv, left=False)


@command(arity=2, flags=READONLY | FAST, group="list", keys=(1, 1, 1), access="RO")
def llen(keyspace: Keyspace, argv: Argv) -> int:
    list_ = lookup_list(keyspace, argv[1])
    return 0 if list_ is None else len(list_)


def lookup_list(keyspace: Keyspace, key: bytes) -> List | None:
    """Return the list at `key`, None when there is none.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.lookup(key)
    if value is None or isinstance(value, List):
        return value
    raise WrongType


def push(keyspace: Keyspace, key: bytes, items: list[bytes], left: bool) -> int:
    """Push to the list at `key`, a new one if there is none, and return its length.

    Raises:
        WrongType: the key holds another type.
    """
    list_ = lookup_list(keyspace, key)
    if list_ is None:
        list_ = List()
        keyspace.set(key, list_)
    list_.push(items, left)
    keyspace.modified(key)
    keyspace.notify(LIST, b"lpush" if left else b"rpush", key)
    return list_.count


def shrunk(keyspace: Keyspace, key: bytes, list_: List, left: bool) -> None:
    """Count that items were popped from a list, and delete it if it is empty."""
    keyspace.shrunk(key, list_, LIST, b"lpop" if left else b"rpop")


def _pop(keyspace: Keyspace, argv: Argv, left: bool) -> Reply:
    if len(argv) > 3:
        raise WrongArity(argv[0].lower())
    if len(argv) == 3:
        return _pop_many(keyspace, argv, left)
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return None
    item = list_.pop(left)
    shrunk(keyspace, argv[1], list_, left)
    return item


def _pop_many(keyspace: Keyspace, argv: Argv, left: bool) -> Reply:
    count = parse_natural(argv[2])
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return NULL_ARRAY
    if count == 0:
        return []
    count = min(count, list_.count)
    popped: Reply
    if count < LONG_ITEMS:
        popped = list_.pop_some(count, left)
    else:
        start = 0 if left else list_.count - count
        popped = ArrayInParts(count, partial(list_.part(start, start + count).pop_part, left))
        list_.drop(count, left)
    shrunk(keyspace, argv[1], list_, left)
    return popped
