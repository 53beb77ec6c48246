"""Restarting a server after the machine's wall clock has changed."""

import time

import pytest

from tests.harness.process import ServerProcess
from tests.processes.injection.wrong_clock import set_clock

pytestmark = pytest.mark.system

DAY = 86_400


@pytest.mark.parametrize("days", [30, -30])
def test_keys_keep_their_remaining_time_across_a_restart(tmp_path, days):
    directory = tmp_path / "data"
    with ServerProcess(directory, program=("tests.processes.injection.faulty_server",)) as server:
        assert server.ask(b"SET old value EX 3600") == b"+OK\r\n"
    set_clock(directory, days * DAY * 1000)
    for _ in range(2):  # the second start reads the correction from the snapshot
        with ServerProcess(
            directory, program=("tests.processes.injection.faulty_server",)
        ) as server:
            server.ask(b"SET new value EXAT %d" % (time.time() + days * DAY + 600))
            assert 3300 < int(server.ask(b"TTL old")[1:]) <= 3600
            assert 500 < int(server.ask(b"TTL new")[1:]) <= 600
            assert server.ask(b"SAVE") == b"+OK\r\n"
