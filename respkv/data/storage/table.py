"""Keys at dense positions, each with one record, and a hash index from key to position.

The body of a record is a kind u8, the key's size (u8; or 255, then u32), the key and the payload.
"""

import _imp
import ctypes
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from librt.strings import read_u32_le

from respkv.base.buffers import concatenate
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.damage import (
    DERIVED,
    RecordDamaged,
    RecordLost,
    RecordUnreadable,
    Unreadable,
)
from respkv.data.storage.records import (
    BLOCK_BYTES,
    LONG_BYTES,
    RANGE_BYTES_MAX,
    SIZE_MASK,
    SLOT_SHIFT,
    SMALL_BYTES_MAX,
    Fetched,
    RecordFile,
    Records,
    offset_at,
    size_at,
)
from respkv.data.storage.word_array import (
    TOUCHED_AT_ONCE,
    WORD_BITS,
    WORD_MASK,
    Delta,
    WordArray,
)

if TYPE_CHECKING:
    from mypy_extensions import i64

# The words of a row. A position without a record has the address 0.
HASH: Final = 0
LOW: Final = 1  # of the address
HIGH: Final = 2
NEXT: Final = 3  # in the hash chain: a position plus one. Chains are rebuilt, and not saved.
ROW_WORDS: Final = 4
FLAGGED: Final = 1 << 31  # in the word of the hash
HASH_MASK: Final = FLAGGED - 1

SPAN_BYTES_MAX: Final = 32 << 10  # of one read for the keys of neighbouring records
LARGE_RECORD_BYTES: Final = 20 << 10  # more than a page of short items
PART_BYTES_MAX: Final = 8 << 20  # of the large records that a loop holds at a time
PART_RECORDS_MIN: Final = 8
LONG_KEY: Final = 255
HEAD_PAYLOAD_BYTES: Final = 32  # the least of the payload that a head has
FETCHED_BYTES_MAX: Final = 4 << 20
FETCHED_OVERHEAD_BYTES: Final = 192
_BYTE: Final = tuple([bytes([number]) for number in range(256)])

# SipHash with a secret key, so that clients cannot choose keys that collide. `hash` is the same
# function, but its key differs in each process.
_siphash: Final[Callable[[int, bytes], bytes]] = _imp.source_hash
_SEED_MASK: Final[int] = (1 << min(62, 8 * ctypes.sizeof(ctypes.c_long) - 1)) - 1


def hash_probe(seed: int) -> str:
    """Return a text that differs if another interpreter hashes keys differently."""
    return _siphash(seed & _SEED_MASK, b"respkv").hex()


def key_in(body: bytes) -> bytes:
    """Return the key in the body of a record."""
    return body[2 if body[1] < LONG_KEY else 6 : _key_end(body)]


def payload_in(body: bytes) -> bytes:
    """Return the payload in the body of a record; the kind is the body's first byte."""
    return body[_key_end(body) :]


def _body_of(key: bytes, kind: int, payload: bytes) -> bytes:
    size = len(key)
    sized = _BYTE[size] if size < LONG_KEY else _BYTE[LONG_KEY] + size.to_bytes(4, "little")
    return concatenate([_BYTE[kind], sized, key, payload])


def _key_end(body: bytes) -> int:
    return 2 + body[1] if body[1] < LONG_KEY else 6 + int.from_bytes(body[2:6], "little")


def _suffices(fetched: Fetched, is_whole: bool) -> bool:
    if fetched.is_whole():
        return fetched.size > 0
    return not is_whole and _key_end(fetched.data) + HEAD_PAYLOAD_BYTES <= len(fetched.data)


