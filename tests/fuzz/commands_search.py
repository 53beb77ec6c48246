"""Fuzzes commands for internal errors, crashes, and disproportionate time or memory use.

Each seed generates a sequence of calls of all data commands with boundary arguments: 64-bit and
floating-point limits, and empty, repeated, reordered or wrongly typed values. Every fourth seed
starts by restoring corrupted payloads with valid checksums.

    python -m tests fuzz-commands --calls 1000000 --seed 1
"""

import faulthandler
import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext
from random import Random
from typing import Final

from respkv.base.clock import SeededRng
from respkv.base.errors import NeedsUpgrade
from respkv.data.commands.table import CONNECTION, INTERNAL, SCRIPT, TABLE, Command
from respkv.data.keyspace.rdb.payload import body_bytes, seal
from respkv.data.keyspace.rdb.primitives import pack_length
from tests.data.commands.generated_calls import ALL_KEYS, CallGenerator
from tests.data.commands.generic.listpacks import pack_listpack
from tests.data.commands.reference import Argv, Ours
from tests.fuzz.crash_search import ChildSearch
from tests.harness.long_threshold import lowered_threshold

CALLS_PER_SEED: Final = 50
INCREMENTAL_EVERY: Final = 7  # one seed in this many builds all replies incrementally
VERIFIED_EVERY: Final = 10  # one seed in this many compares the state with that of replicas
RESTORED_EVERY: Final = 4
SILENCE_MAX_S: Final = 60  # a child that spends this long on one seed has hung
# Limits for one call on values of a few hundred bytes. A single SETBIT can grow a string to half a
# gigabyte, and calls on such a keyspace may take seconds.
CPU_MAX_S: Final = 1.0
REPLY_BYTES_MAX: Final = 8 << 20
LARGE_BYTES: Final = 8 << 20
LARGE_CPU_MAX_S: Final = 8.0
LARGE_CALLS: Final = 3  # calls on a large keyspace before it is reset

EDGES: Final = [
    *(b"%d" % (sign * (1 << bits) + more) for bits in (31, 32, 53, 62, 63, 64) for sign in (1, -1) for more in (-1, 0, 1)),
    *(b"0", b"1", b"-1", b"2", b"-0", b"+1", b"01", b" 1", b"1 ", b"1_0", b"0x10", b"1e3", b"1" * 400, b"20001", b"-20001"),
    *(b"inf", b"-inf", b"+inf", b"nan", b"-nan", b"infinity", b"1.7976931348623157e308", b"1.8e308", b"-1.8e308", b"5e-324"),
    *(b"1e-400", b"1e4932", b"1e-4950", b"0.1", b".5", b"5.", b"-0.0", b"1e", b"0x1p-1074", b"3.0000000000000000000000001"),
    *(b"", b"\0", b"\r\n", b"\xff\xfe", b"a", b"x" * 5_000, b" ", b"'", b"*" * 40 + b"b", b"[" * 40, b"*?" * 30, b"[^\\", b"a*" * 20),
    *(b"-", b"+", b"(", b"[", b"$", b">", b"*", b"#", b"(-", b"(+", b"(1", b"(inf", b"(nan", b"[a", b"1-", b"-1-1", b"0-0", b"1-*", b"5-1-1"),
    *(b"18446744073709551615-18446744073709551615", b"18446744073709551615-*", b"(18446744073709551615-18446744073709551615", b"0-1"),
    *(b"u63", b"u64", b"i64", b"i65", b"i1", b"u0", b"#0", b"#9223372036854775807", b"#-1", b"4294967295", b"4294967296", b"536870911"),
]  # fmt: skip
OPTIONS: Final = b"""NX XX GT LT CH INCR EX PX EXAT PXAT KEEPTTL GET PERSIST LIMIT COUNT MATCH TYPE WITHSCORES BYSCORE BYLEX REV
    WEIGHTS AGGREGATE SUM MIN MAX STORE STOREDIST BY ASC DESC ALPHA ANY WITHDIST WITHCOORD WITHHASH BYRADIUS BYBOX FROMMEMBER
    FROMLONLAT m km MAXLEN MINID ~ = NOMKSTREAM LEFT RIGHT BEFORE AFTER RANK IDX LEN MINMATCHLEN WITHMATCHLEN OVERFLOW WRAP SAT
    FAIL INCRBY SET BIT BYTE REPLACE ABSTTL IDLETIME FREQ DB BLOCK NOACK STREAMS GROUP IDLE TIME RETRYCOUNT FORCE JUSTID LASTID
    ENTRIESREAD ENTRIESADDED MAXDELETEDID WITHVALUES FULL ASYNC SYNC""".split()  # fmt: skip
