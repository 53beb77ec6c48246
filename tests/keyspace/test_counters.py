"""Flushes and swaps bump the counters that WATCH reads, in the compiled build's way as well."""

from random import Random

import pytest

from respkv.keyspace.counters import SHORT_MAX, count_keys
from respkv.keyspace.keyspace import Keyspace


@pytest.mark.parametrize("sums_terms", [False, True])
@pytest.mark.parametrize("dbs", [(0,), (3, 15)])
def test_counting_keys_equals_changing_each(dbs: tuple[int, ...], sums_terms: bool) -> None:
    rng = Random(1)
    keys = [rng.randbytes(size) for size in range(SHORT_MAX + 3) for _ in range(10)]
    keyspace = Keyspace()
    for db in dbs:
        for key in keys:
            keyspace.store(db, key, b"v", None)
    counters = Keyspace().counters
    count_keys(counters, keys, dbs, sums_terms)
    assert counters == keyspace.counters
