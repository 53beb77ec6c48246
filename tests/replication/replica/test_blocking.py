"""Blocked calls are replicated state: equal on all replicas, in snapshots, valid for one term."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.clock import SeededRng
from respkv.base.entry import COMMANDS, NOOP, Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.replication.replica.one_voter import OneVoter, RecordingClient


def apply(keyspace: Keyspace, term: int, index: int, *lines: str) -> list[object]:
    """Apply an entry of these commands, and return the replies to blocked calls."""
    payload = b"".join([encode_command(line.encode().split()) for line in lines])
    kind = COMMANDS if lines else NOOP
    apply_entry(keyspace, Entry(term, index, 1_000 * index, payload, kind))
    return [(call_id, repr(reply)) for call_id, reply in keyspace.blocked.answered]


def test_a_snapshot_preserves_blocked_calls() -> None:
    original = Keyspace()
    apply(original, 1, 1, "BLPOP k other 0", "SELECT 1", "BLMOVE k t LEFT RIGHT 5", "SET s v")
    apply(original, 1, 2, "BLMPOP 0 2 k other LEFT COUNT 2")
    loaded = load_state(list(dump_state(original)))
    assert state_digest(loaded) == state_digest(original)
    for keyspace in (original, loaded):
        served = apply(keyspace, 1, 3, "RPUSH k a b c d", "SELECT 1", "RPUSH k x y")
        assert [call_id for call_id, _ in served] == [(1, 0), (2, 0), (1, 1)]
        assert not keyspace.blocked.by_id
    assert state_digest(loaded) == state_digest(original)
    original.select(0)
    assert original.lookup(b"k").all() == [b"d"]


def test_a_new_term_unblocks_all_calls_before_any_push() -> None:
    keyspace = Keyspace()
    apply(keyspace, 1, 1, "BLPOP k 0", "BLMOVE k t LEFT LEFT 0")
    loaded = load_state(list(dump_state(keyspace)))
    for each in (keyspace, loaded):
        answered = apply(each, 2, 2, "RPUSH k x")
        assert [call_id for call_id, _ in answered] == [(1, 0), (1, 1)]
        assert all("Unblocked" in reply for _, reply in answered)
        assert not each.blocked.by_id
        assert each.lookup_unpacked(b"k").all() == [b"x"]
    assert state_digest(loaded) == state_digest(keyspace)


def test_the_digest_covers_blocked_calls() -> None:
    lines = ["BLPOP k 0", "BRPOP k 0", "BLPOP k l 0", "BLPOP k 1", "BLMPOP 0 1 k LEFT", "DEL k"]
    digests = set()
    for line in lines:
        keyspace = Keyspace()
        apply(keyspace, 1, 1, line)
        digests.add(state_digest(keyspace))
    assert len(digests) == len(lines)


keys = st.sampled_from(["k1", "k2", "k3"])
waits = st.one_of(
    st.tuples(keys, keys).map(lambda two: f"BLPOP {two[0]} {two[1]} 0"),
    st.tuples(keys, keys).map(lambda two: f"BLMOVE {two[0]} {two[1]} LEFT RIGHT 0"),
    st.tuples(keys, keys).map(lambda two: f"BLMPOP 0 2 {two[0]} {two[1]} RIGHT COUNT 2"),
)
changes = st.one_of(
    keys.map(lambda key: f"RPUSH {key} a b c"),
    keys.map(lambda key: f"SET {key} v"),
    keys.map(lambda key: f"DEL {key}"),
    st.tuples(keys, keys).map(lambda two: f"LMOVE {two[0]} {two[1]} LEFT RIGHT"),
    st.tuples(st.integers(1, 30), st.integers(0, 2)).map(
        lambda call_id: f"RESPKV.UNPARK {call_id[0]} {call_id[1]} TIMEOUT"
    ),
)
entries = st.lists(
    st.tuples(
        st.booleans(),  # whether a new term begins
        st.lists(st.one_of(waits, changes), max_size=3),
    ),
    max_size=30,
)


@pytest.mark.slow
@settings(max_examples=150, deadline=None)
@given(entries, st.integers(0, 30))
def test_replicas_agree_wherever_one_began_with_a_snapshot(
    history: list[tuple[bool, list[str]]], snapshot_at: int
) -> None:
    original, other = Keyspace(), Keyspace()
    term = 1
    for index, (new_term, lines) in enumerate(history, 1):
        if index == snapshot_at:
            other = load_state(list(dump_state(original)))
        term += new_term
        replies = apply(original, term, index, *lines)
        assert apply(other, term, index, *lines) == replies
    assert state_digest(other) == state_digest(original)


def test_a_restart_drops_blocked_calls_and_keeps_the_element() -> None:
    disk = FaultyDisk(SeededRng(1))
    node = OneVoter(disk)
    waiting, pushing = RecordingClient(), RecordingClient()
    node.write(waiting, b"BLPOP", b"k", b"0")
    node.write(waiting, b"SET", b"behind", b"1")
    assert waiting.replies == [b"+OK\r\n"]  # the connection, not the log, holds back later commands
    again = OneVoter(disk.after_power_loss())
    again.write(pushing, b"RPUSH", b"k", b"x")
    again.write(pushing, b"LPOP", b"k")
    assert pushing.replies == [b":1\r\n", b"$1\r\nx\r\n"]


def test_a_blocked_call_is_answered_only_once() -> None:
    node = OneVoter(FaultyDisk(SeededRng(1)))
    clients = [RecordingClient() for _ in range(4)]
    for client in clients:
        node.write(client, b"BLPOP", b"k", b"1")
    clients[0].waits[0].end(b"TIMEOUT")
    clients[1].waits[0].end(b"GONE")
    clients[2].waits[0].end(b"ERROR")
    pushing = RecordingClient()
    node.write(pushing, b"RPUSH", b"k", b"x", b"y")
    for client in clients:
        client.waits[0].end(b"TIMEOUT")
    node.turns()
    unblocked = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"
    served = b"*2\r\n$1\r\nk\r\n$1\r\nx\r\n"
    assert [client.replies for client in clients] == [[b"*-1\r\n"], [], [unblocked], [served]]
    node.write(pushing, b"LPOP", b"k")
    assert pushing.replies == [b":2\r\n", b"$1\r\ny\r\n"]


def test_a_timeout_that_races_with_a_push_loses_no_element() -> None:
    """The timeout and the push share one entry: the first wins, and the element is not lost."""
    for push_first in (True, False):
        node = OneVoter(FaultyDisk(SeededRng(1)))
        waiting, pushing = RecordingClient(), RecordingClient()
        node.write(waiting, b"BLPOP", b"k", b"1")
        if not push_first:
            waiting.waits[0].end(b"TIMEOUT")
        node.submit(pushing, b"RPUSH", b"k", b"x")
        if push_first:
            waiting.waits[0].end(b"TIMEOUT")
        node.turns()
        node.write(pushing, b"LPOP", b"k")
        if push_first:
            assert waiting.replies == [b"*2\r\n$1\r\nk\r\n$1\r\nx\r\n"]
            assert pushing.replies == [b":1\r\n", b"$-1\r\n"]
        else:
            assert waiting.replies == [b"*-1\r\n"]
            assert pushing.replies == [b":1\r\n", b"$1\r\nx\r\n"]
