"""Remembers the members of several operands, without their order."""

from hashlib import blake2b
from typing import Final

from respkv.data.commands.common.operands import Operand
from respkv.data.commands.long_reads import Held
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import LARGE_BYTES

UNSHARDED_MAX: Final = 70_000
SHARD_MEMBERS: Final = 10_000
BUCKET_DIGESTS: Final = 64
DIGEST_BYTES: Final = 20


class ShardedSet:
    """The members, sharded by hash: resizing one set of a million takes 200 ms."""

    def __init__(self, count: int, held: Held) -> None:
        shards = 1 if count <= UNSHARDED_MAX else count // SHARD_MEMBERS
        self._shards: list[set[bytes]] = [set() for _ in range(shards)]
        held.append(self._shards)

    def add(self, members: list[bytes]) -> list[bytes]:
        """Add distinct members, and return those that are new."""
        shards, count = self._shards, len(self._shards)
        if count == 1:
            new = self.absent(members)
            shards[0].update(new)
            return new
        new = []
        for member in members:
            shard = shards[hash(member) % count]
            if member not in shard:
                shard.add(member)
                new.append(member)
        return new

    def absent(self, members: list[bytes]) -> list[bytes]:
        """Return those of `members` that were not added."""
        shards, count = self._shards, len(self._shards)
        return [member for member in members if member not in shards[hash(member) % count]]


class DigestSet:
    """Like `ShardedSet`, with only a cryptographic digest of each member and no object for it."""

    def __init__(self, count: int, held: Held) -> None:
        self._buckets = [b""] * (count // BUCKET_DIGESTS + 1)
        held.append(self._buckets)

    def add(self, members: list[bytes]) -> list[bytes]:
        """Add distinct members, and return those that are new."""
        return self._search(members, True)

    def absent(self, members: list[bytes]) -> list[bytes]:
        """Return those of `members` that were not added."""
        return self._search(members, False)

    def _search(self, members: list[bytes], adds: bool) -> list[bytes]:
        buckets, count = self._buckets, len(self._buckets)
        absent: list[bytes] = []
        for member in members:
            at, digest = hash(member) % count, blake2b(member).digest()[:DIGEST_BYTES]
            if buckets[at].find(digest) < 0:
                absent.append(member)
                if adds:
                    buckets[at] += digest
        return absent


def seen_members(keyspace: Keyspace, operands: list[Operand], held: Held) -> ShardedSet | DigestSet:
    """Return an empty set with room for the members of these operands."""
    count = sum([operand.size for operand in operands])
    size = sum([operand.memory_bytes for operand in operands])
    fits = size <= max(keyspace.backing.budget.limit_bytes // 4, LARGE_BYTES)
    return ShardedSet(count, held) if fits else DigestSet(count, held)
