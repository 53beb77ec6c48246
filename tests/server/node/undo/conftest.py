"""A low limit on the calls of a script, and a queue that exceeds it, in each mode."""

import pytest

from tests.server.node.host.test_whole_or_refused import MODES, node_of
from tests.server.node.undo.calls import JOBS


@pytest.fixture(autouse=True)
def low_limits(monkeypatch):
    monkeypatch.setattr("tests.simulation.model.limits.SCRIPT_CALLS", 20)


@pytest.fixture(params=MODES)
def site(request):
    with MODES[request.param]() as cluster:
        node = node_of(cluster, request.param)
        node.call("RPUSH", "{a}due", *JOBS)
        yield cluster, node
