"""Checks that the commands which a release refused have no effect when this version replays its log.

python -m tests.compare_replay --released 0.9.0 [--count 3]

A server of that release receives generated calls of every new or changed data command: alone, in a
transaction, and in a script that stores the reply. It is killed, and this version opens its directory.
"""

import argparse
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from respkv.base.clock import SeededRng
from respkv.data.keyspace.rdb.payload import seal
from respkv.data.keyspace.rdb.versions import REDIS_7_0, REDIS_7_2, REDIS_8_8, REDIS_8_10, VALKEY_9
from tests.data.commands.generated_calls import COMMANDS, JSON_COMMANDS, CallGenerator
from tests.data.commands.reference import Argv
from tests.data.commands.test_every_command import is_deterministic
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.releases import unpack

STORE_REPLY = b"redis.call('SET', KEYS[1], cjson.encode({redis.pcall(unpack(ARGV))}))"
CHANGED_READS = ["SADD s 3 1 2", "SSCAN s 0", "ZADD z 1 a 2 b 0 d", "ZLEXCOUNT z - (c"]
PAYLOADS = [
    *[seal(b"\x00\x01v", version) for version in (REDIS_7_2, REDIS_8_8, VALKEY_9)],
    seal(b"\x14\x09\x09\0\0\0\x01\0\x01\x01\xff", REDIS_7_0),  # a set in the encoding of Redis 7.2
    *[seal(b"\x00\x01v", version) for version in (REDIS_8_10, VALKEY_9 + 1)],
    seal(b"\x1f\x01\x01\x01f\x01v", REDIS_8_8),  # a hash with a template
]


def in_every_way(argv: Argv) -> list[Argv]:
    """Return the call alone, in a transaction that is logged, and in a script."""
    script = [b"EVAL", STORE_REPLY, b"1", b"reply to " + b" ".join(argv), *argv]
    return [argv, [b"MULTI"], [b"INCR", b"transactions"], argv, [b"EXEC"], script]


def pipelines(count: int) -> Iterator[list[Argv]]:
    """Yield the calls. Each command has keys of its own, so that no other one hides its effect."""
    for number, payload in enumerate(PAYLOADS):
        yield in_every_way([b"RESTORE", b"restored:%d" % number, b"0", payload])
    yield [argv for line in CHANGED_READS for argv in in_every_way(line.encode().split())]
    commands = [each for each in (*COMMANDS, *JSON_COMMANDS) if not each.name.startswith(b"FLUSH")]
    for seed, command in enumerate(commands * count):
        generator = CallGenerator(SeededRng(seed), b"%d:" % seed)
        calls = filter(is_deterministic, [generator.generate(command) for _ in range(8)])
        yield generator.setup()
        yield [each for argv in calls if b"BLOCK" not in argv for each in in_every_way(argv)]


def contents(server: ServerProcess, calls: Iterator[list[Argv]]) -> dict[bytes, tuple[bytes, int]]:
    """Send the calls; return the DUMP and the expiry time of every key."""
    with Client(server.port) as client:
        for pipeline in calls:
            client.pipeline(*pipeline)
        keys = client.call("KEYS", "*")
        rows = [client.pipeline(*[[name, key] for key in keys]) for name in ("DUMP", "PEXPIRETIME")]
        return dict(zip(keys, zip(*rows, strict=True), strict=True))


def main() -> int:
    """Print the keys that differ after the replay; return 1 if there are any."""
    parser = argparse.ArgumentParser(description="Replay a released log of refused commands.")
    parser.add_argument("--released", required=True, metavar="VERSION")
    parser.add_argument("--count", type=int, default=3, help="sets of keys for each command")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        options = "--enable-debug-command", "yes", "--save", ""
        old, new = [ServerProcess(Path(scratch) / "data", *options) for _ in range(2)]
        # A server of another build runs in `scratch`, and must not find the release there.
        old.source = unpack(arguments.released, Path(scratch) / "released")
        with old:
            before = contents(old, pipelines(arguments.count))
            old.kill_group()
        saved = [*old.directory.rglob("snapshot-*"), *old.directory.rglob("checkpoint-*")]
        assert not saved, f"{saved[0].name} would hide the log"
        with new:
            after = contents(new, iter(()))
    differing = sorted({key for key, _ in before.items() ^ after.items()})
    for key in differing:
        print(f"{key!r}\n    {before.get(key)!r:.200}\n    {after.get(key)!r:.200}")
    print(f"{len(differing)} of {len(before)} keys differ")
    return 1 if differing else 0


if __name__ == "__main__":
    sys.exit(main())
