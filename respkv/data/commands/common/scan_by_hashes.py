"""The pages of a scan that has started over too often, and goes by the hashes of the names.

See "A scan that keeps starting over goes by hashes" in keyspace/DESIGN.md.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import Any, Final

from respkv.base.steps import Prefetch, Steps, finish
from respkv.data.commands.common.scan_options import ScanOptions
from respkv.data.commands.long_reads import having
from respkv.data.keyspace.hash_order import BITS_MIN, HASH_BITS, HashOrder
from respkv.data.keyspace.iteration import check_log_time, is_plain_read, walk_keys
from respkv.data.keyspace.key_walk import STEP_KEYS, KeyWalk
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.hash import Hash
from respkv.data.keyspace.types.packed import Packed
from respkv.data.keyspace.types.values import type_name
from respkv.data.keyspace.types.zset import ZSet
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.reply import Reply, SteppedReply, format_17_digits
from respkv.data.wire.streamed_reply import LONG_ITEMS

COPIES_BYTES_MIN: Final = 4 << 20  # the budget of a node's copies is an eighth of the cache's limit
COPIES_BYTES_MAX: Final = 64 << 20

Add = Callable[[list[bytes]], None]


class _Place:
    """Where a scan is: it has yet to return the hashes below `end_hash`.

    A cursor has a leading 1, that hash's first `bits` bits, and a *stamp* of two bits less: the end
    of the log index at which the scan took to hashes. Any other number is the beginning.
    """

    def __init__(self, number: int, log_index: int) -> None:
        bits = (number.bit_length() + 1) // 2
        self.is_first = bits < BITS_MIN or number.bit_length() % 2 == 0
        self.end_hash = 1 << HASH_BITS
        self.since_index = log_index  # the latest index that has the stamp
        if not self.is_first:
            bucket, stamp = divmod(number, _stamps(bits))
            self.end_hash = bucket - (1 << bits) << HASH_BITS - bits
            self.since_index -= (log_index - stamp) % _stamps(bits)

    def following(self, bits: int, bucket: int) -> int:
        """Return the number of the place below a bucket."""
        return ((1 << bits) + bucket) * _stamps(bits) + self.since_index % _stamps(bits)


def _stamps(bits: int) -> int:
    return 1 << bits - 2


class _Page(ABC):
    """Takes the next names from the scan's copy, and returns those that exist by now."""

    def __init__(self, keyspace: Keyspace, key: bytes | None, options: ScanOptions) -> None:
        self._keyspace = keyspace
        self._db = keyspace.db_index
        self._options = options
        self._place = _Place(options.cursor, keyspace.context.index)
        self._orders = keyspace.node.hash_orders
        self._may_wait = is_plain_read(keyspace)
        # Each keyspace has its own `scans`, so no copy survives the undoing of what it has seen.
        self._scan = keyspace.scans, self._db, key, self._place.since_index % _stamps(BITS_MIN)

    @abstractmethod
    def _reading(self, add: Add) -> Steps[None]:
        """Return steps that pass on all names which exist at the time of this call."""

    @abstractmethod
    def _probe(self, names: list[bytes], probe: Probe) -> None:
        """Probe the records that `_items` would read."""

    @abstractmethod
    def _items(self, names: list[bytes]) -> list[bytes] | None:
        """Return what the reply has for these names; None if the value has gone since the call.

        Replicas may differ in the names, so this must not change the state, not even by an expiry.
        """

    def reply(self, size: int) -> Reply:
        """Return the page; `size` is the present number of names."""
        order = self._usable_order()
        if order is None:
            order = HashOrder(size, self._place.end_hash, self._keyspace.context.index)
            steps = self._copying(order)
        else:
            steps = self._paging(order)
        if self._may_wait:
            return SteppedReply(steps, [], looks_up=True)
        page = finish(steps)
        if not self._keyspace.context.applying:
            return page
        # The page depends on this node's copy, so RESPKV.ONCE must treat it as too long to store.
        return having(LONG_ITEMS, SteppedReply(_returning(page), []))

    def _usable_order(self) -> HashOrder | None:
        """Return a copy that has the next names, and is no older than the scan."""
        order, place = self._orders.get(self._scan), self._place
        if order is None or place.is_first:
            return None
        is_recent = (
            order.log_index >= place.since_index or order.last_cursor == self._options.cursor
        )
        has_next = order.start < order.end_bucket(place.end_hash) <= order.end
        return order if is_recent and has_next else None

    def _copying(self, order: HashOrder) -> Steps[Reply]:
        backing = self._keyspace.backing
        bytes_max = min(max(backing.budget.limit_bytes >> 3, COPIES_BYTES_MIN), COPIES_BYTES_MAX)
        reading = self._reading(lambda names: order.add(names, bytes_max))
        if backing.store is not None:
            self._orders.count_bytes = backing.store.volume.count_reader

        def steps() -> Steps[Reply]:
            yield from reading
            self._orders.put(self._scan, order, bytes_max)
            return (yield from self._paging(order))

        return steps()

    def _paging(self, order: HashOrder) -> Steps[Reply]:
        options, items = self._options, []
        bucket, left = order.end_bucket(self._place.end_hash), options.count
        while left > 0 and bucket > order.start:
            bucket, names = order.take(bucket, min(left, STEP_KEYS))
            left -= len(names)
            names, probe = options.select(names), Probe()
            if self._may_wait:
                self._probe(names, probe)
            if probe.cold:
                yield Prefetch(probe)
            found = self._items(names)
            if found is None:  # a split may have moved it, which the next call will learn
                return [b"%d" % options.cursor_by_hashes(options.cursor), []]
            items += found
            if left > 0:
                yield 0
        if not bucket:
            self._orders.drop(self._scan)
            return [b"0", items]
        order.last_cursor = self._place.following(order.bits, bucket)
        return [b"%d" % options.cursor_by_hashes(order.last_cursor), items]


