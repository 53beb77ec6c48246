"""Flushes and swaps bump the counters that WATCH reads, for short keys and for long ones."""

from random import Random

import pytest

from respkv.data.keyspace.counters import SHORT_MAX, crc_of, crcs_of


@pytest.mark.parametrize("db", [0, 15])
def test_the_crcs_of_many_keys_equal_those_of_each(db: int) -> None:
    rng = Random(1)
    keys = [rng.randbytes(size) for size in range(SHORT_MAX + 3) for _ in range(10)]
    assert crcs_of(db, keys) == [crc_of(db, key) for key in keys]
