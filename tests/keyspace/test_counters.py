"""Flushes and swaps bump the counters that WATCH reads, for short keys and for long ones."""

from random import Random

import pytest

from respkv.keyspace.counters import SHORT_MAX, count_keys
from respkv.keyspace.keyspace import Keyspace


@pytest.mark.parametrize("dbs", [(0,), (3, 15)])
def test_counting_keys_equals_changing_each(dbs: tuple[int, ...]) -> None:
    rng = Random(1)
    keys = [rng.randbytes(size) for size in range(SHORT_MAX + 3) for _ in range(10)]
    keyspace = Keyspace()
    for db in dbs:
        for key in keys:
            keyspace.store(db, key, b"v", None)
    counters = Keyspace().counters
    count_keys(counters, keys, dbs)
    assert counters == keyspace.counters
