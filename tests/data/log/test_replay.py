"""Log replay applies an entry completely and deterministically, or refuses it."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from respkv.base.entry import Entry
from respkv.base.errors import InvariantViolation
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry

# Arguments that look like RESP framing could mislead an optimised parser.
TRICKY = st.lists(
    st.sampled_from([b"\r\n", b"*1", b"$4", b"$0", b"PING", b"\r", b"\n", b"", b"x" * 1500]),
    max_size=6,
).map(b"".join)
ARGV = st.lists(st.one_of(TRICKY, st.binary(max_size=30)), min_size=1, max_size=18)


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(st.lists(ARGV, min_size=1, max_size=4), st.data())
def test_a_truncated_payload_is_refused(commands: list[list[bytes]], data: st.DataObject) -> None:
    payload = b"".join(map(encode_command, commands))
    last = len(encode_command(commands[-1]))
    missing = data.draw(st.integers(1, last - 1))
    with pytest.raises(InvariantViolation):
        apply_entry(Keyspace(1), Entry(1, 1, 1, payload[:-missing]))


def test_a_command_no_version_logs_stops_the_replica() -> None:
    for payload in (b"garbage", encode_command([b"PING"]), encode_command([b"MULTI"])):
        with pytest.raises(InvariantViolation):
            apply_entry(Keyspace(1), Entry(1, 1, 1, payload))


def test_an_error_in_one_command_does_not_affect_the_others() -> None:
    """A logged command that fails does so identically on every replica."""
    keyspace = Keyspace(2)
    commands = [
        [b"SET", b"a", b"text"],
        [b"incr", b"a"],
        [b"Set", b"b", b"2"],
        [b"SELECT", b"1"],
        [b"MULTI"],
        [b"SELECT", b"0"],
        [b"INCR", b"b"],
        [b"EXEC"],
        [b"SET", b"c", b"3"],
    ]
    payload = b"".join(map(encode_command, commands))
    apply_entry(keyspace, Entry(1, 1, 1, payload))
    assert keyspace.lookup(b"c") == b"3"  # in database 1: the transaction's SELECT ended with it
    keyspace.select(0)
    assert keyspace.lookup(b"a") == b"text"
    assert keyspace.lookup(b"b") == b"3"
