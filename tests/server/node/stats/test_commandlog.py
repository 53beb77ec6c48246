"""COMMANDLOG records requests and replies with their size on the wire."""

from respkv.data.wire.run import encode_command
from tests.harness.long_threshold import lowered_threshold
from tests.harness.simulated import SimulatedReplicatedCluster


def test_only_the_large_calls_of_a_pipeline_are_logged() -> None:
    options = "--commandlog-request-larger-than", "100", "--commandlog-reply-larger-than", "100"
    with SimulatedReplicatedCluster(*options) as cluster:
        node, value = cluster.followers()[0], b"x" * 100

        def logged(kind: str) -> list[list[object]]:
            return [entry[2:4] for entry in node.call("COMMANDLOG", "GET", "-1", kind)]

        write, read, login = [b"SET", b"k", value], [b"GET", value], [b"AUTH", b"u", value]
        node.pipeline(
            "COMMANDLOG RESET large-reply", "SET a 1", write, "GET a", "GET k", read, login
        )
        assert logged("large-reply") == [[108, [b"GET", b"k"]]]
        assert logged("large-request") == [
            [len(encode_command(login)), [b"AUTH", b"(redacted)", b"(redacted)"]],
            [len(encode_command(read)), read],
            [len(encode_command(write)), write],
        ]
        node.call("RPUSH", "list", *[value] * 50)
        with lowered_threshold(True):  # the reply is streamed
            node.call("LRANGE", "list", "0", "-1")
        assert logged("large-reply")[0] == [5 + 50 * 108, [b"LRANGE", b"list", b"0", b"-1"]]
