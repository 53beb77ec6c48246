"""Clients offer twice the capacity, time out, close and retry."""

import time

import pytest

from bench.overload import retry_storm
from bench.overload.retry_storm import measure_capacity, timely_share
from tests.harness.client import Client
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

TIMEOUT_REQUESTS = 60


def test_replies_still_come_in_time_and_no_backlog_remains(tmp_path, monkeypatch):
    # With the benchmark's shorter script, reconnects alone can saturate an interpreted build.
    monkeypatch.setattr(retry_storm, "REQUEST", retry_storm.REQUEST.replace(b"20000", b"99999"))
    monkeypatch.setattr(retry_storm, "TIMEOUT_REQUESTS", TIMEOUT_REQUESTS)
    with ServerProcess(tmp_path) as server, Client(server.port) as patient:
        capacity = measure_capacity([server.port], 2)
        assert timely_share([server.port], capacity, timeouts=6) > 0.2
        began = time.monotonic()
        assert patient.call("SET", "after", "1") == b"OK"
        assert time.monotonic() - began < TIMEOUT_REQUESTS / capacity
