"""A read under a lease relies on key specifications; generated calls of each command check them."""

import pytest

from respkv.base.clock import SeededRng
from respkv.base.entry import Entry
from respkv.base.errors import LogTimeBehind
from respkv.data.commands.table import SPECULATIVE, TABLE, WRITE, Argv, Command, keys_of
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import encode
from respkv.data.wire.run import encode_command
from respkv.replication.replica.core.pending_keys import confined_command
from respkv.replication.replica.execution.call import execute
from respkv.replication.replica.execution.replay import apply_entry
from tests.data.commands.generated_calls import ALL_KEYS, CallGenerator

pytestmark = pytest.mark.slow

CALLS = 15  # of each command
NOW_MS = 1_800_000_000_000
KEYS = [*ALL_KEYS.encode().split(), b"j", b"j2"]
SETUP = [*CallGenerator(SeededRng(0), json=True).setup(), [b"BF.ADD", b"other", b"a"]]
CONFINED = [each for name, each in TABLE.items() if name == each.name and confined_command(name)]
# The log has the effects of a speculative command, and not the command.
WRITES = [each for each in CONFINED if each.flags & (WRITE | SPECULATIVE) == WRITE]
READS = [each for each in CONFINED if not each.flags & WRITE]


def apply(keyspace: Keyspace, *argvs: Argv, time_ms: int = NOW_MS) -> Keyspace:
    payload = b"".join(map(encode_command, argvs))
    apply_entry(keyspace, Entry(1, keyspace.context.index + 1, time_ms, payload))
    return keyspace


def read(keyspace: Keyspace, argv: Argv, time_ms: int = NOW_MS) -> bytes:
    keyspace.context.leader_ms = time_ms
    return encode(execute(TABLE[argv[0]].handler, keyspace, argv), 3)


def calls_of(command: Command) -> list[Argv]:
    generator = CallGenerator(SeededRng(1))
    calls = [generator.generate(command) for _ in range(CALLS)]
    return [argv for argv in calls if command.accepts(len(argv))]


def values_of(keyspace: Keyspace) -> dict[bytes, list[bytes]]:
    keys = {*KEYS, *TABLE[b"KEYS"].handler(keyspace, [b"KEYS", b"*"])}
    return {key: [read(keyspace, [at, key]) for at in (b"DUMP", b"PEXPIRETIME")] for key in keys}


def name_of(command: Command) -> str:
    return command.name.decode()


@pytest.mark.parametrize("command", WRITES, ids=name_of)
def test_a_write_changes_only_the_keys_that_it_names(command: Command) -> None:
    keyspace = apply(Keyspace(), *SETUP)
    after = values_of(keyspace)
    for argv in calls_of(command):
        before, after = after, values_of(apply(keyspace, argv))
        changed = {key for key in {*before, *after} if before.get(key) != after.get(key)}
        assert changed <= set(keys_of(command, argv)), argv


@pytest.mark.parametrize("command", READS, ids=name_of)
def test_a_read_depends_only_on_the_keys_that_it_names(command: Command) -> None:
    for argv in calls_of(command):
        others = [key for key in KEYS if key not in keys_of(command, argv)]
        keyspace = apply(Keyspace(), *SETUP)
        reply = read(keyspace, argv)
        assert is_same(argv, read(apply(keyspace, [b"DEL", *others]), argv), reply), argv


@pytest.mark.parametrize("command", READS, ids=name_of)
@pytest.mark.parametrize("applied_ms", [NOW_MS, NOW_MS + 20])
def test_a_sweep_changes_no_reply_that_needs_no_entry(command: Command, applied_ms: int) -> None:
    rng, swept_ms = SeededRng(2), NOW_MS + 40
    for argv in calls_of(command):
        keys = [key for key in KEYS if rng.below(4) == 0]
        expires = [[b"PEXPIRE", key, b"%d" % (10 + 20 * rng.below(3))] for key in keys]
        for field in (b"a", b"b", b"c"):
            lifetime = b"%d" % (10 + 20 * rng.below(3))
            expires.append([b"HPEXPIRE", b"h", lifetime, b"FIELDS", b"1", field])
        keyspace = apply(apply(Keyspace(), *SETUP, *expires), time_ms=applied_ms)
        try:
            reply = read(keyspace, argv, swept_ms)
        except LogTimeBehind:
            continue
        removals = [b"RESPKV.SWEEP", b"500"], [b"RESPKV.EXPIRE", b"0", *KEYS]
        apply(keyspace, *removals, time_ms=swept_ms)
        assert is_same(argv, read(keyspace, argv, swept_ms), reply), argv


def is_same(argv: Argv, one: bytes, other: bytes) -> bool:
    """Compare only the type and the length of a random reply."""
    if b"RAND" in argv[0]:
        return one[:1] == other[:1] and (one[:1] != b"*" or one.split()[0] == other.split()[0])
    return one == other
