"""A write that blocks all nodes for longer than the election timeout."""

import pytest

from tests.harness.local_replicated import LocalReplicated

pytestmark = pytest.mark.system

STREAMS = [f"jobs{number}" for number in range(16)]
ENTRIES = 8_000  # in each


def test_a_group_read_of_a_whole_backlog_causes_no_election(tmp_path):
    with LocalReplicated(tmp_path, "--cache-memory", "4mb", default_timeout=True) as group:
        with group.leader().raw_client() as client:
            client.call("XGROUP", "CREATE", STREAMS[0], "g", "0", "MKSTREAM")
            for _ in range(ENTRIES // 100):
                client.pipeline(*[["XADD", STREAMS[0], "*", "job", b"x" * 1_000]] * 100)
            for name in STREAMS[1:]:
                assert client.call("COPY", STREAMS[0], name) == 1
        terms = [node.info("respkv")["term"] for node in group.nodes]
        with group.leader().raw_client() as client:
            read = ["XREADGROUP", "GROUP", "g", "c", "STREAMS", *STREAMS, *">" * len(STREAMS)]
            client.send_all("CLIENT REPLY SKIP", read, "PING")
            assert client.reply() == b"PONG"
        for each in group.clients:
            assert each.xpending(STREAMS[-1], "g")["pending"] == ENTRIES
        assert [node.info("respkv")["term"] for node in group.nodes] == terms
