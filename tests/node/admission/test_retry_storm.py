"""Clients offer twice the capacity, time out, close and retry."""

import time

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.retry_storm import TIMEOUT_REQUESTS, measure_capacity, timely_share

pytestmark = pytest.mark.system


def test_replies_still_come_in_time_and_no_backlog_remains(tmp_path):
    with ServerProcess(tmp_path) as server, Client(server.port) as patient:
        capacity = measure_capacity([server.port], 2)
        assert timely_share([server.port], capacity, timeouts=6) > 0.2
        began = time.monotonic()
        assert patient.call("SET", "after", "1") == b"OK"
        assert time.monotonic() - began < TIMEOUT_REQUESTS / capacity
