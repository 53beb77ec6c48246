"""RESPKV.IMPORT: a batch applies once, and nothing expires while an import is open."""

import pytest

import respkv.server.daemon.commands  # noqa: F401 - ACL rules name them
from respkv.base.entry import Entry
from respkv.data.acl.user import user_of
from respkv.data.commands.table import resolve
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.payload import seal
from respkv.data.keyspace.snapshots.state import dump_state, load_state
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry


def batch(old, new, *lines):
    commands = b"".join([encode_command(line.encode().split()) for line in lines])
    return [b"RESPKV.IMPORT", b"APPLY", b"key", b"source", old, new, commands]


def applied(keyspace, time_ms, *argvs, semantics=5):
    """Apply an entry, and return the keyspace as a restart finds it in a snapshot."""
    commands = [each.encode().split() if isinstance(each, str) else each for each in argvs]
    payload = b"".join(map(encode_command, commands))
    apply_entry(keyspace, Entry(1, time_ms, time_ms, payload, semantics=semantics))
    return load_state(dump_state(keyspace))


def test_repeated_late_and_early_batches_have_no_effect():
    first, second, fourth = [
        batch(*pair, "INCR a") for pair in ((b"", b"1"), (b"1", b"2"), (b"3", b"4"))
    ]
    keyspace = applied(Keyspace(), 1, first, first, second)
    assert applied(keyspace, 2, second, first, fourth).lookup(b"a") == b"2"


@pytest.mark.parametrize("line", ["LPUSH a x", "EVAL return 0", "RESPKV.CLOCK 5", "SELECT 16", "X"])
def test_a_batch_that_fails_is_neither_repeated_nor_continued(line):
    failing = batch(b"", b"1", "INCR a", line, "INCR a")
    keyspace = applied(Keyspace(), 1, failing, failing, batch(b"1", b"2", "INCR a"))
    assert keyspace.lookup(b"a") == b"1"


def test_nothing_expires_until_the_import_ends():
    lines = "SET kept 1 PXAT 5", "SET gone 1 PXAT 5", "HSETEX hash PXAT 5 FIELDS 1 a 1"
    keyspace = applied(Keyspace(), 10_000, batch(b"", b"1", *lines))
    assert keyspace.lookup(b"kept") is None
    keyspace = applied(keyspace, 20_000, "RESPKV.SWEEP 9", "RESPKV.EXPIRE 0 kept hash", "TYPE kept")
    keyspace = applied(
        keyspace, 30_000, batch(b"1", b"2", "PERSIST kept", "HPERSIST hash FIELDS 1 a")
    )
    keyspace = applied(keyspace, 40_000, "RESPKV.IMPORT END key finished", "RESPKV.SWEEP 9")
    assert sorted(keyspace.databases[0].copy_keys()) == [b"hash", b"kept"]


@pytest.mark.parametrize("rules", [b"~* +@admin +@read", b"~key +@all", b"~* +@all -flushall"])
def test_only_an_unrestricted_user_may_import(rules):
    argv = batch(b"", b"1", "FLUSHALL")
    assert user_of(b"on " + rules).denial(resolve(argv), argv) is not None
    assert user_of(b"on ~* +@all").denial(resolve(argv), argv) is None


@pytest.mark.parametrize(("semantics", "expected"), [(4, None), (5, b"v")])
def test_a_newer_payload_stays_refused_in_a_released_log(semantics, expected):
    restore = [b"RESTORE", b"a", b"0", seal(b"\0\1v", 14)]
    assert applied(Keyspace(), 1, restore, semantics=semantics).lookup(b"a") == expected


def opening(policy, old=b"", new=b"1"):
    return [b"RESPKV.IMPORT", b"OPEN", b"key", b"source", old, new, policy]


def test_a_finished_import_is_neither_reopened_nor_aborted():
    first = opening(b"report"), batch(b"1", b"2", "INCR a")
    finish, abort = [
        [b"RESPKV.IMPORT", b"CLOSE", b"key", each, b""] for each in (b"done", b"aborted")
    ]
    late = *first, abort, "RESPKV.IMPORT DEADLINE a 1"
    keyspace = applied(Keyspace(), 5, *first, finish, *late, semantics=6)
    assert (keyspace.lookup(b"a"), keyspace.imports.outcome) == (b"1", b"done")


def test_an_import_that_was_taken_over_is_not_closed():
    keyspace = applied(Keyspace(), 1, opening(b"report"), semantics=6)
    close = [b"RESPKV.IMPORT", b"CLOSE", b"key", b"done", keyspace.imports.dump_positions()]
    assert applied(
        keyspace, 2, opening(b"report", b"1", b"2"), close, semantics=6
    ).imports.is_open()


@pytest.mark.parametrize(
    ("policy", "value", "writes"), [(b"report", b"2", 1), (b"refuse", b"1", 0)]
)
def test_the_write_policy_survives_a_restart(policy, value, writes):
    keyspace = applied(Keyspace(), 1, opening(policy), semantics=6)
    keyspace = applied(keyspace, 2, "INCR a", batch(b"1", b"2", "INCR a"), semantics=6)
    assert (keyspace.lookup(b"a"), keyspace.imports.client_writes) == (value, writes)


@pytest.mark.parametrize("policy", [b"report", b"refuse"])
def test_from_semantics_10_every_policy_refuses(policy):
    keyspace = applied(Keyspace(), 1, opening(policy), semantics=9)
    assert applied(keyspace, 2, "INCR a", "RESPKV.POPULATE 1 key 0", semantics=10).size() == 0


@pytest.mark.parametrize(("semantics", "left"), [(9, 0), (10, 1)])
def test_a_blocked_pop_of_an_older_log_still_takes_an_imported_element(semantics, left):
    lines = "BLPOP jobs 0", opening(b"refuse"), batch(b"1", b"2", "RPUSH jobs one")
    assert applied(Keyspace(), 1, *lines, semantics=semantics).size() == left
