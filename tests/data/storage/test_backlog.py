"""A queue that exceeds the cache is never held whole by a node, a child process or a tool."""

import pytest

from tests.data.storage.backlog import QUEUES, run_backlog

pytestmark = pytest.mark.system
MEGABYTES = 160


@pytest.mark.parametrize("kind", QUEUES)
def test_no_process_is_as_large_as_the_backlog(tmp_path, kind):
    peaks = run_backlog(tmp_path, kind, MEGABYTES, 20_000, "--cache-memory", "4mb")
    assert max(peaks.values()) < MEGABYTES, peaks
