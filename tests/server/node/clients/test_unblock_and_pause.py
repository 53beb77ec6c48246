"""CLIENT UNBLOCK and CLIENT PAUSE behave as in redis-server."""

import re
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.data.commands.reference import split
from tests.harness.client import BytesClient
from tests.harness.wait import wait_until
from tests.server.node.sessions import Sockets

pytestmark = pytest.mark.system


NULL = b"*-1\r\n"
UNBLOCKED = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"


class Pair:
    """A client that blocks, and an admin client that controls it."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self.waiting = stack.enter_context(BytesClient(path))
        self.admin = stack.enter_context(BytesClient(path))
        self.admin.call([b"FLUSHALL"])
        self.id = self.waiting.call([b"CLIENT", b"ID"])[1:-2].decode()

    def wait(self, line: str) -> None:
        """Send a command from the blocking client, and wait until CLIENT LIST shows it blocked."""
        name = line.split()[0].lower()
        self.waiting.send(split(line))
        wait_until(lambda: self.is_blocked_in(name))

    def is_blocked_in(self, name: str) -> bool:
        """Return whether CLIENT LIST shows the client as blocked in that command."""
        shown = self.admin.call([b"CLIENT", b"LIST", b"ID", self.id.encode()]).decode()
        return re.search(rf"flags=\w*b.* cmd={name} ", shown) is not None

    def pipeline(self, *lines: str) -> list[bytes]:
        """Send a pipeline from the admin client and return the replies."""
        return self.admin.pipeline(*[split(line.replace("$ID", self.id)) for line in lines])


@pytest.mark.parametrize("line", ["BLPOP k 0", "XREAD BLOCK 0 STREAMS k $", "WAIT 1 0"])
def test_a_client_listed_as_blocked_can_be_unblocked(sockets: Sockets, line: str) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            for _ in range(20):
                pair.wait(line)
                assert pair.pipeline("CLIENT UNBLOCK $ID") == [b":1\r\n"]
                assert pair.waiting.reply() in (NULL, b":0\r\n")
                pair.wait(line)
                assert pair.pipeline("CLIENT UNBLOCK $ID ERROR") == [b":1\r\n"]
                assert pair.waiting.reply() == UNBLOCKED


def test_unblock_and_push_take_effect_in_pipeline_order(sockets: Sockets) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            for _ in range(20):
                pair.wait("BLPOP k 0")
                replies = pair.pipeline("RPUSH k v", "CLIENT UNBLOCK $ID", "LLEN k")
                assert replies == [b":1\r\n", b":0\r\n", b":0\r\n"]
                assert pair.waiting.reply() == b"*2\r\n$1\r\nk\r\n$1\r\nv\r\n"
                pair.wait("BLPOP k 0")
                replies = pair.pipeline("CLIENT UNBLOCK $ID", "RPUSH k v", "LPOP k")
                assert replies == [b":1\r\n", b":1\r\n", b"$1\r\nv\r\n"]
                assert pair.waiting.reply() == NULL


def test_unblock_works_in_a_transaction(sockets: Sockets) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            pair.wait("BLPOP k 0")
            replies = pair.pipeline("MULTI", "CLIENT UNBLOCK $ID", "PING", "EXEC")
            assert replies[-1] == b"*2\r\n:1\r\n+PONG\r\n"
            assert pair.waiting.reply() == NULL


def test_a_paused_client_counts_as_blocked(sockets: Sockets) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            pair.pipeline("CLIENT PAUSE 60000 WRITE")
            pair.wait("SET k v")
            assert b"blocked_clients:1\r\n" in pair.pipeline("INFO clients")[0]
            pair.pipeline("CLIENT UNPAUSE")
            assert pair.waiting.reply() == b"+OK\r\n"
            assert b"blocked_clients:0\r\n" in pair.pipeline("INFO clients")[0]


def test_unblocking_leaves_a_paused_client_alone(sockets: Sockets) -> None:
    """redis-server 7.0.15 crashes on an assertion here; later versions reply 0."""
    with ExitStack() as stack:
        pair = Pair(sockets[1], stack)
        pair.pipeline("CLIENT PAUSE 60000 WRITE")
        pair.wait("BLPOP k 0")
        assert pair.pipeline("CLIENT UNBLOCK $ID", "CLIENT UNPAUSE") == [b":0\r\n", b"+OK\r\n"]
        pair.pipeline("RPUSH k v")
        assert pair.waiting.reply() == b"*2\r\n$1\r\nk\r\n$1\r\nv\r\n"


SCRIPTS = [
    ("#!lua flags=no-writes\nreturn 1", True),
    ("#!lua flags=no-writes,allow-stale\nreturn 1", True),
    ("#!lua\nreturn 1", False),
    ("return 1", False),
]


@pytest.mark.parametrize(("text", "runs"), SCRIPTS)
def test_a_write_pause_blocks_scripts_that_may_write(
    sockets: Sockets, text: str, runs: bool
) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            sha = pair.admin.call([b"SCRIPT", b"LOAD", text.encode()]).split(b"\r\n")[1]
            calls = [[b"EVAL", text.encode(), b"0"], [b"EVALSHA", sha, b"0"]]
            pair.pipeline("CLIENT PAUSE 60000 WRITE")
            for call in calls:
                pair.waiting.send(call)
            if not runs:
                wait_until(lambda pair=pair: pair.is_blocked_in("eval"))
                assert not pair.waiting.has_reply()
                pair.pipeline("CLIENT UNPAUSE")
            assert [pair.waiting.reply() for _ in calls] == [b":1\r\n"] * 2
            pair.pipeline("CLIENT UNPAUSE")
