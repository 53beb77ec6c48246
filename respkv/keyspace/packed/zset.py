"""A small sorted set in one byte string."""

from struct import Struct
from typing import ClassVar, Final

from librt.strings import BytesWriter, read_f64_le, write_f64_le

from respkv.buffers import concatenate
from respkv.keyspace.packed.base import (
    BYTE,
    HEADER_BYTES,
    Packed,
    are_distinct,
    are_short,
    dumped_sizes,
    header,
    largest,
    position_of,
    sizes_in_dump,
    sizes_of,
    split,
)
from respkv.keyspace.strings.packed import VERBATIM_PACKER, Packer
from respkv.keyspace.types.encoding_limits import Limits
from respkv.keyspace.types.values import SMALL_ELEMENTS
from respkv.keyspace.types.zset import ZSet, zset_encoding, zset_of

SCORE_BYTES: Final = 8
_SCORES: Final = [Struct(f"<{count}d") for count in range(SMALL_ELEMENTS + 1)]  # by their count
_pack_score: Final = _SCORES[1].pack


class PackedZSet(Packed):
    """Scores and members in log order, not by score; the header has the high-water marks of `ZSet`."""

    __slots__ = ()

    type_code: ClassVar[int] = 4
    type_name: ClassVar[str] = "zset"

    def score(self, member: bytes) -> float | None:
        """Return the score of `member`, None when it is not there."""
        at = self._score_offset(member)
        if at < 0:
            return None
        return read_f64_le(self.data, at)

    def set(self, member: bytes, score: float) -> bool:
        """Give `member` this score; return whether the member is new."""
        data = self.data
        packed = _pack_score(score + 0.0)  # -0 becomes 0
        at = self._score_offset(member)
        if at >= 0:
            self.data = data[:at] + packed + data[at + SCORE_BYTES :]
            return False
        count = data[0]
        scores_at = HEADER_BYTES + count
        first = scores_at + SCORE_BYTES * count
        self.data = concatenate([
            header(count + 1, max(data[1], count + 1), max(data[2], len(member))),
            data[HEADER_BYTES:scores_at], BYTE[len(member)],
            data[scores_at:first], packed,
            data[first:], member,
        ])  # fmt: skip
        return True

    def remove(self, member: bytes) -> bool:
        """Remove `member`; return whether it was there."""
        at = self._score_offset(member)
        if at < 0:
            return False
        count = self.data[0]
        removed = (at - HEADER_BYTES - count) // SCORE_BYTES
        self._keep([position for position in range(count) if position != removed])
        return True

    def remove_scores(self, low: float, low_open: bool, high: float, high_open: bool) -> int:
        """Remove the members whose scores lie between two bounds; return how many."""
        count = self.data[0]
        kept: list[int] = []
        for position in range(count):
            score = read_f64_le(self.data, HEADER_BYTES + count + SCORE_BYTES * position)
            if (score <= low if low_open else score < low) or (
                score >= high if high_open else score > high
            ):
                kept.append(position)
        if len(kept) < count:
            self._keep(kept)
        return count - len(kept)

    def _keep(self, positions: list[int]) -> None:
        data = self.data
        parts = [header(len(positions), data[1], data[2])]
        for position in positions:
            parts.append(BYTE[data[HEADER_BYTES + position]])
        for position in positions:
            at = HEADER_BYTES + data[0] + SCORE_BYTES * position
            parts.append(data[at : at + SCORE_BYTES])
        members = self._members()
        for position in positions:
            parts.append(members[position])
        self.data = concatenate(parts)

    def _score_offset(self, member: bytes) -> int:
        count = self.data[0]
        scores_at = HEADER_BYTES + count
        position = position_of(self.data, scores_at + SCORE_BYTES * count, member)
        return -1 if position < 0 else scores_at + SCORE_BYTES * position

    def _scores(self) -> tuple[float, ...]:
        count = self.data[0]
        return _SCORES[count].unpack_from(self.data, HEADER_BYTES + count)

    def _members(self) -> list[bytes]:
        count = self.data[0]
        return split(self.data, HEADER_BYTES + (1 + SCORE_BYTES) * count, 0, count)

    def unpacked(self) -> ZSet:
        zset = zset_of(self._members(), list(self._scores()))
        zset.peak_entries, zset.peak_member_bytes = self.data[1], self.data[2]
        return zset

    def encoding(self, limits: Limits) -> bytes:
        return zset_encoding(self.data[1], self.data[2], limits)

    def copy(self) -> "PackedZSet":
        return PackedZSet(self.data)

    def dump(self, packer: Packer = VERBATIM_PACKER) -> bytes:
        data = self.data
        count = data[0]
        scores_at = HEADER_BYTES + count
        first = scores_at + SCORE_BYTES * count
        sizes = dumped_sizes(data, count)
        return b"".join([BYTE[count], b"\0\0\0", data[scores_at:first], sizes, data[first:]])


def new_packed_zset(members: list[bytes], scores: list[float]) -> PackedZSet | None:
    """Return a sorted set of these members; None if it is not small, or members repeat."""
    count = len(members)
    if count > SMALL_ELEMENTS or not are_short(members) or not are_distinct(members):
        return None
    sizes = sizes_of(members)
    out = BytesWriter()
    out.write(header(count, count, largest(sizes)))
    out.write(sizes)
    for score in scores:
        write_f64_le(out, score + 0.0)
    for member in members:
        out.write(member)
    return PackedZSet(out.getvalue())


def pack_zset(zset: ZSet) -> PackedZSet:
    """Return the packed form of a sorted set that `is_small`."""
    members = zset.members.items
    head = header(len(members), zset.peak_entries, zset.peak_member_bytes)
    scores = _SCORES[len(members)].pack(*zset.scores)
    return PackedZSet(head + sizes_of(members) + scores + concatenate(members))


def load_zset(dumped: bytes, count: int) -> PackedZSet | None:
    """Return the sorted set that a dump of `count` members describes; None if one is too long."""
    at = 4 + SCORE_BYTES * count
    sizes = sizes_in_dump(dumped, at, count)
    if not sizes:
        return None
    head = header(count, count, largest(sizes))
    return PackedZSet(concatenate([head, sizes, dumped[4:at], dumped[at + 4 * count :]]))
