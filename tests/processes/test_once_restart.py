"""The records of RESPKV.ONCE and the data agree after a crash, in the build that users run."""

import itertools

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

IDLE_CLIENTS = 20_000  # their records come first, so a checkpoint reaches the last one late


def test_a_request_during_a_checkpoint_survives_a_crash(tmp_path):
    with ServerProcess(tmp_path) as server:
        with Client(server.port) as client:
            idle = [f"RESPKV.ONCE idle{n} 1 INCR other" for n in range(IDLE_CLIENTS)]
            assert client.pipeline(*idle)[-1] == IDLE_CLIENTS
            client.call("RESPKV.ONCE", "busy", "1", "INCR", "counter")
            client.call("BGSAVE")
            for number in itertools.count(2):
                assert client.call("RESPKV.ONCE", "busy", str(number), "INCR", "counter") == number
                if b"rdb_bgsave_in_progress:0" in client.call("INFO", "persistence"):
                    break
        assert number > 2
        server.kill()
        server.start()
        with Client(server.port) as client:
            assert client.call("GET", "counter") == b"%d" % number
