"""After a standalone server's wall clock is corrected, all commands still use Unix time."""

from typing import Any

import hiredis
import pytest

from respkv.base.clock import SeededRng
from respkv.data.commands.arguments import INT64_MAX
from respkv.data.commands.generic.expire import pexpiretime
from respkv.data.keyspace.snapshots.state import dump_state, load_state
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient

DAY_MS = 86_400_000


class Server(OneVoter):
    """A sole voter whose wall clock is `skew_ms` ahead of its monotonic clock."""

    def __init__(self, disk: FaultyDisk | None = None, skew_ms: int = 0) -> None:
        self.skew_ms = skew_ms
        super().__init__(disk or FaultyDisk(SeededRng(1)))

    def now_ms(self) -> int:
        return self.now + self.skew_ms

    def call(self, *words: object) -> Any:
        client, reader = RecordingClient(), hiredis.Reader()
        self.write(client, *[each if type(each) is bytes else str(each).encode() for each in words])
        reader.feed(b"".join(client.replies))
        return reader.gets()


@pytest.fixture(params=[30 * DAY_MS, -30 * DAY_MS], ids=["forward", "back"])
def corrected(request):
    """Return a server whose clock has just jumped, with a key and a pending entry from before."""
    server = Server()
    server.call("SET", "old", "", "PX", 5000)
    server.call("SET", "expired", "", "PX", 50)
    server.call("XGROUP", "CREATE", "stream", "group", "0", "MKSTREAM")
    server.call("XADD", "stream", "1-1", "field", "value")
    server.call("XREADGROUP", "GROUP", "group", "consumer", "STREAMS", "stream", ">")
    server.tick()
    server.skew_ms = request.param
    return server


def test_existing_keys_keep_their_remaining_time(corrected):
    assert corrected.call("PTTL", "old") == 4900
    assert corrected.call("PEXPIRETIME", "old") == corrected.now_ms() + 4900
    assert corrected.call("EXISTS", "expired") == 0
    corrected.now += 4901
    assert corrected.call("EXISTS", "old") == 0


def test_new_deadlines_use_the_corrected_clock(corrected):
    at_ms = corrected.now_ms() + 900
    payload = corrected.call("DUMP", "old")
    for command in (
        ("SET", "key", "", "PXAT", at_ms),
        ("SET", "key", "", "EXAT", at_ms // 1000),
        ("SET", "key", "", "PX", 900),
        ("PSETEX", "key", 900, ""),
        ("GETEX", "key", "PXAT", at_ms),
        ("PEXPIREAT", "key", at_ms, "LT"),
        ("PEXPIRE", "key", 900),
        ("RESTORE", "key", at_ms, payload, "REPLACE", "ABSTTL"),
        ("RESTORE", "key", 900, payload, "REPLACE"),
    ):
        corrected.call("SET", "key", "", "EX", 100)
        corrected.call(*command)
        assert corrected.call("PTTL", "key") == 900, command
        assert corrected.call("PEXPIRETIME", "key") == at_ms, command
    corrected.call("PEXPIREAT", "key", corrected.now_ms())
    assert corrected.call("EXISTS", "key") == 0


def test_a_snapshot_has_the_corrected_time(corrected):
    corrected.tick()
    loaded = load_state(dump_state(corrected.replica.keyspace))
    assert pexpiretime(loaded, [b"PEXPIRETIME", b"old"]) == corrected.now_ms() + 4800


def test_the_latest_deadline_survives_corrections_and_a_snapshot(corrected):
    corrected.call("PEXPIREAT", "old", INT64_MAX)
    corrected.replica.reload()
    assert corrected.call("PEXPIRETIME", "old") == INT64_MAX
    assert 0 < corrected.call("PTTL", "old") < INT64_MAX
    corrected.skew_ms += DAY_MS
    assert corrected.call("PEXPIRETIME", "old") == INT64_MAX


def test_streams_have_ids_in_unix_time_and_keep_their_idle_times(corrected):
    now_ms = corrected.now_ms()
    assert corrected.call("XADD", "stream", "*", "field", "value") == b"%d-0" % now_ms
    assert corrected.call("XPENDING", "stream", "group", "-", "+", 1)[0][2] == 100
    corrected.call("XCLAIM", "stream", "group", "consumer", 0, "1-1", "TIME", now_ms - 700)
    assert corrected.call("XPENDING", "stream", "group", "-", "+", 1)[0][2] == 700
    shown = str(corrected.call("XINFO", "STREAM", "stream", "FULL"))
    assert shown.count(f", {now_ms - 700}, ") == 2
    assert f"b'seen-time', {now_ms}," in shown


def test_a_dump_carries_unix_time_between_servers(corrected):
    other = Server(skew_ms=corrected.skew_ms)
    other.tick()
    for source, target in (corrected, other), (other, corrected):
        target.call("RESTORE", "stream", 0, source.call("DUMP", "stream"), "REPLACE")
        assert target.call("XPENDING", "stream", "group", "-", "+", 1)[0][2] == 100
        assert target.call("XINFO", "CONSUMERS", "stream", "group")[0][5] == 100


def test_downtime_counts_after_a_correction(corrected):
    corrected.tick()
    restarted = Server(corrected.disk.after_power_loss(), corrected.skew_ms + 3000)
    assert restarted.call("PTTL", "old") == 2000


def test_a_reboot_with_a_clock_set_back_takes_absolute_deadlines_as_they_are():
    server = Server(skew_ms=30 * DAY_MS)
    server.call("SET", "old", "", "PX", 5000)
    restarted = Server(server.disk.after_power_loss())
    restarted.call("SET", "new", "", "PXAT", restarted.now_ms() + 900)
    assert [restarted.call("PTTL", key) for key in ("old", "new")] == [5000, 900]


@pytest.mark.parametrize("skew_ms", [-500, 500])
def test_a_small_difference_is_slewed_away_however_rarely_the_clock_is_read(skew_ms):
    server = Server()
    server.skew_ms = skew_ms
    for _ in range(6):
        server.now += 1000
        entry_id = server.call("XADD", "stream", "*", "field", "value")
    assert entry_id == b"%d-0" % server.now_ms()