class Table:
    """When a key is removed, the last key takes its position.

    A new position has no record, and `find` does not know its key, until the first `write`. Keys
    that the owner caches for all their life thus cost nothing here. The index uses linear hashing:
    an insert splits one bucket, and reads no record.

    `columns` are the owner's arrays, which checkpoints save together with the table.
    """

    def __init__(self, records: Records, seed: int, columns: int) -> None:
        self.records = records
        self.count = 0
        self.live_bytes = 0
        self.largest_bytes: int = 0  # no record is larger
        self._large_bytes: i64 = 0  # of all records above `LARGE_RECORD_BYTES`
        self.rows = WordArray()
        self.columns = [WordArray() for _ in range(columns)]
        # The owner sets `may_swap` from the first `remove` that a `swap` may undo.
        self.may_swap = False
        self.swaps = 0
        self.is_dropped = False  # compaction no longer keeps its records
        self.kept_files: dict[int, RecordFile] | None = None  # for readers of a dropped table
        self.is_vital = False  # the owner cannot go on without any of its records
        self.delta: Delta | None = None  # of `rows`, in the checkpoint that is being written
        self.saved_bytes = 0  # `live_bytes` in that checkpoint
        # The records that raise `RecordLost`, by address: the damage, and the key if it is known.
        self.lost: dict[int, tuple[LogDamaged, bytes | None]] = {}
        self._last_key = b""
        self._last_head: Fetched | None = None  # a command often asks for it again
        self._seed: object = seed & _SEED_MASK  # compiled, an int is boxed for each call
        self._heads = WordArray()
        self._linked: i64 = 0
        self._buckets: i64 = 1
        self._mask: i64 = 1  # the least 2^n - 1 that is not below `_buckets`

    def append(self) -> int:
        """Add a position, and return it."""
        self.count += 1
        return self.count - 1

    def address(self, position: i64) -> i64:
        """Return the address of a position's record, 0 if it has none."""
        row = ROW_WORDS * position
        return self.rows.get(row + HIGH) << WORD_BITS | self.rows.get(row + LOW)

    def large_records(self, start: int, end: int, size_min: int) -> list[tuple[int, int]]:
        """Return the size and the position of each record of at least `size_min` bytes in a range.

        This reads only the index. The rows of the range must be in one of its blocks.
        """
        words = self.rows.get_range(
            ROW_WORDS * start + LOW, ROW_WORDS * min(end, self.count), ROW_WORDS
        )
        code_min = min(size_min, LONG_BYTES)  # below that, the code is the size
        return [
            (int(size_at(word)), start + at)
            for at, word in enumerate(words)
            if word & SIZE_MASK >= code_min and size_at(word) >= size_min
        ]

    def limit_part(self, count: int) -> int:
        """Lower the length of a loop's parts, if its large records would not fit into one."""
        if self._large_bytes <= PART_BYTES_MAX:
            return count
        return min(count, max(PART_BYTES_MAX // self.largest_bytes, PART_RECORDS_MIN))

    def _count_sizes(self, added: i64, removed: i64) -> None:
        if added > self.largest_bytes:
            self.largest_bytes = added
        if added > LARGE_RECORD_BYTES:
            self._large_bytes += added
        if removed > LARGE_RECORD_BYTES:
            self._large_bytes -= removed

    def shares_record(self, live: Table, position: int) -> bool:
        """Return whether a table has the same record at a position. Slots of files are reused."""
        address = self.address(position)
        if live.is_dropped or position >= live.count or live.address(position) != address:
            return False
        return live.file_at(address) is self.file_at(address)

    def read(self, position: int) -> bytes:
        """Return the body of a position's record.

        Raises:
            RecordDamaged: it cannot be read. The store stays in use after a `RecordLost` or a
                `RecordUnreadable`.
        """
        return self._read(position, True).data

    def read_adjacent(self, start: int, end: int) -> list[bytes]:
        """Like `read`, for `start`, and the next positions below `end` whose records are near it."""
        first = self.address(start)
        low, high, stop = offset_at(first), offset_at(first) + size_at(first), start + 1
        while stop < end and not self.lost and high - low < RANGE_BYTES_MAX:
            address = self.address(stop)
            offset, size = offset_at(address), size_at(address)
            if not address or address >> SLOT_SHIFT != first >> SLOT_SHIFT:
                break
            if offset > high + BLOCK_BYTES or offset + size < low - BLOCK_BYTES:
                break
            low, high, stop = min(low, offset), max(high, offset + size), stop + 1
        file, span = self.file_at(first), b""
        if stop > start + 1:
            with suppress(RecordDamaged):  # `read` finds the damaged one
                span = file.read_unverified(low, high - low)
        bodies: list[bytes] = []
        for position in range(start, stop):
            address = self.address(position)
            at = int(offset_at(address) - low)
            body = file.body_in(span[at : at + int(size_at(address))], address) if span else b""
            bodies.append(body or self.read(position))
        return bodies

    def warm_keys(self, positions: list[int], bytes_max: int) -> list[bytes] | None:
        """Return the keys at these positions, without waiting. Neighbouring records share a read.

        Returns None if a record is cold, lost or damaged, or after about `bytes_max` of records.
        The caller then probes and reads each of them, which also reports the damage.
        """
        addresses = [int(self.address(position)) for position in positions]
        if self.is_dropped or (self.lost and not self.lost.keys().isdisjoint(addresses)):
            return None
        keys: list[bytes] = []
        while len(keys) < len(addresses):
            size = self._add_warm_keys(addresses, keys) if bytes_max > 0 else 0
            if not size:
                return None
            bytes_max -= size
        return keys

    def _add_warm_keys(self, addresses: list[int], keys: list[bytes]) -> int:
        """Add the next keys that one read yields; return their records' bytes, or 0 on failure."""
        start = len(keys)
        first: i64 = addresses[start]
        file, total = self.records.files.get(first >> SLOT_SHIFT), size_at(first)
        if file is None:  # the store is closed
            return 0
        if total > SMALL_BYTES_MAX:
            head = file.fetch(first, False)
            if head is None or not _suffices(head, False):
                return 0
            keys.append(key_in(head.data))
            return max(len(head.data), SMALL_BYTES_MAX)
        low, high, stop = offset_at(first), offset_at(first) + total, start + 1
        while stop < len(addresses) and high - low < SPAN_BYTES_MAX:
            address: i64 = addresses[stop]
            offset, size = offset_at(address), size_at(address)
            if (
                address >> SLOT_SHIFT != first >> SLOT_SHIFT
                or size > SMALL_BYTES_MAX
                # A larger gap could contain a cold page, which no prefetch would bring in.
                or offset >= high + BLOCK_BYTES
                or offset + size <= low - BLOCK_BYTES
                or (offset < file.written) != (low < file.written)
            ):
                break
            low, high, stop = min(low, offset), max(high, offset + size), stop + 1
            total += size
        span = file.read_cached(low, high - low)
        if span is None:
            return 0
        for number in range(start, stop):
            address = addresses[number]
            at = int(offset_at(address) - low)
            body = file.body_in(span[at : at + int(size_at(address))], address)
            if not body:
                return 0
            keys.append(key_in(body))
        return total

    def read_head(self, position: int) -> Fetched:
        """Like `read`; of a large record, the result may have only the key and a few more bytes."""
        return self._read(position, False)

    def _read(self, position: int, is_whole: bool) -> Fetched:
        address = int(self.address(position))
        if self.lost and address in self.lost:
            raise self._loss_at(position)
        fetched = self._take(address, is_whole)
        if fetched is not None and fetched.position == position:
            return fetched
        file = self.file_at(address)
        try:
            fetched = None if is_whole else file.read_head(address)
            if fetched is None or not _suffices(fetched, False):
                body = file.read(address)
                fetched = Fetched(file, address, body, len(body))
        except RecordDamaged as error:
            raise self._failure(position, error) from None
        fetched.position = position
        return fetched

    def file_at(self, address: int) -> RecordFile:
        """Return the file that has one of this table's records."""
        files = self.records.files if self.kept_files is None else self.kept_files
        return files[address >> SLOT_SHIFT]

    def find(self, key: bytes, is_whole: bool = True) -> Fetched | None:
        """Return the record of a key, or its head; None if it has none. Raises like `read`."""
        if not self._linked or (self.is_dropped and self.kept_files is None):
            return None
        fetched = self._take(key, is_whole)
        if fetched is None:
            fetched = self._last_head
            if (
                fetched is None
                or key != self._last_key
                or not (self._is_current(fetched) and _suffices(fetched, is_whole))
            ):
                fetched = self._search(key, is_whole)
        if fetched is not None and not is_whole and len(fetched.data) <= SMALL_BYTES_MAX:
            self._last_key, self._last_head = key, fetched
        return fetched

    def _search(self, key: bytes, is_whole: bool) -> Fetched | None:
        hashed = self._hash(key)
        position = self._with_hash(hashed, self._heads.get(self._bucket(hashed)))
        lost = -1
        while position >= 0:
            try:
                fetched = self._read(position, is_whole)
                if key_in(fetched.data) == key:
                    return fetched
            except RecordLost as loss:
                if loss.key == key or (loss.key is None and lost < 0):
                    lost = position
            position = self._with_hash(hashed, self.rows.get(ROW_WORDS * position + NEXT))
        if lost < 0:
            return None
        address = self.address(lost)
        self.lost[address] = self.lost[address][0], key  # if only the hash has survived
        raise self._loss_at(lost)

    def likely_address(self, key: bytes) -> int:
        """Return the address of the first record that `find` would read, or 0."""
        position = self._first_position(key)
        return 0 if position < 0 else self.address(position)

    def candidates(self, key: bytes) -> list[int]:
        """Return the positions whose records `find` may read. Nearly always there is at most one."""
        hashed, found = self._hash(key), []
        position = self._with_hash(hashed, self._heads.get(self._bucket(hashed)))
        while position >= 0:
            found.append(int(position))
            position = self._with_hash(hashed, self.rows.get(ROW_WORDS * position + NEXT))
        return found

    def has_seed(self, seed: int) -> bool:
        """Return whether keys are hashed with this seed."""
        return self._seed == seed & _SEED_MASK

    def is_flagged(self, position: int) -> bool:
        """Return whether a position's record was written as `flagged`."""
        return self.rows.get(ROW_WORDS * position + HASH) & FLAGGED != 0

    def _first_position(self, key: bytes) -> int:
        if self.is_dropped and self.kept_files is None:
            return -1
        hashed = self._hash(key)
        return self._with_hash(hashed, self._heads.get(self._bucket(hashed)))

    def write(self, position: int, key: bytes, kind: int, payload: bytes, flagged: bool) -> None:
        """Give a position a new record. `index_some` reports the positions that are `flagged`."""
        self._point(position, key, self.records.append(_body_of(key, kind, payload)), flagged)

    def write_unknown(self, position: int, key: bytes) -> None:
        """Give a position a record that counts as lost, also in every later process."""
        address = self.records.append(_body_of(key, 0, b""), False)
        self._point(position, key, address, False)
        file = self.file_at(address)
        self.note_loss(
            position, LogDamaged(file.volume.path(file.name), offset_at(address), DERIVED)
        )

    def _point(self, position: int, key: bytes, address: int, flagged: bool) -> None:
        if self.lost:
            self.forget_loss(position)
        old, row = self.address(position), ROW_WORDS * position
        self.live_bytes += size_at(address) - size_at(old)
        self._count_sizes(size_at(address), size_at(old))
        self._set_address(position, address)
        flag: i64 = FLAGGED if flagged else 0
        if not old:
            self._add_hash(position, self._hash(key) | flag)
        elif self.rows.get(row + HASH) & FLAGGED != flag:
            self.rows.set(row + HASH, self.rows.get(row + HASH) ^ FLAGGED)

    def _add_hash(self, position: int, word: i64) -> None:
        self.rows.set(ROW_WORDS * position + HASH, word)
        self._link(position, word & HASH_MASK)
        self._linked += 1
        if self._linked > self._buckets:
            self._split()

    def append_shared(self, source: Table, position: int) -> None:
        """Add a position that shares the record of a position of `source`; see `Store.note_copy`."""
        own, address = self.append(), source.address(position)
        self.live_bytes += size_at(address)
        self._count_sizes(size_at(address), 0)
        self._set_address(own, address)
        self._add_hash(own, source.rows.get(ROW_WORDS * position + HASH))

    def copy(self, records: Records) -> Table:
        """Return a table without columns that shares all records; see `Store.note_copy`."""
        other = Table(records, 0, 0)
        other.count, other.live_bytes, other.lost = self.count, self.live_bytes, self.lost.copy()
        other.rows, other._heads, other._seed = self.rows.copy(), self._heads.copy(), self._seed
        other._linked, other._buckets, other._mask = self._linked, self._buckets, self._mask
        other.largest_bytes, other._large_bytes = self.largest_bytes, self._large_bytes
        return other

    def write_saved(
        self, position: int, key: bytes, kind: int, payload: bytes, flagged: bool
    ) -> None:
        """Like `write`, for a record that also belongs to the checkpoint that is being written."""
        assert self.delta is not None
        before = self.live_bytes
        self.write(position, key, kind, payload, flagged)
        self.saved_bytes += self.live_bytes - before
        self.records.file_at(self.address(position)).is_being_saved = True
        for word in range(NEXT):
            self.rows.amend(self.delta, ROW_WORDS * position + word)

    def remove(self, position: int) -> None:
        """Remove a position, with its record if it has one."""
        self.count -= 1
        if not self._linked:
            return
        if self.lost:
            self.forget_loss(position)
        rows, last = self.rows, self.count
        old = self.address(position)
        if old:
            self.live_bytes -= size_at(old)
            self._count_sizes(0, size_at(old))
            self._linked -= 1
            self._relink(position, rows.get(ROW_WORDS * position + NEXT))
        if (position == last or not self._move(last, position)) and old:
            self._set_address(position, 0)
        rows.truncate(ROW_WORDS * last)

    def swap(self, first: int, second: int) -> None:
        """Exchange two positions. Neither may end up higher than it was before `may_swap`."""
        self.swaps += 1
        if not self.address(second):  # as for a key that was just appended
            self._move(first, second)
            return
        self._move(first, self.count)
        self._move(second, first)
        self._move(self.count, second)

    def _move(self, source: int, target: int) -> bool:
        """Move a record to a position outside the hash chains; return False if there is none."""
        rows, address = self.rows, self.address(source)
        if not address:
            return False
        self._relink(source, target + 1)
        rows.set(ROW_WORDS * target + HASH, rows.get(ROW_WORDS * source + HASH))
        rows.set_unsaved(ROW_WORDS * target + NEXT, rows.get(ROW_WORDS * source + NEXT))
        self._set_address(source, 0)
        self._set_address(target, address)
        return True

    def arrays(self) -> list[WordArray]:
        """Return the arrays that checkpoints save."""
        return [self.rows, *self.columns]

    def memory_bytes(self) -> int:
        """Return the memory of the index and the columns."""
        return sum(each.memory_bytes() for each in self.arrays()) + self._heads.memory_bytes()

    def free_some(self, count: int) -> int:
        """Drop at most `count` pages and return how many; the table is unusable afterwards."""
        self.count = 0
        for each in [self._heads, *self.arrays()]:
            freed = each.free_some(count)
            if freed:
                return freed
        return 0

    def _set_address(self, position: i64, address: i64) -> None:
        self.rows.set(ROW_WORDS * position + LOW, address & WORD_MASK)
        self.rows.set(ROW_WORDS * position + HIGH, address >> WORD_BITS)

    # --- probes ------------------------------------------------------------------------------

    def fetch_key(self, key: bytes, is_whole: bool) -> int:
        """Read ahead for `find`; return the address of the record if it is cold, or else 0."""
        position = self._first_position(key)
        return 0 if position < 0 else self._fetch(position, key, is_whole)

    def fetch_at(self, position: int, is_whole: bool) -> int:
        """Like `fetch_key`, for `read` or `read_head`."""
        return self._fetch(position, None, is_whole) if position < self.count else 0

    def _fetch(self, position: int, key: bytes | None, is_whole: bool) -> int:
        address = int(self.address(position))
        if (
            not address
            or (self.lost and address in self.lost)
            or (self.is_dropped and self.kept_files is None)
        ):
            return 0
        files = self.records.files if self.kept_files is None else self.kept_files
        file = files.get(address >> SLOT_SHIFT)
        if file is None:  # the store is closed
            return 0
        volume = file.volume
        name: bytes | int = address if key is None else key
        known = volume.fetched.get(name)
        if isinstance(known, Fetched) and known.address == address and _suffices(known, is_whole):
            return 0
        if volume.fetched_bytes > FETCHED_BYTES_MAX and is_whole:
            # `is_cold` starts to read only the last page, which must not arrive alone.
            return address if file.is_cold(address) and file.fetch(address, True) is None else 0
        fetched = file.fetch(address, is_whole)
        if fetched is None:
            return address
        if not fetched.size:
            self._note_if_lost(position)
        elif key is None or key_in(fetched.data) == key:
            fetched.position = position
            volume.fetched[name] = fetched
            volume.fetched_bytes += len(fetched.data) + FETCHED_OVERHEAD_BYTES
        return 0

    def _take(self, name: bytes | int, is_whole: bool) -> Fetched | None:
        """Return what a probe has read, if the record is still current."""
        volume = self.records.volume
        if volume is None or not volume.fetched:
            return None
        fetched = volume.fetched.get(name)
        if not isinstance(fetched, Fetched):
            return None
        del volume.fetched[name]  # compiled, `pop` is a method call
        volume.fetched_bytes -= len(fetched.data) + FETCHED_OVERHEAD_BYTES
        return fetched if self._is_current(fetched) and _suffices(fetched, is_whole) else None

    def _is_current(self, fetched: Fetched) -> bool:
        address = fetched.address
        return (
            self.address(fetched.position) == address
            and self.file_at(address) is fetched.file  # slots are reused
            and not (self.lost and address in self.lost)
        )

    # --- lost records ------------------------------------------------------------------------

    def note_loss(self, position: int, damage: LogDamaged) -> None:
        """Let a position raise `RecordLost` until it is written or removed."""
        address = self.address(position)
        self.lost[address] = damage, self.spared_key(position)
        self.file_at(address).volume.loss_changes += 1

    def forget_loss(self, position: int) -> None:
        """Note that nothing needs a position's record any more."""
        address = self.address(position)
        if self.lost.pop(address, None) is not None:
            self.file_at(address).volume.loss_changes += 1

    def spared_key(self, position: int) -> bytes | None:
        """Return the key of a damaged record, if its hash in the index confirms it."""
        address, key = self.address(position), None
        with suppress(OSError, IndexError):
            key = key_in(
                self.file_at(address).read_unverified(offset_at(address), size_at(address))
            )
        hashed = self.rows.get(ROW_WORDS * position + HASH) & HASH_MASK
        return key if key is not None and self._hash(key) == hashed else None

    def _note_if_lost(self, position: int) -> None:
        """Learn of a loss before a write is logged. Other damage is left to the command."""
        address = self.address(position)
        try:
            self.file_at(address).read(address)
        except RecordDamaged as error:
            self.accepts_loss(position, error.damage)

    def accepts_loss(self, position: int, damage: LogDamaged) -> bool:
        """Return whether damage costs only the key at a position; if so, it is noted as lost."""
        accepts = self.file_at(self.address(position)).file_set.accepts_loss
        if isinstance(damage, Unreadable):
            return False
        if accepts is None or self.is_vital or not accepts(damage):
            return False
        self.note_loss(position, damage)
        return True

    def _failure(self, position: int, error: RecordDamaged) -> RecordDamaged:
        if self.accepts_loss(position, error.damage):
            return self._loss_at(position)
        file = self.file_at(self.address(position))
        survives = file.file_set.survives_read_error
        # A newer record is rebuilt from the log instead, before a checkpoint truncates that.
        may_pass = isinstance(error.damage, Unreadable) and error.damage.offset < file.synced
        if self.is_vital:
            self.records.vital_damage = error.damage
        elif may_pass and survives is not None and survives():
            return RecordUnreadable(error.damage)
        self._report(file, error.damage)
        return RecordDamaged(error.damage)

    def _report(self, file: RecordFile, damage: LogDamaged) -> None:
        on_damage = file.file_set.on_damage
        if on_damage is not None:
            on_damage(damage)

    def _loss_at(self, position: int) -> RecordLost:
        damage, key = self.lost[self.address(position)]
        return RecordLost(damage, key, position)

    # --- loops over many positions -----------------------------------------------------------

    def index_some(self, start: i64, end: i64, rehashes: bool) -> list[int]:
        """Add loaded rows to the hash index; return the positions that are flagged."""
        self._buckets = self._linked = self.count
        self._mask = (1 << self.count.bit_length()) - 1
        flagged: list[int] = []
        for position in range(start, end):
            if position % TOUCHED_AT_ONCE == 0:
                self._touch_buckets(position)
            word = self.rows.get(ROW_WORDS * position + HASH)
            if rehashes:
                word = word & FLAGGED | self._hash(key_in(self.read(position)))
                self.rows.set(ROW_WORDS * position + HASH, word)
            if word & FLAGGED:
                flagged.append(position)
            self._count_sizes(size_at(self.rows.get(ROW_WORDS * position + LOW)), 0)
            self._link(position, word & HASH_MASK)
        return flagged

    def tally(self, start: i64, end: i64, live: list[int]) -> None:
        """Add the sizes of some positions' records to `live`, by slot."""
        for position in range(start, end):
            address = self.address(position)
            slot = address >> SLOT_SHIFT
            if slot < len(live):
                live[slot] += size_at(address)

    def in_files(self, end: i64, wanted: bytes, cost_max: i64) -> tuple[int, list[int]]:
        """Search downwards from `end` for records in the slots that are `wanted`.

        Returns where to continue, and their positions. The cost is in bytes.
        """
        found: list[int] = []
        while end and cost_max > 0:
            end -= 1
            cost_max -= 16
            address = self.address(end)
            slot = address >> SLOT_SHIFT
            if address and slot < len(wanted) and wanted[slot]:
                found.append(end)
                cost_max -= 1_024 + size_at(address)
        return end, found

    def rewrite(self, positions: list[int], kept: set[RecordFile]) -> None:
        """Copy the records of some positions to the newest file. A lost one stays where it is.

        A file with an unreadable record is added to `kept`, and its other records stay too.
        """
        for position in positions:
            address = int(self.address(position))
            file = self.file_at(address)
            if (kept and file in kept) or (self.lost and address in self.lost):
                continue
            try:
                body = file.read(address)
            except RecordDamaged as error:
                if isinstance(error.damage, Unreadable) and not file.is_condemned:
                    file.is_postponed = True
                    kept.add(file)
                elif not self.accepts_loss(position, error.damage):
                    self._report(file, error.damage)
                    raise
                continue
            self._set_address(position, self.records.append(body))

    # --- the hash index ----------------------------------------------------------------------

    def _hash(self, key: bytes) -> i64:
        digest = _siphash(self._seed, key)  # type: ignore[arg-type]
        return int(read_u32_le(digest, 0)) & HASH_MASK

    def _bucket(self, hashed: i64) -> i64:
        bucket = hashed & self._mask
        return bucket if bucket < self._buckets else bucket & self._mask >> 1

    def _with_hash(self, hashed: i64, link: i64) -> i64:
        """Return the first position with this hash in a chain, or -1."""
        while link and self.rows.get(ROW_WORDS * (link - 1) + HASH) & HASH_MASK != hashed:
            link = self.rows.get(ROW_WORDS * (link - 1) + NEXT)
        return link - 1

    def _link(self, position: i64, hashed: i64) -> None:
        bucket = self._bucket(hashed)
        self.rows.set_unsaved(ROW_WORDS * position + NEXT, self._heads.get(bucket))
        self._heads.set_unsaved(bucket, position + 1)

    def _relink(self, position: i64, link: i64) -> None:
        """Replace the link that leads to a position."""
        holder = self._heads
        index = self._bucket(self.rows.get(ROW_WORDS * position + HASH) & HASH_MASK)
        while (found := holder.get(index)) != position + 1:
            holder, index = self.rows, ROW_WORDS * (found - 1) + NEXT
        holder.set_unsaved(index, link)

    def _touch_buckets(self, start: int) -> None:
        """Prepare for linking the next positions."""
        self._heads.touch(
            [
                int(self._bucket(self.rows.get(ROW_WORDS * position + HASH) & HASH_MASK))
                for position in range(start, start + TOUCHED_AT_ONCE)
            ]
        )

    def _touch_chains(self, start: int) -> None:
        """Prepare for splitting the next buckets."""
        links = [int(self._heads.get(bucket)) for bucket in range(start, start + TOUCHED_AT_ONCE)]
        while links:
            indexes = [ROW_WORDS * (link - 1) + NEXT for link in links if link]
            self.rows.touch(indexes)
            links = [int(self.rows.get(index)) for index in indexes]

    def _split(self) -> None:
        bucket = self._buckets & self._mask >> 1
        if bucket % TOUCHED_AT_ONCE == 0:
            self._touch_chains(bucket)
        self._buckets += 1
        if self._buckets > self._mask:
            self._mask = self._mask << 1 | 1
        link = self._heads.get(bucket)
        self._heads.set_unsaved(bucket, 0)
        while link:
            row = ROW_WORDS * (link - 1)
            following = self.rows.get(row + NEXT)
            self._link(link - 1, self.rows.get(row + HASH) & HASH_MASK)
            link = following
