"""CLIENT UNBLOCK and CLIENT PAUSE: what other clients are told, as redis-server tells it."""

import re
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.commands.reference import RawConnection, split
from tests.harness.wait import wait_until
from tests.node.test_against_redis import Sockets, sockets

pytestmark = pytest.mark.system

__all__ = ["sockets"]

NULL = b"*-1\r\n"
UNBLOCKED = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"


class Pair:
    """A client that waits, and one that looks after it."""

    def __init__(self, path: Path, stack: ExitStack) -> None:
        self.waiting = stack.enter_context(closing(RawConnection(path)))
        self.admin = stack.enter_context(closing(RawConnection(path)))
        self.admin.call([b"FLUSHALL"])
        self.id = self.waiting.call([b"CLIENT", b"ID"])[1:-2].decode()

    def wait(self, line: str) -> None:
        """Have one send a call, and return once CLIENT LIST shows that it waits."""
        name = line.split()[0].lower()
        self.waiting.send(split(line))
        wait_until(lambda: self.is_blocked_in(name))

    def is_blocked_in(self, name: str) -> bool:
        """Return whether CLIENT LIST shows that it waits in that command."""
        shown = self.admin.call([b"CLIENT", b"LIST", b"ID", self.id.encode()]).decode()
        return re.search(rf"flags=\w*b.* cmd={name} ", shown) is not None

    def together(self, *lines: str) -> list[bytes]:
        """Send commands at once and return their replies."""
        return self.admin.call_all([split(line.replace("$ID", self.id)) for line in lines])


@pytest.mark.parametrize("line", ["BLPOP k 0", "XREAD BLOCK 0 STREAMS k $", "WAIT 1 0"])
def test_who_is_shown_as_blocked_can_be_unblocked(sockets: Sockets, line: str) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            for _ in range(20):
                pair.wait(line)
                assert pair.together("CLIENT UNBLOCK $ID") == [b":1\r\n"]
                assert pair.waiting.reply() in (NULL, b":0\r\n")
                pair.wait(line)
                assert pair.together("CLIENT UNBLOCK $ID ERROR") == [b":1\r\n"]
                assert pair.waiting.reply() == UNBLOCKED


def test_it_tells_who_was_first(sockets: Sockets) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            for _ in range(20):
                pair.wait("BLPOP k 0")
                replies = pair.together("RPUSH k v", "CLIENT UNBLOCK $ID", "LLEN k")
                assert replies == [b":1\r\n", b":0\r\n", b":0\r\n"]
                assert pair.waiting.reply() == b"*2\r\n$1\r\nk\r\n$1\r\nv\r\n"
                pair.wait("BLPOP k 0")
                replies = pair.together("CLIENT UNBLOCK $ID", "RPUSH k v", "LPOP k")
                assert replies == [b":1\r\n", b":1\r\n", b"$1\r\nv\r\n"]
                assert pair.waiting.reply() == NULL


def test_it_does_so_in_a_transaction(sockets: Sockets) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            pair.wait("BLPOP k 0")
            replies = pair.together("MULTI", "CLIENT UNBLOCK $ID", "PING", "EXEC")
            assert replies[-1] == b"*2\r\n:1\r\n+PONG\r\n"
            assert pair.waiting.reply() == NULL


def test_a_paused_client_counts_as_blocked(sockets: Sockets) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            pair.together("CLIENT PAUSE 60000 WRITE")
            pair.wait("SET k v")
            assert b"blocked_clients:1\r\n" in pair.together("INFO clients")[0]
            pair.together("CLIENT UNPAUSE")
            assert pair.waiting.reply() == b"+OK\r\n"
            assert b"blocked_clients:0\r\n" in pair.together("INFO clients")[0]


def test_unblocking_leaves_a_paused_client_alone(sockets: Sockets) -> None:
    """redis-server 7.0.15 ends with an assertion there; later versions answer 0."""
    with ExitStack() as stack:
        pair = Pair(sockets[1], stack)
        pair.together("CLIENT PAUSE 60000 WRITE")
        pair.wait("BLPOP k 0")
        assert pair.together("CLIENT UNBLOCK $ID", "CLIENT UNPAUSE") == [b":0\r\n", b"+OK\r\n"]
        pair.together("RPUSH k v")
        assert pair.waiting.reply() == b"*2\r\n$1\r\nk\r\n$1\r\nv\r\n"


SCRIPTS = [
    ("#!lua flags=no-writes\nreturn 1", True),
    ("#!lua flags=no-writes,allow-stale\nreturn 1", True),
    ("#!lua\nreturn 1", False),
    ("return 1", False),
]


@pytest.mark.parametrize(("text", "runs"), SCRIPTS)
def test_a_pause_of_writes_holds_the_scripts_that_may_write(
    sockets: Sockets, text: str, runs: bool
) -> None:
    for path in sockets:
        with ExitStack() as stack:
            pair = Pair(path, stack)
            sha = pair.admin.call([b"SCRIPT", b"LOAD", text.encode()]).split(b"\r\n")[1]
            calls = [[b"EVAL", text.encode(), b"0"], [b"EVALSHA", sha, b"0"]]
            pair.together("CLIENT PAUSE 60000 WRITE")
            for call in calls:
                pair.waiting.send(call)
            if not runs:
                wait_until(lambda pair=pair: pair.is_blocked_in("eval"))
                assert not pair.waiting.has_reply()
                pair.together("CLIENT UNPAUSE")
            assert [pair.waiting.reply() for _ in calls] == [b":1\r\n"] * 2
            pair.together("CLIENT UNPAUSE")
