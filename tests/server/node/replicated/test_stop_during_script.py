"""A leader that is stopped during a script leaves no hole in that script's pipeline."""

import pytest

from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

ENDLESS_AT_ONE_NODE = """
    while redis.call('INFO', 'server'):find('tcp_port:' .. ARGV[1]) do end
    return redis.call('RPUSH', KEYS[1], 'second')
"""


def test_the_next_leader_runs_the_script(tmp_path):
    with LocalReplicated(tmp_path, "--busy-reply-threshold", "100") as group:
        leader, follower = group.leader(), group.followers()[0]
        with follower.raw_client() as client, leader.raw_client() as other:
            script = ["EVAL", ENDLESS_AT_ONE_NODE, "1", "rows", str(leader.port)]
            client.send_all("RPUSH rows first", script, "RENAME rows report")
            wait_until(lambda: str(other.call("GET", "k")).startswith("BUSY"))
            leader.stop()
            assert client.replies(3) == [1, 2, b"OK"]
        assert follower.call("LRANGE", "report", "0", "-1") == [b"first", b"second"]
