"""Keys at dense positions, each with one record, and a hash index from key to position.

The body of a record is a kind u8, the key's size (u8; or 255, then u32), the key and the payload.
"""

import _imp
import ctypes
from collections.abc import Callable
from typing import TYPE_CHECKING, Final

from librt.strings import read_u32_le

from respkv.buffers import concatenate
from respkv.storage.records import SLOT_SHIFT, RecordFile, Records, size_at
from respkv.storage.word_array import (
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

LONG_KEY: Final = 255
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


def _key_end(body: bytes) -> int:
    return 2 + body[1] if body[1] < LONG_KEY else 6 + int.from_bytes(body[2:6], "little")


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
        self.rows = WordArray()
        self.columns = [WordArray() for _ in range(columns)]
        self.is_dropped = False  # compaction no longer keeps its records
        self.kept_files: dict[int, RecordFile] | None = None  # for readers of a dropped table
        self.delta: Delta | None = None  # of `rows`, in the checkpoint that is being written
        self.saved_bytes = 0  # `live_bytes` in that checkpoint
        self._seed: object = seed & _SEED_MASK  # compiled, an int is boxed for each call
        self._heads = WordArray()
        self._linked: i64 = 0
        self._buckets: i64 = 1
        self._mask: i64 = 1  # the least 2^n - 1 that is not below `_buckets`

    def append(self) -> int:
        """Add a position, and return it."""
        self.count += 1
        return self.count - 1

    def address(self, position: "i64") -> "i64":
        """Return the address of a position's record, 0 if it has none."""
        row = ROW_WORDS * position
        return self.rows.get(row + HIGH) << WORD_BITS | self.rows.get(row + LOW)

    def read(self, position: int) -> bytes:
        """Return the body of a position's record; raises like `RecordFile.read`."""
        address = self.address(position)
        return self.file_at(address).read(address)

    def file_at(self, address: int) -> RecordFile:
        """Return the file that has one of this table's records."""
        files = self.records.files if self.kept_files is None else self.kept_files
        return files[address >> SLOT_SHIFT]

    def find(self, key: bytes) -> tuple[int, bytes]:
        """Return the position of a key and the body of its record; (-1, b"") if it has none."""
        if self._linked and not self.is_dropped:
            hashed = self._hash(key)
            position = self._with_hash(hashed, self._heads.get(self._bucket(hashed)))
            while position >= 0:
                body = self.read(position)
                if key_in(body) == key:
                    return position, body
                position = self._with_hash(hashed, self.rows.get(ROW_WORDS * position + NEXT))
        return -1, b""

    def likely_address(self, key: bytes) -> int:
        """Return the address of the first record that `find` would read, or 0."""
        hashed = self._hash(key)
        position = self._with_hash(hashed, self._heads.get(self._bucket(hashed)))
        return 0 if position < 0 else self.address(position)

    def write(self, position: int, key: bytes, kind: int, payload: bytes, flagged: bool) -> None:
        """Give a position a new record. `index_some` reports the positions that are `flagged`."""
        size = len(key)
        sized = _BYTE[size] if size < LONG_KEY else _BYTE[LONG_KEY] + size.to_bytes(4, "little")
        address = self.records.append(concatenate([_BYTE[kind], sized, key, payload]))
        old, row = self.address(position), ROW_WORDS * position
        self.live_bytes += size_at(address) - size_at(old)
        self._set_address(position, address)
        flag: i64 = FLAGGED if flagged else 0
        if not old:
            hashed = self._hash(key)
            self.rows.set(row + HASH, hashed | flag)
            self._link(position, hashed)
            self._linked += 1
            if self._linked > self._buckets:
                self._split()
        elif self.rows.get(row + HASH) & FLAGGED != flag:
            self.rows.set(row + HASH, self.rows.get(row + HASH) ^ FLAGGED)

    def write_saved(
        self, position: int, key: bytes, kind: int, payload: bytes, flagged: bool
    ) -> None:
        """Like `write`, for a record that also belongs to the checkpoint that is being written."""
        assert self.delta is not None
        before = self.live_bytes
        self.write(position, key, kind, payload, flagged)
        self.saved_bytes += self.live_bytes - before
        for word in range(NEXT):
            self.rows.amend(self.delta, ROW_WORDS * position + word)

    def remove(self, position: int) -> None:
        """Remove a position, with its record if it has one."""
        self.count -= 1
        if not self._linked:
            return
        rows, last = self.rows, self.count
        old = self.address(position)
        if old:
            self.live_bytes -= size_at(old)
            self._linked -= 1
            self._relink(position, rows.get(ROW_WORDS * position + NEXT))
        moved = 0 if position == last else self.address(last)
        if moved:
            self._relink(last, position + 1)
            rows.set(ROW_WORDS * position + HASH, rows.get(ROW_WORDS * last + HASH))
            rows.set_unsaved(ROW_WORDS * position + NEXT, rows.get(ROW_WORDS * last + NEXT))
            self._set_address(last, 0)
        if moved or old:
            self._set_address(position, moved)
        rows.truncate(ROW_WORDS * last)

    def arrays(self) -> list[WordArray]:
        """Return the arrays that checkpoints save."""
        return [self.rows, *self.columns]

    def memory_bytes(self) -> int:
        """Return the memory of the index and the columns."""
        return sum([each.memory_bytes() for each in self.arrays()]) + self._heads.memory_bytes()

    def free_some(self, count: int) -> int:
        """Drop at most `count` pages and return how many; the table is unusable afterwards."""
        self.count = 0
        for each in [self._heads, *self.arrays()]:
            freed = each.free_some(count)
            if freed:
                return freed
        return 0

    def _set_address(self, position: "i64", address: "i64") -> None:
        self.rows.set(ROW_WORDS * position + LOW, address & WORD_MASK)
        self.rows.set(ROW_WORDS * position + HIGH, address >> WORD_BITS)

    # --- loops over many positions -----------------------------------------------------------

    def index_some(self, start: "i64", end: "i64", rehashes: bool) -> list[int]:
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
            self._link(position, word & HASH_MASK)
        return flagged

    def tally(self, start: "i64", end: "i64", live: list[int]) -> None:
        """Add the sizes of some positions' records to `live`, by slot."""
        for position in range(start, end):
            address = self.address(position)
            slot = address >> SLOT_SHIFT
            if slot < len(live):
                live[slot] += size_at(address)

    def in_files(self, end: "i64", wanted: bytes, cost_max: "i64") -> tuple[int, list[int]]:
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

    def rewrite(self, positions: list[int]) -> None:
        """Copy the records of some positions to the newest file."""
        for position in positions:
            self._set_address(position, self.records.append(self.read(position)))

    # --- the hash index ----------------------------------------------------------------------

    def _hash(self, key: bytes) -> "i64":
        digest = _siphash(self._seed, key)  # type: ignore[arg-type]
        return int(read_u32_le(digest, 0)) & HASH_MASK

    def _bucket(self, hashed: "i64") -> "i64":
        bucket = hashed & self._mask
        return bucket if bucket < self._buckets else bucket & self._mask >> 1

    def _with_hash(self, hashed: "i64", link: "i64") -> "i64":
        """Return the first position with this hash in a chain, or -1."""
        while link and self.rows.get(ROW_WORDS * (link - 1) + HASH) & HASH_MASK != hashed:
            link = self.rows.get(ROW_WORDS * (link - 1) + NEXT)
        return link - 1

    def _link(self, position: "i64", hashed: "i64") -> None:
        bucket = self._bucket(hashed)
        self.rows.set_unsaved(ROW_WORDS * position + NEXT, self._heads.get(bucket))
        self._heads.set_unsaved(bucket, position + 1)

    def _relink(self, position: "i64", link: "i64") -> None:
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