BYTES: Final = (0, 1, 2, 0x3F, 0x40, 0x7F, 0x80, 0x81, 0xC0, 0xC3, 0xE0, 0xF0, 0xF4, 0xFE, 0xFF)

# Encodings that Redis writes and respkv only reads, each prefixed with its type byte.
PACKED: Final = [
    bytes((kind,)) + before + pack_length(len(content)) + content
    for kind, before, content in (
        (16, b"", pack_listpack([b"a", b"1", b"b", b"two", b"c", b"-70000"])),
        (17, b"", pack_listpack([b"a", b"1", b"b", b"2.5", b"c", b"inf"])),
        (18, b"\x01\x02", pack_listpack([b"a", b"1", b"x" * 70, b"3"])),
        (18, b"\x01\x01", b"alone"),
        (11, b"", b"\x02\0\0\0\x03\0\0\0\xff\xff\x01\x00\x02\x00"),
        (13, b"", b"\x0f\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf2\xff"),
        (12, b"", b"\x0f\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf2\xff"),
        (9, b"", b"\x02\x01a\x01\x001\x01b\x03\x022  xx\xff"),
    )
] + [b"\x00\xc3\x05\x41\x09\x00a\xe0\xff\x00", b"\x03\x02\x01a\x011\x01b\xfe"]


def declared() -> list[Command]:
    """Return the commands that work on the keyspace, subcommands included."""
    commands = [part for one in TABLE.values() for part in (one, *one.subcommands.values())]
    unique = {one.name: one for one in commands if not one.flags & (CONNECTION | INTERNAL | SCRIPT)}
    # PFSELFTEST has no arguments to fuzz, and takes a third of a second.
    return [one for one in unique.values() if not one.subcommands and one.name != b"PFSELFTEST"]


