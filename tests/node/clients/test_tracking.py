"""CLIENT TRACKING beyond what a script against the reference can show."""

import contextlib
import itertools
import random
import time
from pathlib import Path

import pytest

from tests.commands.reference import RawConnection
from tests.conftest import ServerProcess
from tests.harness.wait import wait_until
from tests.node.test_against_redis import Sockets, sockets

pytestmark = pytest.mark.system

__all__ = ["sockets"]


def connect(path: Path) -> contextlib.closing[RawConnection]:
    connection = RawConnection(path)
    connection.call([b"HELLO", b"3"])
    return contextlib.closing(connection)


def pushes(connection: RawConnection) -> bytes:
    pushed, answer = b"", connection.call([b"PING"])
    while answer != b"+PONG\r\n":
        pushed += answer
        answer = connection.reply()
    return pushed


def wait_for_pushes(connection: RawConnection, count: int) -> bytes:
    """Return once so many invalidations have come."""
    pushed = bytearray()

    def have_come() -> bool:
        pushed.extend(pushes(connection))
        return pushed.count(b"invalidate") >= count

    wait_until(have_come)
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
            reader.call([b"MULTI"])  # it is read before its time has come, however slow we are
            reader.call([b"SET", b"short", b"1", b"PX", b"20"])
            reader.call([b"GET", b"short"])
            assert reader.call([b"EXEC"]) == b"*2\r\n+OK\r\n$1\r\n1\r\n"
            assert wait_for_pushes(reader, 1) == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$5\r\nshort\r\n"


def test_a_full_table_forgets_keys_and_says_so(both: Sockets) -> None:
    for path in both:
        with connect(path) as reader:
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"10"])
            reader.call([b"CLIENT", b"TRACKING", b"ON"])
            for number in range(30):
                reader.send([b"GET", b"key:%d" % number])
            wait_for_pushes(reader, 20)
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"1000000"])


def test_a_lower_limit_has_keys_forgotten_at_once(both: Sockets) -> None:
    for path in both:
        with connect(path) as reader:
            reader.call([b"CLIENT", b"TRACKING", b"ON"])
            for number in range(20):
                reader.call([b"GET", b"key:%d" % number])
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"1"])
            wait_for_pushes(reader, 19)
            assert b"tracking_total_keys:1\r\n" in reader.call([b"INFO", b"stats"])
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"1000000"])


def test_who_changes_a_key_hears_of_it_behind_the_reply(both: Sockets) -> None:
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


def test_a_reader_never_keeps_a_value_that_changed_unseen(tmp_path: Path) -> None:
    """A cache kept by replies and pushes in the order they come equals the truth in the end.

    Some reads are a script's, or ride in the batch of a write, and so may some writes.
    """
    path = tmp_path / "s"
    get, put = b"return redis.call('GET', KEYS[1])", b"return redis.call('SET', KEYS[1], ARGV[1])"
    names = [b"k%d" % number for number in range(7)]
    chance = random.Random(1)
    with (
        ServerProcess(tmp_path / "data", "--unixsocket", str(path)),
        connect(path) as reader,
        connect(path) as writer,
    ):
        reader.call([b"CLIENT", b"TRACKING", b"ON"])
        cached: dict[bytes, bytes] = {}
        for turn in range(300):
            asked: list[bytes] = []
            for name in chance.choices(names, k=5):
                value = b"%d" % turn
                writer.send(
                    chance.choice([[b"SET", name, value], [b"EVAL", put, b"1", name, value]])
                )
                if chance.random() < 0.5:
                    reader.send([b"SET", b"own", value])
                    asked.append(b"own")
                name = chance.choice(names)
                reader.send(chance.choice([[b"GET", name], [b"EVAL", get, b"1", name]]))
                asked.append(name)
            for _ in range(5):
                writer.reply()
            reader.send([b"PING"])
            while (answer := reader.reply()) != b"+PONG\r\n":
                if answer.startswith(b">"):
                    cached.pop(answer.split(b"\r\n")[-2], None)
                else:
                    cached[asked.pop(0)] = answer
            cached.pop(b"own", None)
            for name, reply in cached.items():
                assert writer.call([b"GET", name]) == reply


def test_what_the_table_holds_is_counted(both: Sockets) -> None:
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


def test_which_prefixes_overlap_is_said_as_in_redis(both: Sockets) -> None:
    """Two at once: where the second and the third overlap, Redis answers twice."""
    chance = random.Random(1)
    scripts: list[list[list[bytes]]] = []
    for _ in range(300):
        calls = [[b"CLIENT", b"TRACKING", b"OFF"]]
        for _ in range(3):
            texts = [
                bytes(chance.choices(b"ab", k=chance.randint(0, 4)))
                for _ in range(chance.randint(0, 2))
            ]
            prefixes = [word for text in texts for word in (b"PREFIX", text)]
            calls += [[b"CLIENT", b"TRACKING", b"ON", b"BCAST", *prefixes]]
        scripts.append([*calls, [b"CLIENT", b"TRACKINGINFO"]])
    with connect(both[0]) as theirs, connect(both[1]) as ours:
        for calls in scripts:
            assert [ours.call(argv) for argv in calls] == [theirs.call(argv) for argv in calls]


def seconds(connection: RawConnection, *calls: list[bytes]) -> float:
    """Return how long the last of some calls takes, at best of three rounds."""
    best = float("inf")
    for _ in range(3):
        for argv in calls:
            began = time.perf_counter()
            reply = connection.call(argv)
            assert not reply.startswith(b"-")
        best = min(best, time.perf_counter() - began)
    return best


def test_prefixes_take_time_as_they_are_many(both: Sockets) -> None:
    """Ten times as many would take a hundred times as long if each were compared with each."""

    def asking(count: int) -> list[bytes]:
        texts = [word for number in range(count) for word in (b"PREFIX", b"%06d" % number)]
        return [b"CLIENT", b"TRACKING", b"ON", b"BCAST", *texts]

    off = [b"CLIENT", b"TRACKING", b"OFF"]
    with connect(both[1]) as ours:
        assert seconds(ours, off, asking(30_000)) < 40 * seconds(ours, off, asking(3_000))


def test_a_full_table_takes_keys_as_quickly_whatever_its_size(tmp_path: Path) -> None:
    path = tmp_path / "s"
    fresh = itertools.count()
    times = []
    with ServerProcess(tmp_path / "data", "--unixsocket", str(path)), connect(path) as reader:
        reader.call([b"CLIENT", b"TRACKING", b"ON"])
        for size in (1_000, 200_000):
            reader.call([b"CONFIG", b"SET", b"tracking-table-max-keys", b"%d" % size])
            took = []
            for _ in range(size // 1_000 + 5):
                began = time.perf_counter()
                reader.send([b"MGET", *[b"%d" % next(fresh) for _ in range(1_000)]])
                while not reader.reply().startswith(b"*"):
                    pass
                took.append(time.perf_counter() - began)
            times.append(min(took[-3:]))  # either process may stand still during one
    assert times[1] < 10 * times[0]
