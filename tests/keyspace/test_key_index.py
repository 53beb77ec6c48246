"""The key index finds every key's position as it grows through several tiers and shrinks."""

from random import Random

import pytest

from respkv.keyspace.key_index import IN_DICT, RECORD_BYTES, KeyIndex


def record_count(positions: KeyIndex) -> int:
    """Return the number of records in the index; a removed key must leave none behind."""
    buckets = [bucket for tier in positions._tiers for bucket in tier.buckets if bucket]
    return len(positions._first) + sum(map(len, buckets)) // RECORD_BYTES


class Colliding(bytes):
    """A key with one of a few hashes, whose tags also occur inside other records."""

    def __hash__(self) -> int:
        return (0, 0x10, 0x1000, 0x100000, 0x101010)[int(self) % 5] | int(self) % 300 << 24


@pytest.mark.parametrize("kind", [bytes, Colliding])
def test_the_last_key_takes_the_position_of_a_removed_one(kind: type[bytes]) -> None:
    rng = Random(1)
    positions, model = KeyIndex(), []
    created = 0
    for wanted in (5 * IN_DICT, IN_DICT, 4 * IN_DICT + 1, 10, 2 * IN_DICT, 0):
        while len(model) != wanted:
            if not model or rng.random() < (0.9 if len(model) < wanted else 0.1):
                created += 1
                model.append(kind(b"%d" % created))
                positions.append(model[-1])
            else:
                at = rng.choice([-1, rng.randrange(len(model))])
                positions.remove(kind(bytearray(model[at])))
                model[at] = model[-1]
                model.pop()
        assert positions.keys == model
        assert record_count(positions) == len(model)
        assert list(map(positions.position, model)) == list(range(len(model)))
