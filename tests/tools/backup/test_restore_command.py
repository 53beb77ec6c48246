"""RESPKV.RESTORE: a batch applies once, and the fence survives a restart."""

from respkv.base.entry import Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.state import dump_state, load_state
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry


def applied(*calls):
    """Apply each call in its own entry, with a restart from a snapshot after it."""
    keyspace = Keyspace()
    for index, (subcommand, *words) in enumerate(calls, 1):
        payload = encode_command([b"RESPKV.RESTORE", subcommand, b"key", *words])
        apply_entry(keyspace, Entry(1, index, index, payload, semantics=6))
        keyspace = load_state(dump_state(keyspace))
    return keyspace


def batch(run, serial, line):
    return b"APPLY", run, b"%d" % serial, b"0", encode_command(line.split())


def test_repeated_early_and_superseded_batches_have_no_effect():
    begin, first = (b"BEGIN", b"one", b"", b""), batch(b"one", 1, b"APPEND a 1")
    keyspace = applied(
        *(begin, first, begin, first, batch(b"one", 3, b"APPEND a early")),
        *((b"BEGIN", b"two", b"one", b""), begin, batch(b"one", 2, b"APPEND a late")),
        batch(b"two", 1, b"APPEND a 2"),
    )
    assert keyspace.lookup(b"a") == b"12"


def test_a_run_with_a_failed_command_cannot_finish():
    keyspace = applied(
        (b"BEGIN", b"one", b"", b"marker"),
        batch(b"one", 1, b"SADD key wrong-type"),
        (b"FINISH", b"one", b"1"),
    )
    assert keyspace.lookup(b"key") == b"marker"
