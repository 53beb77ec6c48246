"""SORT and SORT_RO: sort the elements of a list, set or sorted set.

ALPHA compares bytes, as Redis does in the C locale.
"""

from typing import Any, Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.data.commands.arguments import INT64_MAX, INT64_MIN, parse_range
from respkv.data.commands.common.scan_options import tagged_slot
from respkv.data.commands.common.semantics import answers_as_redis_7
from respkv.data.commands.generic.keys import in_cluster
from respkv.data.commands.generic.sort_incremental import incremental_sort, sort_without_yielding
from respkv.data.commands.generic.sort_keys import (
    Options,
    Pattern,
    as_c_string,
    elements_of,
    needed_range,
)
from respkv.data.commands.generic.sort_store import store_position
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.long_reads import is_long_read, replays_older
from respkv.data.commands.sizes.rules import CREATES, MEASURED, MULTIPLIES, Keys, SizeRule, Work
from respkv.data.commands.sizes.selections import option, sampled
from respkv.data.commands.sizes.values import ELEMENT_BYTES, Size, Sizes
from respkv.data.commands.table import (
    DENYOOM,
    MAY_STORE,
    READONLY,
    WRITE,
    Argv,
    command,
)
from respkv.data.keyspace.event_classes import GENERIC, LIST
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.list import List, MemoryList
from respkv.data.keyspace.types.set import Set
from respkv.data.keyspace.types.values import Container
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

SORTED_BYTES: Final = 40  # for an element, besides the element itself
PATTERN_SAMPLES: Final = 16


