"""List commands: push and pop, access by index or value, moves, and the blocking variants."""

from collections.abc import Callable
from typing import Final, cast

from respkv.base.errors import BadSyntax, CommandError, NoSuchKey, WrongArity, WrongType
from respkv.base.semantics import LIST_DEADLINE_SEMANTICS
from respkv.data.commands.arguments import (
    INT32_MAX,
    INT32_MIN,
    INT64_MAX,
    INT64_MIN,
    glance_at,
    parse_int64,
    parse_natural,
    parse_range,
)
from respkv.data.commands.common.blocking import (
    NOT_SERVED,
    block,
    first_served,
    parse_timeout,
    serve_or_block,
    serves,
)
from respkv.data.commands.common.mpop import MultiPopOptions, pops_many
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.long_reads import is_long_read, pops_in_parts
from respkv.data.commands.sizes.rules import (
    ADDS_UP,
    COUNTED,
    LITTLE,
    LOWER_COUNT,
    NEVER,
    SMALLER_RANGE,
    STREAMED,
    Keys,
    SizeRule,
)
from respkv.data.commands.sizes.selections import (
    by_index,
    extrapolated,
    next_popped,
    option,
    pops_counted,
    pops_one,
    sampled,
)
from respkv.data.commands.sizes.values import EXACT_BYTES, Size, Sizes
from respkv.data.commands.table import (
    BLOCKING,
    DENYOOM,
    FAST,
    KEY_ONLY,
    READONLY,
    WRITE,
    Argv,
    command,
)
from respkv.data.keyspace.deliveries import NO_DEADLINE, Delivery
from respkv.data.keyspace.event_classes import GENERIC, LIST
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.list import List, MemoryList, PackedList, bounds, new_packed_list
from respkv.data.keyspace.types.values import SMALL_ELEMENTS, Container
from respkv.data.wire.reply import (
    LARGE_BYTES,
    NULL_ARRAY,
    OK,
    ArrayInParts,
    Reply,
    stepped_if_large,
)
from respkv.data.wire.streamed_reply import LONG_ITEMS

POSITION_BYTES: Final = 40  # in the reply of LPOS


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def lpush(keyspace: Keyspace, argv: Argv) -> int:
    return push_to(keyspace, argv[1], argv[2:], left=True)


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def rpush(keyspace: Keyspace, argv: Argv) -> int:
    return push_to(keyspace, argv[1], argv[2:], left=False)


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def lpushx(keyspace: Keyspace, argv: Argv) -> int:
    list_ = _lookup_any(keyspace, argv[1])
    return 0 if list_ is None else _push(keyspace, argv[1], list_, argv[2:], left=True)


