"""`timeout` closes the clients that are idle, and not those that wait for a reply."""

import pytest

from tests.harness.simulated import SimulatedServer


@pytest.mark.parametrize("command", ["SAVE", "SET key other"])
def test_a_client_that_waits_for_a_slow_disk_is_not_idle(command):
    with SimulatedServer("--timeout", "1") as cluster:
        node = cluster.leader()
        with node.raw_client() as client:
            assert client.call("SET", "key", "value") == b"OK"
            node.hang_disk(4)
            assert client.call(*command.split()) == b"OK"
            cluster.advance(3)
            assert client.reply() == "closed"