def _returning(page: Reply) -> Steps[Reply]:
    yield 0
    return page


class _KeyPage(_Page):
    def _reading(self, add: Add) -> Steps[None]:
        return _walking(walk_keys(self._keyspace, 0, self._keyspace.size()), add)

    def _probe(self, names: list[bytes], probe: Probe) -> None:
        for key in names:
            self._keyspace.databases[self._db].probe_key(key, probe, False)

    def _items(self, names: list[bytes]) -> list[bytes]:
        database, now_ms = self._keyspace.databases[self._db], self._keyspace.now_ms
        checks_expiry, wanted = database.may_have_expired(now_ms), self._options.type_name
        return [
            key
            for key in names
            if (value := database.glance(key)) is not None
            and not (checks_expiry and database.has_expired(key, now_ms))
            and (wanted is None or type_name(value).lower() == wanted)
        ]


def _walking(walk: KeyWalk, add: Add) -> Steps[None]:
    while walk.has_more():
        add((yield from walk.step()))


class _ElementPage(_Page):
    def __init__(
        self, keyspace: Keyspace, key: bytes, value: IndexedContainer, options: ScanOptions
    ) -> None:
        super().__init__(keyspace, key, options)
        self._key = key
        self._first = value

    def _reading(self, add: Add) -> Steps[None]:
        return _reading_rows(self._first.view() if self._may_wait else self._first, add)

    def _value(self) -> Any:
        """Return the value by now; None if the key has none of its type."""
        if not self._may_wait:
            return self._first
        value = self._keyspace.databases[self._db].get(self._key)
        if value is None or type_name(value) != self._first.type_name:
            return None
        return value.unpacked() if isinstance(value, Packed) else value

    def _probe(self, names: list[bytes], probe: Probe) -> None:
        paged = self._keyspace.databases[self._db].probe_key(self._key, probe, True)
        if paged is not None and paged.type_name == self._first.type_name:
            for name in names:
                paged.subtables()[0].probe_field(name, probe)

    def _items(self, names: list[bytes]) -> list[bytes] | None:
        value, items = self._value(), []
        if not isinstance(value, (Hash, ZSet)):
            return None if value is None else value.keeping(names, True)
        for name in names:
            text = _text_of(value, name, self._keyspace.now_ms)
            if text is not None:
                items += [name] if self._options.omits_values else [name, text]
        return items


def _reading_rows(value: Any, add: Add) -> Steps[None]:
    for start, end in value.ranges():
        probe = Probe()
        if value.is_paged():
            value.subtables()[0].probe_rows(start, end, probe)
        yield Prefetch(probe) if probe.cold else 0
        add(value.rows(start, end)[0])


def _text_of(value: Hash | ZSet, name: bytes, now_ms: int) -> bytes | None:
    if isinstance(value, Hash):
        return value.get(name, now_ms)
    score = value.score(name)
    return None if score is None else format_17_digits(score)


def keys_by_hashes(keyspace: Keyspace, options: ScanOptions) -> Reply:
    """Return the next page of SCAN; raises like `walk_keys`."""
    check_log_time(keyspace)
    return _KeyPage(keyspace, None, options).reply(keyspace.size())


def elements_by_hashes(
    keyspace: Keyspace, key: bytes, value: IndexedContainer, options: ScanOptions
) -> Reply:
    """Return the next page of SSCAN, HSCAN or ZSCAN."""
    return _ElementPage(keyspace, key, value, options).reply(len(value))
