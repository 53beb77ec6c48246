"""Each key is found at its position, while the keys grow through several tiers and shrink again."""

from random import Random

import pytest

from respkv.keyspace.key_index import IN_DICT, RECORD_BYTES, Positions


def noted(positions: Positions) -> int:
    """Return how many keys the index knows: a removed one must leave nothing behind."""
    buckets = [bucket for tier in positions._tiers for bucket in tier.buckets if bucket]
    return len(positions._first) + sum(map(len, buckets)) // RECORD_BYTES


class Colliding(bytes):
    """A key with one of few hashes, whose tags also stand inside other records."""

    def __hash__(self) -> int:
        return (0, 0x10, 0x1000, 0x100000, 0x101010)[int(self) % 5] | int(self) % 300 << 24


@pytest.mark.parametrize("kind", [bytes, Colliding])
def test_the_last_key_takes_the_position_of_a_removed_one(kind: type[bytes]) -> None:
    chance = Random(1)
    positions, plain = Positions(), []
    made = 0
    for wanted in (5 * IN_DICT, IN_DICT, 4 * IN_DICT + 1, 10, 2 * IN_DICT, 0):
        while len(plain) != wanted:
            if not plain or chance.random() < (0.9 if len(plain) < wanted else 0.1):
                made += 1
                plain.append(kind(b"%d" % made))
                positions.append(plain[-1])
            else:
                at = chance.choice([-1, chance.randrange(len(plain))])
                positions.remove(kind(bytearray(plain[at])))
                plain[at] = plain[-1]
                plain.pop()
        assert positions.keys == plain
        assert noted(positions) == len(plain)
        assert list(map(positions.position, plain)) == list(range(len(plain)))
