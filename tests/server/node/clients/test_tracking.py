"""CLIENT TRACKING cases that the command scripts compared with redis-server cannot cover."""

import contextlib
import itertools
import random
import re
from pathlib import Path

import pytest

from tests.harness.client import BytesClient
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.server.node.sessions import Sockets

pytestmark = pytest.mark.system


def connect(path: Path) -> contextlib.closing[BytesClient]:
    connection = BytesClient(path)
    connection.call([b"HELLO", b"3"])
    return contextlib.closing(connection)


def pushes(connection: BytesClient) -> bytes:
    pushed, answer = b"", connection.call([b"PING"])
    while answer != b"+PONG\r\n":
        pushed += answer
        answer = connection.reply()
    return pushed


def wait_for_pushes(connection: BytesClient, count: int) -> bytes:
    """Wait for `count` invalidations, and return everything that was pushed."""
    pushed = bytearray()

    def have_arrived() -> bool:
        pushed.extend(pushes(connection))
        return pushed.count(b"invalidate") >= count

    wait_until(have_arrived)
    return bytes(pushed)


@pytest.fixture
def both(sockets: Sockets) -> Sockets:
    for path in sockets:
        with connect(path) as connection:
            connection.call([b"FLUSHALL"])
    return sockets


def test_a_key_that_expires_is_invalidated(both: Sockets) -> None:
    for path in both:
        with connect(path) as reader:
            reader.call([b"CLIENT", b"TRACKING", b"ON"])
            reader.call([b"MULTI"])  # so that the key is read before it expires, on any machine
            reader.call([b"SET", b"short", b"1", b"PX", b"20"])
            reader.call([b"GET", b"short"])
            assert reader.call([b"EXEC"]) == b"*2\r\n+OK\r\n$1\r\n1\r\n"
            assert wait_for_pushes(reader, 1) == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$5\r\nshort\r\n"


def test_a_full_table_evicts_keys_and_invalidates_them(both: Sockets) -> None:
    for path in both:
        with connect(path) as reader:
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"10"])
            reader.call([b"CLIENT", b"TRACKING", b"ON"])
            for number in range(30):
                reader.send([b"GET", b"key:%d" % number])
            wait_for_pushes(reader, 20)
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"1000000"])


def test_lowering_the_limit_evicts_keys_immediately(both: Sockets) -> None:
    for path in both:
        with connect(path) as reader:
            reader.call([b"CLIENT", b"TRACKING", b"ON"])
            for number in range(20):
                reader.call([b"GET", b"key:%d" % number])
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"1"])
            wait_for_pushes(reader, 19)
            assert b"tracking_total_keys:1\r\n" in reader.call([b"INFO", b"stats"])
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"1000000"])


def test_a_writer_receives_the_invalidation_after_its_reply(both: Sockets) -> None:
    push = b">2\r\n$10\r\ninvalidate\r\n*1\r\n$2\r\nto\r\n"
    script = b"return redis.call('RPUSH', KEYS[1], 'x')"
    for path in both:
        with connect(path) as reader, connect(path) as other:
            reader.call([b"CLIENT", b"TRACKING", b"ON"])
            for call, reply in (
                ([b"RPUSH", b"to", b"x"], b":1\r\n"),
                ([b"EVAL", script, b"1", b"to"], b":2\r\n"),
                ([b"BLMOVE", b"from", b"to", b"LEFT", b"LEFT", b"0"], b"$1\r\ny\r\n"),
            ):
                reader.call([b"LRANGE", b"to", b"0", b"-1"])
                reader.send(call)
                if call[0] == b"BLMOVE":
                    other.call([b"RPUSH", b"from", b"y"])
                assert [reader.reply(), reader.reply()] == [reply, push]


def test_a_client_cache_never_holds_a_stale_value(tmp_path: Path) -> None:
    """A cache that applies replies and pushes in arrival order ends up matching the server.

    Some reads and writes come from scripts, and some reads share a batch with a write.
    """
    path = tmp_path / "s"
    get, put = b"return redis.call('GET', KEYS[1])", b"return redis.call('SET', KEYS[1], ARGV[1])"
    names = [b"k%d" % number for number in range(7)]
    rng = random.Random(1)
    with (
        ServerProcess(tmp_path / "data", "--unixsocket", str(path)),
        connect(path) as reader,
        connect(path) as writer,
    ):
        reader.call([b"CLIENT", b"TRACKING", b"ON"])
        cached: dict[bytes, bytes] = {}
        for turn in range(300):
            pending: list[bytes] = []
            for name in rng.choices(names, k=5):
                value = b"%d" % turn
                writer.send(rng.choice([[b"SET", name, value], [b"EVAL", put, b"1", name, value]]))
                if rng.random() < 0.5:
                    reader.send([b"SET", b"own", value])
                    pending.append(b"own")
                name = rng.choice(names)
                reader.send(rng.choice([[b"GET", name], [b"EVAL", get, b"1", name]]))
                pending.append(name)
            for _ in range(5):
                writer.reply()
            reader.send([b"PING"])
            while (answer := reader.reply()) != b"+PONG\r\n":
                if answer.startswith(b">"):
                    cached.pop(answer.split(b"\r\n")[-2], None)
                else:
                    cached[pending.pop(0)] = answer
            cached.pop(b"own", None)
            for name, reply in cached.items():
                assert writer.call([b"GET", name]) == reply


