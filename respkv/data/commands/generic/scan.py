"""Keyspace iteration: KEYS, SCAN and RANDOMKEY."""

import marshal
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.steps import Steps
from respkv.data.commands.arguments import INT64_MAX
from respkv.data.commands.common.glob import matcher, selected
from respkv.data.commands.common.scan_by_hashes import keys_by_hashes
from respkv.data.commands.common.scan_options import ScanOptions, scan_options
from respkv.data.commands.sizes.rules import MEASURED, MULTIPLIES, UNPREDICTABLE, Keys, SizeRule
from respkv.data.commands.sizes.selections import extrapolated, option, sampled
from respkv.data.commands.sizes.values import STRING_BYTES, Size, Sizes
from respkv.data.commands.table import READONLY, Argv, command
from respkv.data.keyspace.iteration import (
    all_keys,
    is_plain_read,
    random_key,
    reads_slowly,
    sample_key,
    scan_keys,
    scan_range,
    walk_keys,
    warm_page,
)
from respkv.data.keyspace.key_walk import KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.scan_generations import GENERATIONS
from respkv.data.keyspace.types.values import Unloaded, Value, has_type
from respkv.data.wire.reply import ArrayInParts, Reply, SteppedReply
from respkv.data.wire.streamed_reply import LONG_ITEMS

Select = Callable[[list[bytes]], list[bytes]]
_PER_SPLIT: Final = 97  # generations; so a split differs from a few other changes


class KeyList:
    """The keys of a reply. Until they are sent they are packed, in about the reply's size."""

    def __init__(self) -> None:
        self.count = 0
        self.parts: list[bytes] = []  # the last is sent first

    def collecting(self, walk: KeyWalk, select: Select, is_ascending: bool) -> Steps[KeyList]:
        """Add the keys of a walk that match."""
        while walk.has_more():
            if found := select((yield from walk.step())):
                self.count += len(found)
                self.parts.append(marshal.dumps(found[::-1] if is_ascending else found, 2))
        if not is_ascending:
            self.parts.reverse()
        return self

    def replying(self, may_stay_packed: bool) -> Steps[Reply]:
        """Return the array of the keys."""
        array = ArrayInParts(self.count, lambda: marshal.loads(self.parts.pop()))
        return array if may_stay_packed and self.count >= LONG_ITEMS else (yield from array.steps)


def needs_steps(keyspace: Keyspace, start: int, end: int) -> bool:
    """Return whether listing these positions at once would pause the server."""
    return end - start >= LONG_ITEMS or reads_slowly(keyspace, start, end)


