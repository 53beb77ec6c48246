"""Which entries the log's cache keeps in memory."""

import pytest

from respkv.base.entry import Entry
from respkv.replication.consensus.entry_log import EntryLog

CACHE_BYTES = 10_000
SMALL, LARGE = 100, 10 * CACHE_BYTES


@pytest.mark.parametrize(
    ("sizes", "applied", "evicted"),
    [
        ([LARGE], 0, 0),
        ([LARGE], 1, 1),
        ([SMALL, LARGE, SMALL], 0, 1),
        ([SMALL, LARGE, SMALL], 1, 1),
        ([SMALL, LARGE, SMALL], 2, 2),
        ([LARGE, LARGE, LARGE], 0, 2),
    ],
)
def test_only_one_entry_that_is_not_applied_may_exceed_the_cache(sizes, applied, evicted):
    log = EntryLog(0, 0, [Entry(1, index, 0, bytes(size)) for index, size in enumerate(sizes, 1)])
    log.evict(log.last_index, CACHE_BYTES, applied)
    assert log.evicted_index == evicted
