"""Text from a client never ends a reply, a line of INFO or a log line early."""

import re

import pytest

from respkv.data.commands.table import INTERNAL, TABLE
from tests.harness.client import BytesClient, Client
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster

TEXT = b"1\r\n+FORGED\r\n"
# These end the connection or its replies, reply more than once, or need a real process.
LEFT_OUT = re.compile(
    rb"QUIT|SHUTDOWN|MONITOR|.*SUBSCRIBE|.*SYNC|.*SAVE|BGREWRITEAOF|MULTI|RESPKV.*"
)


@pytest.mark.parametrize(
    ("result", "reply"),
    [
        ("{big_number=ARGV[1]}", b"(1  +FORGED  \r\n"),
        ("{ok=ARGV[1]}", b"+1  +FORGED  \r\n"),
        ("redis.status_reply(ARGV[1])", b"+1  +FORGED  \r\n"),
        ("{{err=ARGV[1]}}", b"*1\r\n-1  +FORGED\r\n"),
        ("{verbatim_string={format='a', string='b'}}", b"=5\r\na  :b\r\n"),
        ("{verbatim_string={format='markdown', string='b'}}", b"=5\r\nmar:b\r\n"),
    ],
)
def test_a_scripts_result_is_one_reply(server: ServerProcess, result: str, reply: bytes) -> None:
    with BytesClient(server.port) as client:
        client.call([b"HELLO", b"3"])
        assert client.call([b"EVAL", b"return " + result.encode(), b"0", TEXT]) == reply
        assert client.call([b"PING"]) == b"+PONG\r\n"


@pytest.mark.slow
def test_every_command_has_one_reply_whatever_its_arguments() -> None:
    with SimulatedReplicatedCluster() as cluster, cluster.followers()[0].raw_client() as client:
        for top in TABLE.values():
            for command in top.subcommands.values() if top.subcommands else [top]:
                if command.flags & INTERNAL or LEFT_OUT.fullmatch(command.name):
                    continue
                words = command.name.split(b"|")
                argv = [*words, *[TEXT] * max(abs(command.arity) - len(words), command.arity < 0)]
                assert client.pipeline(argv, ["ECHO", "end"])[1] == b"end", argv
        for listing in ("INFO everything", "CLIENT LIST"):
            assert b"\n+FORGED" not in client.pipeline(listing)[0]


def test_a_script_cannot_forge_a_log_line(server: ServerProcess) -> None:
    with Client(server.port) as client:
        client.call("EVAL", "redis.log(redis.LOG_WARNING, ARGV[1])", "0", TEXT + b"\x1b[2J")
    assert " WARNING 1\\r\\n+FORGED\\r\\n\\x1b[2J\n" in server.log_text()
