"""CLIENT TRACKING and CLIENT UNBLOCK on three nodes, where replies come from many partitions."""

import socket
from collections.abc import Iterator

import hiredis
import pytest

from respkv.wire.run import encode_command
from tests.patience import PATIENCE_SECONDS, wait_until
from tests.processes.trio import Trio


class Connection:
    """A RESP3 connection that shows replies and pushes as they come."""

    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), PATIENCE_SECONDS)
        self._reader = hiredis.Reader()
        self.call(b"HELLO", b"3")

    def call(self, *words: bytes) -> object:
        """Send a command and return what comes next."""
        self.send(*words)
        return self.next()

    def send(self, *words: bytes) -> None:
        self.socket.sendall(encode_command([*words]))

    def next(self) -> object:
        while (reply := self._reader.gets()) is False:
            self._reader.feed(self.socket.recv(65_536))
        return reply


@pytest.fixture
def pair(trio: Trio) -> Iterator[tuple[Connection, Connection, bytes]]:
    """Two connections to a node, and a key that it leads."""
    node = trio.nodes[0]
    # It reads every copy here, also those that follow: a FLUSHALL applied later would be pushed.
    wait_until(lambda: node.call("RANDOMKEY") is None)
    first, second = Connection(node.port), Connection(node.port)
    yield first, second, trio.key_led_by(node)
    first.socket.close()
    second.socket.close()


def test_scripts_are_tracked_and_pushes_follow_replies(
    pair: tuple[Connection, Connection, bytes],
) -> None:
    reader, other, key = pair
    push = [b"invalidate", [key]]
    reader.call(b"CLIENT", b"TRACKING", b"ON")
    assert reader.call(b"EVAL", b"return redis.call('EXISTS', KEYS[1])", b"1", key) == 0
    other.call(b"SET", key, b"1")
    assert reader.next() == push
    script = b"return redis.call('SET', KEYS[1], ARGV[1])"
    for call in ([b"SET", key, b"2"], [b"EVAL", script, b"1", key, b"3"]):
        assert reader.call(b"EXISTS", key) == 1
        assert [reader.call(*call), reader.next()] == [b"OK", push]


def test_who_has_just_begun_to_wait_is_unblocked(
    pair: tuple[Connection, Connection, bytes],
) -> None:
    waiting, other, key = pair
    number = b"%d" % waiting.call(b"CLIENT", b"ID")
    for _ in range(20):
        waiting.send(b"BLPOP", key, b"0")
        while b"cmd=blpop" not in other.call(b"CLIENT", b"LIST", b"ID", number):
            pass
        assert other.call(b"CLIENT", b"UNBLOCK", number) == 1
        assert waiting.next() is None