def _key_count(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return sizes.keyspace.databases[sizes.db].size()


def _page_length(sizes: Sizes, keys: Keys, argv: Argv) -> int:
    return min(option(argv, b"COUNT", 1), _key_count(sizes, keys, argv))


def _matching(sizes: Sizes, keys: Keys, argv: Argv) -> Size:
    """Select as KEYS does, judging by a sample."""
    database, matches = sizes.keyspace.databases[sizes.db], matcher(argv[1])
    names = [database.key_at(at) or b"" for at in sampled(database.size())]
    lengths = [len(name) for name in names if matches is None or matches(name)]
    hits = Size(len(lengths), sum(lengths) + STRING_BYTES * len(lengths))
    return hits.repeated(extrapolated(hits.count, database.size()))


# A transaction with writes cannot run these reads in steps.
_MATCHING: Final = SizeRule(
    _matching, b"List the keys with SCAN", MULTIPLIES | MEASURED, elements=_key_count
)
PAGE_OF_KEYS: Final = SizeRule(flags=MEASURED, elements=_page_length)


@command(arity=2, flags=READONLY, group="generic", categories=("dangerous",),
         tips=("request_policy:all_shards", "nondeterministic_output_order"), size=_MATCHING)  # fmt: skip
def keys(keyspace: Keyspace, argv: Argv) -> Reply:
    if needs_steps(keyspace, 0, keyspace.size()):
        is_plain = is_plain_read(keyspace)
        steps = _array(matching_keys(keyspace, argv[1]), is_plain)
        return SteppedReply(steps, [], looks_up=not is_plain)
    return _selector(argv[1])(all_keys(keyspace))


def _selector(pattern: bytes) -> Select:
    return partial(selected, pattern, None if pattern == b"*" else matcher(pattern))


def matching_keys(keyspace: Keyspace, pattern: bytes) -> Steps[KeyList]:
    """Return steps that list the keys which exist at the time of this call."""
    select = _selector(pattern)  # it may raise, so it precedes the walk
    return KeyList().collecting(walk_keys(keyspace, 0, keyspace.size()), select, True)


def _array(collecting: Steps[KeyList], may_stay_packed: bool) -> Steps[Reply]:
    found = yield from collecting
    return (yield from found.replying(may_stay_packed))


@command(arity=-2, flags=READONLY, group="generic",
         tips=("nondeterministic_output", "request_policy:special", "response_policy:special"),
         size=PAGE_OF_KEYS)  # fmt: skip
def scan(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return a page of keys. A key that exists throughout the scan is returned at least once."""
    options = scan_options(keyspace, argv, 1)
    options.parse(argv, 2, accepts_type=True)
    context = keyspace.context
    # The cursors of a cluster's clients have their own form: see `scan_cursor.py`.
    if (context.in_script or not keyspace.node.in_cluster) and not context.in_legacy_script:
        options.resume(keyspace, _generation(keyspace), keyspace.size())
    if options.goes_by_hashes:
        return keys_by_hashes(keyspace, options)
    position, count = (0, INT64_MAX) if options.shares else (options.cursor, options.count)
    start, end = scan_range(keyspace, position, count)
    cursor = b"%d" % options.next_cursor(start)
    if (page := scan_warm(keyspace, start, end, cursor, options)) is not None:
        return page
    if needs_steps(keyspace, start, end):
        return scan_incrementally(keyspace, start, end, cursor, options)
    keys = options.select(scan_keys(keyspace, position, count)[1])
    if options.type_name is not None:
        keys = [key for key in keys if _is_of_type(keyspace, key, options.type_name)]
    return [cursor, keys]


def _generation(keyspace: Keyspace) -> int:
    """Return the generation of the keys' positions, which each split of the partition changes."""
    split = keyspace.split
    splits = ((split.partitions - 1) // split.initial).bit_length() if split.initial else 0
    return (keyspace.scans.of_database(keyspace.db_index) + splits * _PER_SPLIT) % GENERATIONS


def scan_warm(
    keyspace: Keyspace, start: int, end: int, cursor: bytes, options: ScanOptions
) -> list[Reply] | None:
    """Like `scan_incrementally`, but at once; None unless the page is short and in memory."""
    keys = warm_page(keyspace, start, end, options.type_name)
    return None if keys is None else [cursor, options.select(keys)]


def scan_incrementally(
    keyspace: Keyspace, start: int, end: int, cursor: bytes, options: ScanOptions
) -> SteppedReply:
    """Return the page with these positions, whose next cursor is `cursor`."""
    inspect = None if options.type_name is None else partial(_is_wanted, options)
    walk = walk_keys(keyspace, start, end, inspect)
    walk.follow_origins()
    is_plain = is_plain_read(keyspace)
    array = _array(KeyList().collecting(walk, options.select, False), is_plain)
    looks_up = not is_plain or options.type_name is not None
    return SteppedReply(_page(cursor, array), [], looks_up)


def _is_wanted(options: ScanOptions, key: bytes, value: Value, has_deadline: bool) -> bool:
    is_lost = isinstance(value, Unloaded) and value.loss is not None
    if is_lost and not options.select([key]):  # otherwise `has_type` raises
        return False
    return has_type(value, options.type_name or "")


def _page(cursor: bytes, array: Steps[Reply]) -> Steps[Reply]:
    return [cursor, (yield from array)]


@command(arity=1, flags=READONLY, group="generic",
         tips=("request_policy:all_shards", "response_policy:special", "nondeterministic_output"),
         size=UNPREDICTABLE)  # fmt: skip
def randomkey(keyspace: Keyspace, argv: Argv) -> Reply:
    if keyspace.size() < LONG_ITEMS or not is_plain_read(keyspace):
        return random_key(keyspace)
    key = sample_key(keyspace)
    if key is None:  # nearly all have expired
        return SteppedReply(_any_key(walk_keys(keyspace, 0, keyspace.size())), [])
    return key


def _any_key(walk: KeyWalk) -> Steps[bytes | None]:
    while walk.has_more():
        if found := (yield from walk.step()):
            return found[0]
    return None


def _is_of_type(keyspace: Keyspace, key: bytes, lower_name: str) -> bool:
    value = keyspace.listed(key)
    return not lower_name if value is None else has_type(value, lower_name)
