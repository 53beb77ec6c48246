"""A link that breaks at any byte gives the replies and the data of a direct connection."""

import pytest

from respkv.data.wire.run import encode_command
from respkv.proxy.frames import Frames
from tests.harness.simulated import SimulatedServer
from tests.proxy.simulated import SimulatedProxy

VALUES = {
    "A": b"a\r\nb",
    "B": b"\r\n$1\r\n*2\r\n-KILLED x\r\n",
    "C": b"\x00\xff\n\r",
    "E": b"",
}
PIPELINES = {
    "strings": """
        SET k A; GET k; APPEND k B; PING; INCR n; INCR k; PUBLISH c C; INCR n; MGET k n x; SET e E;
        GETDEL k; ECHO B; INCRBYFLOAT f 1.5; GET e
        """,
    "transactions": """
        MULTI; INCR n; RPUSH l A B; PUBLISH c C; LRANGE l 0 -1; PING; EXEC; GET n; MULTI; INCR n;
        DISCARD; MULTI; GET n; EXEC; MULTI; INCR n; EXEC IFEQ n 1; MULTI; INCR n; EXEC IFEQ n 1;
        INCR n; MULTI; INCR n; GET; EXEC
        """,
    "settings and pops": """
        RPUSH l A B C E; BLPOP l 0; SELECT 1; HSET h A B; HELLO 3 SETNAME me; HGETALL h;
        ZADD z 1.5 C; BZPOPMIN z 1; SELECT 0; BLMOVE l m LEFT LEFT 1; CLIENT GETNAME;
        EVAL return(redis.call('INCR',KEYS[1])) 1 n; RPUSH celery A B; BRPOP celery 1; LLEN celery
        """,
}
CONTENTS = "SELECT 1; HGETALL h; SELECT 0; MGET k n f e; LRANGE l 0 -1; LRANGE m 0 -1; FLUSHALL"


def encoded(pipeline: str) -> list[bytes]:
    lines = [line.split() for line in pipeline.split(";")]
    return [encode_command([VALUES.get(word, word.encode()) for word in each]) for each in lines]


def exchange(socket, pipeline: str) -> list[bytes]:
    """Return the bytes of each reply, except that of HELLO, which has the connection's id."""
    requests, frames, replies = encoded(pipeline), Frames(), []
    socket.sendall(b"".join(requests))
    while len(replies) < len(requests):
        data = socket.recv(1 << 16)
        assert data, f"closed after {replies}"
        replies += frames.feed(data)
    return [reply for reply in replies if b"proto" not in reply]


def break_everywhere(pipeline: str, budget: str, stride: int) -> None:
    with SimulatedServer() as server:
        proxy, node = SimulatedProxy(server), server.nodes[0]
        observer = node.connect()
        expected = exchange(node.connect(), pipeline), exchange(observer, CONTENTS)
        assert (exchange(proxy.socket(), pipeline), exchange(observer, CONTENTS)) == expected
        size = len(proxy.link.sent if budget == "requests_left" else proxy.link.received)
        for at in range(0, size + 1, stride):
            with proxy.socket() as socket:
                count = len(proxy.links)

                def limit(link, at=at, count=count) -> None:
                    if len(proxy.links) == count + 1:
                        setattr(link, budget, at)

                proxy.on_link = limit
                replies = exchange(socket, pipeline)
            assert (replies, exchange(observer, CONTENTS)) == expected, f"broken at byte {at}"
            proxy.links[count].reset()
        assert proxy.report.seals > 0


@pytest.mark.parametrize("budget", ["requests_left", "replies_left"])
@pytest.mark.parametrize("name", PIPELINES)
def test_a_sample_of_bytes(name: str, budget: str) -> None:
    break_everywhere(PIPELINES[name], budget, 47 if budget == "requests_left" else 13)


@pytest.mark.slow
@pytest.mark.parametrize("budget", ["requests_left", "replies_left"])
@pytest.mark.parametrize("name", PIPELINES)
def test_every_byte(name: str, budget: str) -> None:
    break_everywhere(PIPELINES[name], budget, 1)


def test_frames_end_at_the_same_bytes_however_the_stream_is_cut() -> None:
    frames = [
        b"+OK\r\n", b"$4\r\na\r\nb\r\n", b"*2\r\n*0\r\n%1\r\n$0\r\n\r\n_\r\n", b"$-1\r\n", b"*-1\r\n",
        b"|1\r\n+a\r\n:1\r\n=5\r\ntxt:\n\r\n", b">1\r\n~1\r\n,1.5\r\n",
    ]  # fmt: skip
    stream = b"".join(frames)
    for size in range(1, len(stream) + 1):
        splitter = Frames()
        chunks = [stream[at : at + size] for at in range(0, len(stream), size)]
        assert [frame for chunk in chunks for frame in splitter.feed(chunk)] == frames
        assert splitter.held_bytes == 0