class Search:
    """Runs the calls of each seed, and checks their CPU time and reply size."""

    def __init__(self, on_call: Callable[[Argv], None]) -> None:
        """`on_call` receives each call before it runs."""
        self._on_call = on_call
        self._commands = declared()
        self._setup = CallGenerator(SeededRng(0), json=True).setup()
        self._rng: Random
        self._ours: Ours
        self._large_calls = 0

    def run(self, seed: int) -> None:
        """Run the calls of a seed.

        Raises:
            AssertionError: a call exceeded a limit.
            Exception: an internal error, which no client must be able to cause.
        """
        rng = self._rng = Random(seed)
        calls = CallGenerator(SeededRng(seed), json=True)
        self._begin(proves=seed % VERIFIED_EVERY == 0)
        with lowered_threshold(True) if seed % INCREMENTAL_EVERY == 0 else nullcontext():
            if seed % RESTORED_EVERY == 0:
                self._restore_damaged()
            for _ in range(CALLS_PER_SEED):
                self._call(self._edged(calls.generate(rng.choice(self._commands))))
                if self._large_calls == LARGE_CALLS:
                    self._begin(proves=False)
        if self._ours.is_followed:  # false if the keyspace grew too large and was reset
            self._ours.check_replicas()

    def _begin(self, proves: bool) -> None:
        self._ours = Ours(proves)
        self._large_calls = 0
        for argv in self._setup:
            self._ours.call(argv)

    def _call(self, argv: Argv) -> bytes:
        self._on_call(argv)
        was_large = self._ours.keyspace.used_bytes() > LARGE_BYTES
        began = time.process_time()
        reply = self._ours.call(argv, self._rng.choice((2, 3)))
        elapsed = time.process_time() - began
        is_large = was_large or self._ours.keyspace.used_bytes() > LARGE_BYTES
        self._large_calls += is_large
        assert elapsed < (LARGE_CPU_MAX_S if is_large else CPU_MAX_S), (
            f"the call took {elapsed:.1f} s"
        )
        assert is_large or len(reply) < REPLY_BYTES_MAX, f"a reply of {len(reply):,} bytes"
        return reply

    def _edged(self, argv: Argv) -> Argv:
        """Return the call with some arguments set to boundary values, repeated or shuffled."""
        rng = self._rng
        first = 2 if argv[0] in (b"XGROUP", b"XINFO", b"OBJECT", b"MEMORY") else 1
        if len(argv) <= first:
            return argv
        for _ in range(rng.choice((0, 1, 1, 1, 2, 3))):
            at = rng.randrange(min(first + (rng.random() < 0.8), len(argv) - 1), len(argv))
            argv[at] = rng.choice(EDGES if rng.random() < 0.9 else OPTIONS)
        kind = rng.random()
        if kind < 0.1:
            at = rng.randrange(first, len(argv))
            argv += argv[at : at + rng.randrange(1, 4)]
        elif kind < 0.2:
            argv += [rng.choice(OPTIONS), rng.choice(EDGES)][: rng.randrange(1, 3)]
        elif kind < 0.25:
            tail = argv[first + 1 :]
            rng.shuffle(tail)
            argv[first + 1 :] = tail
        return argv

    def _restore_damaged(self) -> None:
        """Restore corrupted payloads into some keys."""
        rng, ours = self._rng, self._ours
        bodies = PACKED.copy()
        for key in ALL_KEYS.encode().split():
            reply = ours.call([b"DUMP", key])
            if reply.startswith(b"$") and reply != b"$-1\r\n":
                payload = reply[reply.index(b"\n") + 1 : -2]
                bodies.append(payload[: body_bytes(payload)])
        for key in rng.choices(ALL_KEYS.encode().split(), k=20):
            body = bytearray(rng.choice(bodies))
            for _ in range(rng.choice((0, 1, 1, 2, 3))):
                self._damage(body, bodies)
            reply = self._call([b"RESTORE", key, b"0", seal(bytes(body)), b"REPLACE"])
            assert reply[1:-2] in (b"OK", b"ERR Bad data format", NeedsUpgrade.default_text), reply
            if reply.startswith(b"+"):
                again = self._call([b"DUMP", key])
                payload = again[again.index(b"\n") + 1 : -2]
                reply = self._call([b"RESTORE", key, b"0", payload, b"REPLACE"])
                assert reply == b"+OK\r\n", f"RESTORE refused the output of DUMP: {payload!r}"

    def _damage(self, body: bytearray, bodies: list[bytes]) -> None:
        rng = self._rng
        at = rng.randrange(len(body) + 1)
        kind = rng.randrange(6)
        if kind == 0 and at < len(body):
            body[at] ^= 1 << rng.randrange(8)
        elif kind == 1 and at < len(body):
            body[at] = rng.choice(BYTES)
        elif kind == 2:
            del body[at : at + rng.choice((1, 1, 2, 8, len(body)))]
        elif kind == 3:
            other = rng.choice(bodies)
            start = rng.randrange(len(other))
            body[at:at] = other[start : start + rng.choice((1, 4, 16, len(other)))]
        elif kind == 4:
            length = rng.choice(
                (0, 1, 255, 1 << 16, 1 << 29, (1 << 32) - 1, 1 << 62, (1 << 64) - 1)
            )
            body[at : at + 1] = pack_length(length)
        elif body:
            body[0] = rng.randrange(22)


def run_seeds(seeds: Iterator[int]) -> None:
    """Run the seeds in this process."""
    latest: list[Argv] = []

    def on_call(argv: Argv) -> None:
        latest[:] = [argv]

    search = Search(on_call)
    for seed in seeds:
        faulthandler.dump_traceback_later(SILENCE_MAX_S - 5)
        try:
            search.run(seed)
        except Exception as error:
            raise AssertionError(f"seed {seed}: {latest}"[:3_000]) from error
    faulthandler.cancel_dump_traceback_later()


SEARCH: Final = ChildSearch("fuzz-commands", CALLS_PER_SEED, SILENCE_MAX_S, run_seeds)


def main() -> None:
    SEARCH.main(__doc__)