@command(arity=-3, flags=WRITE | DENYOOM | FAST, group="list", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def rpushx(keyspace: Keyspace, argv: Argv) -> int:
    list_ = _lookup_any(keyspace, argv[1])
    return 0 if list_ is None else _push(keyspace, argv[1], list_, argv[2:], left=False)


@command(arity=-2, flags=WRITE | FAST, group="list", keys=(1, 1, 1), access="RW access delete",
         size=pops_counted(is_last=False))  # fmt: skip
def lpop(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop(keyspace, argv, left=True)


@command(arity=-2, flags=WRITE | FAST, group="list", keys=(1, 1, 1), access="RW access delete",
         size=pops_counted(is_last=True))  # fmt: skip
def rpop(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop(keyspace, argv, left=False)


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="list", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def llen(keyspace: Keyspace, argv: Argv) -> int:
    list_ = glance_at(keyspace, argv[1], "list")
    return 0 if list_ is None else len(list_)


def lookup_list(keyspace: Keyspace, key: bytes) -> List | None:
    """Return the list at `key`, unpacked, or None if the key does not exist.

    Raises:
        WrongType: the key holds another type.
    """
    value = keyspace.lookup_unpacked(key)
    if value is None or isinstance(value, List):
        return value
    raise WrongType


def _lookup_any(keyspace: Keyspace, key: bytes) -> List | PackedList | None:
    """Like `lookup_list`, but a packed list may stay packed."""
    value = keyspace.lookup_any_form(key)
    if value is None or isinstance(value, (List, PackedList)):
        return value
    raise WrongType


def push_to(keyspace: Keyspace, key: bytes, items: list[bytes], left: bool) -> int:
    """Do what LPUSH or RPUSH does.

    Raises:
        WrongType: the key holds another type.
    """
    return _push(keyspace, key, _lookup_any(keyspace, key), items, left)


def _push(
    keyspace: Keyspace, key: bytes, list_: List | PackedList | None, items: list[bytes], left: bool
) -> int:
    """Push items to the list at `key`, creating it if needed, and return its new length."""
    if isinstance(list_, PackedList) and not list_.accepts(len(items), items):
        list_ = cast(List, keyspace.unpack(key, list_))
    if list_ is None:
        if len(items) <= SMALL_ELEMENTS:
            list_ = new_packed_list(items[::-1] if left and len(items) > 1 else items)
        if list_ is None:
            list_ = MemoryList()
            list_.push(items, left)
        keyspace.set(key, list_)
    else:
        list_.push(items, left)
    keyspace.modified(key)
    keyspace.notify(LIST, b"lpush" if left else b"rpush", key)
    return len(list_)


def _after_pop(keyspace: Keyspace, key: bytes, list_: Container, left: bool) -> None:
    """Record a pop: mark the key as modified, notify, and delete the list if it is empty."""
    keyspace.shrunk(key, list_, LIST, b"lpop" if left else b"rpop")


def _pop(keyspace: Keyspace, argv: Argv, left: bool) -> Reply:
    if len(argv) > 3:
        raise WrongArity(argv[0].lower())
    if len(argv) == 3:
        return _pop_count(keyspace, argv, left)
    list_ = _lookup_any(keyspace, argv[1])
    if list_ is None:
        return None
    item = list_.pop(left)
    _after_pop(keyspace, argv[1], list_, left)
    return item


def _pop_count(keyspace: Keyspace, argv: Argv, left: bool) -> Reply:
    count = parse_natural(argv[2])
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return NULL_ARRAY
    if count == 0:
        return []
    count = min(count, list_.count)
    popped: Reply
    if count < LONG_ITEMS and not is_long_read(list_, count):
        popped = list_.pop_some(count, left)
    else:
        popped = _pop_in_parts(list_, count, left)
    _after_pop(keyspace, argv[1], list_, left)
    return popped


def _pop_in_parts(list_: List, count: int, left: bool) -> ArrayInParts:
    popped = ArrayInParts(count, _end_of(list_, count, left).take)
    list_.drop(count, left)
    return popped


def _end_of(list_: List, count: int, left: bool) -> _Parts:
    start = 0 if left else list_.count - count
    return _Parts(list_, start, start + count, left)


class _Parts:
    """Some items of a list as they are now, which are taken from one end."""

    def __init__(self, list_: List, start: int, end: int, left: bool) -> None:
        self._view = cast(List, list_.view())
        self._start = start
        self._end = end
        self._left = left

    def take(self) -> list[bytes]:
        count = min(self._view.part_items(), self._end - self._start)
        if not count:
            return []
        if self._left:
            self._start += count
            return self._view.between(self._start - count, self._start)
        self._end -= count
        return self._view.between(self._end, self._end + count)[::-1]


# Access by index or value


@command(arity=4, flags=READONLY, group="list", keys=(1, 1, 1), access="RO access",
         size=SizeRule(by_index, SMALLER_RANGE, STREAMED))  # fmt: skip
def lrange(keyspace: Keyspace, argv: Argv) -> Reply:
    first, last = parse_int64(argv[2]), parse_int64(argv[3])
    list_ = _lookup_any(keyspace, argv[1])
    if list_ is None:
        return []
    start, end = bounds(len(list_), first, last)
    if isinstance(list_, PackedList):
        return list_.between(start, end)
    if end - start >= LONG_ITEMS or is_long_read(list_, end - start):
        return ArrayInParts(end - start, _Parts(list_, start, end, True).take)
    items = list_.between(start, end)
    if list_.payload_bytes < LARGE_BYTES:
        return items
    return stepped_if_large(items, sum(len(item) for item in items))


def _at_index(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    size, index = sizes.of(keys[0]), parse_int64(argv[2])
    start = index + size.count if index < 0 else index
    return size.between(start, start + 1)


@command(arity=3, flags=READONLY, group="list", keys=(1, 1, 1), access="RO access",
         size=SizeRule(_at_index, LOWER_COUNT, COUNTED | ADDS_UP, words_min=NEVER))  # fmt: skip
def lindex(keyspace: Keyspace, argv: Argv) -> bytes | None:
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return None
    index = parse_int64(argv[2])
    return list_.get(index) if -len(list_) <= index < len(list_) else None


@command(arity=4, flags=WRITE | DENYOOM, group="list", keys=(1, 1, 1), access="RW update",
         size=LITTLE)  # fmt: skip
def lset(keyspace: Keyspace, argv: Argv) -> str:
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        raise NoSuchKey
    index = parse_int64(argv[2])
    if not INT32_MIN <= index <= INT32_MAX and not answers_as_redis_7(keyspace):
        index = (index - INT32_MIN) % (1 << 32) + INT32_MIN  # Valkey and Redis keep 32 bits
    if not -len(list_) <= index < len(list_):
        raise CommandError(b"ERR index out of range")
    list_.set(index, argv[3])
    keyspace.modified(argv[1])
    keyspace.notify(LIST, b"lset", argv[1])
    return OK


@command(arity=5, flags=WRITE | DENYOOM, group="list", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def linsert(keyspace: Keyspace, argv: Argv) -> int:
    where = argv[2].lower()
    if where not in (b"before", b"after"):
        raise BadSyntax
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return 0
    found = list_.find(argv[3], True, 0, 1, len(list_))
    if not found:
        return -1
    list_.insert(found[0] + (where == b"after"), argv[4])
    keyspace.modified(argv[1])
    keyspace.notify(LIST, b"linsert", argv[1])
    return len(list_)


def _parse_signed(keyspace: Keyspace, raw: bytes) -> int:
    """Parse an integer whose sign is a direction, so that its absolute value must fit too."""
    number = parse_int64(raw)
    if number < INT32_MIN and not answers_as_redis_7(keyspace):
        return parse_range(raw, -INT64_MAX, INT64_MAX)
    return number


@command(arity=4, flags=WRITE, group="list", keys=(1, 1, 1), access="RW delete", size=LITTLE)
def lrem(keyspace: Keyspace, argv: Argv) -> int:
    count = _parse_signed(keyspace, argv[2])
    list_ = _lookup_any(keyspace, argv[1])
    if list_ is None:
        return 0
    removed = list_.remove(argv[3], count >= 0, abs(count))
    if removed:
        keyspace.shrunk(argv[1], list_, LIST, b"lrem")
    return removed


@command(arity=4, flags=WRITE, group="list", keys=(1, 1, 1), access="RW delete", size=LITTLE)
def ltrim(keyspace: Keyspace, argv: Argv) -> str:
    first, last = parse_int64(argv[2]), parse_int64(argv[3])
    key = argv[1]
    list_ = lookup_list(keyspace, key)
    if list_ is None:
        return OK
    start, end = bounds(len(list_), first, last)
    keyspace.notify(LIST, b"ltrim", key)
    if start == end:
        keyspace.delete(key)
        keyspace.notify(GENERIC, b"del", key)
    else:
        list_.drop(len(list_) - end, left=False)
        list_.drop(start, left=True)
        keyspace.modified(key)
    return OK


def _positions(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select the matches, judging by a sample."""
    size = sizes.of(keys[0])
    within = min(option(argv[2:], b"MAXLEN", 0) or INT64_MAX, size.count)
    count = min(option(argv[2:], b"COUNT", 1) or INT64_MAX, within)
    if count * POSITION_BYTES >= EXACT_BYTES:
        list_ = sizes.loaded(keys[0]).value
        if isinstance(list_, List):
            hits = [at for at in sampled(len(list_)) if list_.get(at) == argv[2]]
            count = min(count, extrapolated(len(hits), len(list_)))
    return Size(count, count * POSITION_BYTES)


@command(arity=-3, flags=READONLY, group="list", keys=(1, 1, 1), access="RO access",
         size=SizeRule(_positions, LOWER_COUNT, COUNTED, words_min=5))  # fmt: skip
def lpos(keyspace: Keyspace, argv: Argv) -> Reply:
    rank, count, within = 1, -1, 0
    for at in range(3, len(argv), 2):
        option = argv[at].upper()
        if option not in (b"RANK", b"COUNT", b"MAXLEN") or at + 1 == len(argv):
            raise BadSyntax
        if option == b"RANK":
            rank = _parse_signed(keyspace, argv[at + 1])
            if rank == 0:
                raise CommandError(
                    b"ERR RANK can't be zero: use 1 to start from the first match, 2 from the "
                    b"second ... or use negative to start from the end of the list"
                )
            continue
        number = parse_natural(argv[at + 1], b"ERR %b can't be negative" % option)
        if option == b"COUNT":
            count = number
        else:
            within = number
    list_ = lookup_list(keyspace, argv[1])
    if list_ is None:
        return None if count < 0 else []
    skip, limit = abs(rank) - 1, abs(count)
    if rank == INT64_MIN:  # Redis 7.0 took its negative absolute value, and never reached COUNT
        skip, limit = 0, int(count < 0)
    found = list_.find(argv[2], rank > 0, skip, limit, within or len(list_))
    if count >= 0:
        return found
    return found[0] if found else None


# Moves between lists, and pops from the first non-empty list


def _moved(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """RPOPLPUSH and BRPOPLPUSH have no direction among their arguments."""
    is_last = len(argv) < 5 or argv[3].upper() == b"RIGHT"
    found = next_popped(sizes, keys[0], 1, is_last)
    if keys[0] == keys[1]:  # the list rotates
        sizes.popped[keys[0], is_last] %= max(sizes.of(keys[0]).count, 1)
    return found


_MOVES: Final = SizeRule(_moved, LOWER_COUNT, COUNTED | ADDS_UP, words_min=NEVER)


@command(arity=5, flags=WRITE | DENYOOM, group="list",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("RW insert", (2, 2, 1))),
         size=_MOVES)  # fmt: skip
def lmove(keyspace: Keyspace, argv: Argv) -> bytes | None:
    from_left, to_left = is_left(argv[3]), is_left(argv[4])
    return move(keyspace, argv[1], argv[2], from_left, to_left)


@command(arity=3, flags=WRITE | DENYOOM, group="list",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("RW insert", (2, 2, 1))),
         size=_MOVES)  # fmt: skip
def rpoplpush(keyspace: Keyspace, argv: Argv) -> bytes | None:
    return move(keyspace, argv[1], argv[2], False, True)


@command(arity=-4, flags=WRITE, group="list",
         specs=(KeySpec("RW access delete", (1, 0, 1), counted=True),),
         size=pops_many(1, b"LEFT", b"RIGHT"))  # fmt: skip
def lmpop(keyspace: Keyspace, argv: Argv) -> Reply:
    wanted = MultiPopOptions(argv, 1, b"LEFT", b"RIGHT")
    reply = first_served(wanted.keys, lambda key: _pop_many(keyspace, wanted, key, False))
    return NULL_ARRAY if reply is NOT_SERVED else reply


def _pop_many(
    keyspace: Keyspace,
    wanted: MultiPopOptions,
    key: bytes,
    is_delivery: bool,
    has_blocked: bool = False,
) -> Reply:
    """Pop for LMPOP or BLMPOP: return [key, items], or NOT_SERVED if the key does not exist.

    Raises:
        WrongType: the key holds another type.
    """
    list_ = lookup_list(keyspace, key)
    if list_ is None:
        return NOT_SERVED
    count, left = min(wanted.count, list_.count), wanted.from_first
    items: list[bytes] = []
    read_part: Callable[[], list[bytes]] | None = None
    popped: Reply
    if pops_in_parts(keyspace, list_, count, has_blocked):
        read_part = _end_of(list_, count, left).take if is_delivery else None
        popped = _pop_in_parts(list_, count, left)
    else:
        popped = items = list_.pop_some(count, left)
    if is_delivery:
        delivery = Delivery(keyspace.db_index, key, left, items, keyspace.now_ms)
        keyspace.deliveries.note_pop(delivery, wanted.keys, _deadline(keyspace, key), read_part)
    _after_pop(keyspace, key, list_, left)
    return [key, popped]


def is_left(raw: bytes) -> bool:
    """Parse LEFT or RIGHT; return True for LEFT.

    Raises:
        BadSyntax: the argument is neither.
    """
    word = raw if raw in (b"LEFT", b"RIGHT") else raw.upper()
    if word not in (b"LEFT", b"RIGHT"):
        raise BadSyntax
    return word == b"LEFT"


def move(
    keyspace: Keyspace, source_key: bytes, key: bytes, from_left: bool, to_left: bool
) -> bytes | None:
    """Move an item between two lists, or within one; return it, or None without a source list.

    Raises:
        WrongType: one of the keys holds another type.
    """
    source = _lookup_any(keyspace, source_key)
    if source is None:
        return None
    # A second lookup of the same key could unpack it, and leave `source` detached.
    destination = source if key == source_key else _lookup_any(keyspace, key)
    item = source.pop(from_left)  # nothing below may fail
    _push(keyspace, key, destination, [item], to_left)
    _after_pop(keyspace, source_key, source, from_left)
    return item


# Blocking commands


@command(arity=-3, flags=WRITE | BLOCKING, group="list", keys=(1, -2, 1),
         access="RW access delete", size=pops_one(is_last=False))  # fmt: skip
def blpop(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop_or_block(keyspace, argv)


@command(arity=-3, flags=WRITE | BLOCKING, group="list", keys=(1, -2, 1),
         access="RW access delete", size=pops_one(is_last=True))  # fmt: skip
def brpop(keyspace: Keyspace, argv: Argv) -> Reply:
    return _pop_or_block(keyspace, argv)


@command(arity=-5, flags=WRITE | BLOCKING, group="list",
         specs=(KeySpec("RW access delete", (2, 0, 1), counted=True),),
         size=pops_many(2, b"LEFT", b"RIGHT"))  # fmt: skip
def blmpop(keyspace: Keyspace, argv: Argv) -> Reply:
    wanted = MultiPopOptions(argv, 2, b"LEFT", b"RIGHT")
    timeout_ms = parse_timeout(keyspace, argv[1])
    may_block = keyspace.context.may_block
    return serve_or_block(
        keyspace,
        argv,
        wanted.keys,
        timeout_ms,
        lambda key: _pop_many(keyspace, wanted, key, may_block),
    )


@command(arity=6, flags=WRITE | DENYOOM | BLOCKING, group="list",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("RW insert", (2, 2, 1))),
         size=_MOVES)  # fmt: skip
def blmove(keyspace: Keyspace, argv: Argv) -> Reply:
    from_left, to_left = is_left(argv[3]), is_left(argv[4])
    timeout_ms = parse_timeout(keyspace, argv[5])
    item = move(keyspace, argv[1], argv[2], from_left, to_left)
    return block(keyspace, argv, argv[1:2], timeout_ms, None) if item is None else item


@command(arity=4, flags=WRITE | DENYOOM | BLOCKING, group="list",
         specs=(KeySpec("RW access delete", (1, 1, 1)), KeySpec("RW insert", (2, 2, 1))),
         size=_MOVES)  # fmt: skip
def brpoplpush(keyspace: Keyspace, argv: Argv) -> Reply:
    timeout_ms = parse_timeout(keyspace, argv[3])
    item = move(keyspace, argv[1], argv[2], False, True)
    return block(keyspace, argv, argv[1:2], timeout_ms, None) if item is None else item


@serves("BLPOP", "BRPOP", type_name="list")
def _serve_pop(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    return _pop_one(keyspace, argv, key, True)


def _pop_one(keyspace: Keyspace, argv: Argv, key: bytes, is_delivery: bool) -> Reply:
    list_ = _lookup_any(keyspace, key)
    if list_ is None:
        return NOT_SERVED
    left = argv[0].upper() == b"BLPOP"
    item = list_.pop(left)
    if is_delivery:
        delivery = Delivery(keyspace.db_index, key, left, [item], keyspace.now_ms)
        keyspace.deliveries.note_pop(delivery, argv[1:-1], _deadline(keyspace, key))
    _after_pop(keyspace, key, list_, left)
    return [key, item]


def _deadline(keyspace: Keyspace, key: bytes) -> int:
    """Return the deadline that a delivery keeps for its list, which the pop may remove."""
    deadline_ms = keyspace.deadline(key)
    if deadline_ms is None or keyspace.context.semantics < LIST_DEADLINE_SEMANTICS:
        return NO_DEADLINE
    return deadline_ms


@serves("BLMPOP", type_name="list")
def _serve_multi_pop(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    return _pop_many(keyspace, MultiPopOptions(argv, 2, b"LEFT", b"RIGHT"), key, True, True)


@serves("BLMOVE", type_name="list")
def _serve_move(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    return move(keyspace, key, argv[2], is_left(argv[3]), is_left(argv[4]))


@serves("BRPOPLPUSH", type_name="list")
def _serve_rotation(keyspace: Keyspace, argv: Argv, key: bytes) -> Reply:
    return move(keyspace, key, argv[2], False, True)


def _pop_or_block(keyspace: Keyspace, argv: Argv) -> Reply:
    timeout_ms, may_block = parse_timeout(keyspace, argv[-1]), keyspace.context.may_block
    return serve_or_block(
        keyspace, argv, argv[1:-1], timeout_ms, lambda key: _pop_one(keyspace, argv, key, may_block)
    )