def _sorted(sizes: Sizes, keys: Keys, argv: Argv) -> Work:
    """It holds all elements, and what its patterns find for them."""
    size = sizes.collection(keys[0])
    result = size.part(option(argv, b"LIMIT", INT64_MAX, 2))
    held, found_bytes = size.total_bytes + SORTED_BYTES * size.count, 0
    for at in range(2, len(argv) - 1):
        word = argv[at].upper()
        if word == b"BY":
            held += size.count * _mean_found_bytes(sizes, keys[0], Pattern(argv[at + 1]))
        elif word == b"GET":
            found_bytes += result.count * _mean_found_bytes(sizes, keys[0], Pattern(argv[at + 1]))
    result, held = Size(result.count, result.total_bytes + found_bytes), held + found_bytes
    work = Work(2 * held, min(held // 4, result.total_bytes))
    if len(keys) > 1:
        work.storing(keys[-1], result)
        work.cost_bytes = held
    return work


def _mean_found_bytes(sizes: Sizes, key: bytes, pattern: Pattern) -> int:
    """Only a memory limit is worth reading the records of a sample."""
    is_sampled = sizes.keyspace.node.memory_budget is not None and not pattern.is_fixed
    value = sizes.loaded(key).value if is_sampled else None
    if not isinstance(value, Container):
        return 32
    source, total = value.unpacked(), 0
    for at in sampled(len(source), PATTERN_SAMPLES):
        if isinstance(source, List):
            found = sizes.of(pattern.key_of(source.get(at)))
        elif isinstance(source, IndexedContainer):
            found = sizes.of(pattern.key_of(source.rows(at, at + 1)[0][0]))
        else:
            return 0
        total += (found if pattern.field is None else found.part(1)).total_bytes
    return total // max(min(len(source), PATTERN_SAMPLES), 1) + ELEMENT_BYTES


def _sorted_elements(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return sizes.collection(keys[0]).count


_SORTS: Final = SizeRule(flags=MULTIPLIES | MEASURED, work=_sorted)
_STORES: Final = SizeRule(flags=CREATES | MULTIPLIES, work=_sorted, elements=_sorted_elements)


@command(arity=-2, flags=WRITE | DENYOOM | MAY_STORE, group="generic",
         specs=(KeySpec("RO access", (1, 1, 1)), KeySpec("RO access", (0, 0, 0), unknown=True),
                KeySpec("OW update", (0, 0, 0), unknown=True, finder=store_position)),
         categories=("-keyspace", "set", "sortedset", "list", "dangerous"),
         size=SizeRule(flags=CREATES, variant=lambda argv: _STORES if store_position(argv) else _SORTS))  # fmt: skip
def sort(keyspace: Keyspace, argv: Argv) -> Reply:
    options = _parse_options(keyspace, argv, may_store=True)
    result = _sort(keyspace, argv[1], options)
    if options.store is None:
        return result
    items = [b"" if item is None else item for item in result]
    if items:
        keyspace.set(options.store, MemoryList(items))
        keyspace.notify(LIST, b"sortstore", options.store)
    elif keyspace.delete(options.store):
        keyspace.notify(GENERIC, b"del", options.store)
    return len(items)


@command(arity=-2, flags=READONLY, group="generic",
         specs=(KeySpec("RO access", (1, 1, 1)), KeySpec("RO access", (0, 0, 0), unknown=True)),
         categories=("-keyspace", "set", "sortedset", "list", "dangerous"), size=_SORTS)  # fmt: skip
def sort_ro(keyspace: Keyspace, argv: Argv) -> Reply:
    return _sort(keyspace, argv[1], _parse_options(keyspace, argv, may_store=False))


def _parse_options(keyspace: Keyspace, argv: Argv, may_store: bool) -> Options:
    options = Options()
    options.as_redis_7 = answers_as_redis_7(keyspace)
    position = 2
    while position < len(argv):
        option = argv[position].upper()
        left = len(argv) - position - 1
        position += 1
        if option in (b"ASC", b"DESC"):
            options.descending = option == b"DESC"
        elif option == b"ALPHA":
            options.alpha = True
        elif option == b"LIMIT" and left >= 2:
            options.offset = parse_range(argv[position], INT64_MIN, INT64_MAX)
            options.count = parse_range(argv[position + 1], INT64_MIN, INT64_MAX)
            position += 2
        elif option == b"STORE" and left >= 1 and may_store:
            options.store = argv[position]
            position += 1
        elif option == b"BY" and left >= 1:
            options.by = argv[position]
            if b"*" not in as_c_string(options.by):
                options.sorts = False
            elif in_cluster(keyspace):
                _check_slot(keyspace, argv[1], option, options.by)
            position += 1
        elif option == b"GET" and left >= 1:
            if in_cluster(keyspace):
                _check_slot(keyspace, argv[1], option, argv[position])
            options.gets.append(argv[position])
            position += 1
        else:
            raise BadSyntax
    return options


def _check_slot(keyspace: Keyspace, key: bytes, option: bytes, pattern: bytes) -> None:
    """Raise a CommandError unless every key that a pattern forms is in the slot of `key`."""
    denied = b"ERR %b option of SORT denied in Cluster mode" % option
    if answers_as_redis_7(keyspace):
        raise CommandError(denied + b".")
    is_plain = len(pattern.translate(None, b"*?[\\")) == len(pattern)
    slot = slot_of(pattern) if is_plain else tagged_slot(pattern)
    if pattern != b"#" and slot != slot_of(key):
        raise CommandError(denied + b" when keys formed by the pattern may be in different slots.")


def _sort(keyspace: Keyspace, key: bytes, options: Options) -> Reply:
    value = keyspace.lookup_unpacked(key)
    must_be_deterministic = options.store is not None or keyspace.context.in_script
    if isinstance(value, Set) and not options.sorts and must_be_deterministic:
        options.sorts = options.alpha = True  # the result must not depend on the set's order
        options.by = None
    start, end = needed_range(value, options)
    if (
        isinstance(value, Container)
        and len(value) >= LONG_ITEMS
        and options.store is None
        and (
            end - start >= LONG_ITEMS or is_long_read(value, end - start) or replays_older(keyspace)
        )
    ):
        held: list[list[Any]] = []
        looks_up = bool(options.gets) or (options.sorts and options.by is not None)
        return SteppedReply(incremental_sort(keyspace, key, value, options, held), held, looks_up)
    return sort_without_yielding(keyspace, elements_of(keyspace, value, options), options)