def test_tracking_table_statistics_match_redis(both: Sockets) -> None:
    shown = []
    for path in both:
        with connect(path) as one, connect(path) as two:
            for reader in (one, two):
                reader.call([b"CLIENT", b"TRACKING", b"ON"])
                for key in (b"a", b"b", b"a"):
                    reader.call([b"GET", key])
            two.call([b"GET", b"c"])
            for argv in ([b"ECHO", b"x"], [b"SET", b"a", b"1"], [b"FLUSHALL"]):
                one.send(argv)
                pushes(one)
                stats = two.call([b"INFO", b"stats"])
                while stats.startswith(b">"):
                    stats = two.reply()
                shown.append([line for line in stats.splitlines() if b"tracking_total" in line])
    assert shown[:3] == shown[3:]


def test_prefix_overlap_errors_match_redis(both: Sockets) -> None:
    """At most two prefixes per call: Redis replies twice if a second and a third overlap."""
    rng = random.Random(1)
    scripts: list[list[list[bytes]]] = []
    for _ in range(300):
        calls = [[b"CLIENT", b"TRACKING", b"OFF"]]
        for _ in range(3):
            texts = [
                bytes(rng.choices(b"ab", k=rng.randint(0, 4))) for _ in range(rng.randint(0, 2))
            ]
            prefixes = [word for text in texts for word in (b"PREFIX", text)]
            calls += [[b"CLIENT", b"TRACKING", b"ON", b"BCAST", *prefixes]]
        scripts.append([*calls, [b"CLIENT", b"TRACKINGINFO"]])
    with connect(both[0]) as theirs, connect(both[1]) as ours:
        for calls in scripts:
            assert [ours.call(argv) for argv in calls] == [theirs.call(argv) for argv in calls]


def cpu_seconds(connection: BytesClient) -> float:
    """Return the server's CPU time, which other processes do not lengthen."""
    info = connection.call([b"INFO", b"cpu"])
    return sum(map(float, re.findall(rb"used_cpu_(?:sys|user):([\d.]+)", info)))


def seconds(connection: BytesClient, *calls: list[bytes]) -> float:
    """Return the server's CPU time for the last call, best of three rounds."""
    best = float("inf")
    for _ in range(3):
        for argv in calls:
            began = cpu_seconds(connection)
            reply = connection.call(argv)
            assert not reply.startswith(b"-")
        best = min(best, cpu_seconds(connection) - began)
    return best


def test_prefix_registration_scales_linearly(both: Sockets) -> None:
    """With pairwise comparison, ten times the prefixes would take a hundred times as long."""

    def tracking_on(count: int) -> list[bytes]:
        texts = [word for number in range(count) for word in (b"PREFIX", b"%06d" % number)]
        return [b"CLIENT", b"TRACKING", b"ON", b"BCAST", *texts]

    off = [b"CLIENT", b"TRACKING", b"OFF"]
    with connect(both[1]) as ours:
        assert seconds(ours, off, tracking_on(30_000)) < 40 * seconds(ours, off, tracking_on(3_000))


def test_insertion_into_a_full_table_is_independent_of_its_size(tmp_path: Path) -> None:
    path = tmp_path / "s"
    fresh = itertools.count()
    times = []
    with (
        ServerProcess(tmp_path / "data", "--unixsocket", str(path)),
        connect(path) as reader,
        connect(path) as meter,
    ):
        reader.call([b"CLIENT", b"TRACKING", b"ON"])
        for size in (1_000, 200_000):
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"%d" % size])
            took = []
            for _ in range(size // 1_000 + 5):
                began = cpu_seconds(meter)
                reader.send([b"MGET", *[b"%d" % next(fresh) for _ in range(1_000)]])
                while not reader.reply().startswith(b"*"):
                    pass
                took.append(cpu_seconds(meter) - began)
            times.append(min(took[-3:]))  # a round may include a tick or a collection
    assert times[1] < 10 * times[0]
