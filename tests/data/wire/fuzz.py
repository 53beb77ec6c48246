"""Fuzzes the request parser with random and corrupted streams.

`python -m tests fuzz-parser --cases N [--seed S]`: each case is random bytes, or a valid pipeline
with some bytes changed, fed in random chunks. The parser must raise nothing but its own protocol
error, buffer no more than the limits allow, and give the same outcome as when fed byte by byte or
all at once.
"""

import argparse
from collections import Counter
from random import Random

from respkv.data.wire.inline import INLINE_BYTES_MAX
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv, encode_command
from tests.data.wire.streams import Parsed, cut

# Protocol fragments, so that a mutation often changes how the stream parses.
PIECES = [
    b"*", b"$", b"\r\n", b"\r", b"\n", b"\0", b" ", b'"', b"'", b"\\x4", b"-", b"0", b"1", b"2",
    b"*3\r\n", b"$3\r\n", b"$-1\r\n", b"*-1\r\n", b"*0\r\n", b"$99999999999999999999\r\n",
    b"*2147483648\r\n", b"$536870913\r\n", b"PING\r\n", b"*1\r\n$4\r\nPING\r\n",
]  # fmt: skip
LONG_EVERY = 500  # one case in this many has a line near the length limit


class Fuzzer:
    """Generates streams from a seed, and counts the outcomes."""

    def __init__(self, seed: int) -> None:
        self.rng = Random(seed)
        self.cases = 0
        self.bytes = 0
        self.commands = 0
        self.buffered_bytes_max = 0
        self.errors: Counter[bytes] = Counter()

    def run(self, cases: int) -> None:
        """Try `cases` streams; the exception shows the stream that failed."""
        for _ in range(cases):
            stream = self._stream()
            authenticated = self.rng.random() < 0.8
            try:
                self._try(stream, authenticated)
            except Exception as error:
                raise AssertionError(f"case {self.cases}: {stream[:2000]!r}") from error
            self.cases += 1
            self.bytes += len(stream)

    def _stream(self) -> bytes:
        rng = self.rng
        if self.cases % LONG_EVERY == LONG_EVERY - 1:
            return self._long_line()
        kind = rng.randrange(4)
        if kind == 0:
            return rng.randbytes(rng.randrange(200))
        if kind == 1:
            return b"".join(rng.choices(PIECES, k=rng.randrange(1, 20)))
        return self._damaged(b"".join(encode_command(argv) for argv in self._pipeline()))

    def _pipeline(self) -> list[Argv]:
        rng = self.rng
        repeated = [
            b"SET",
            b"key:%04d" % rng.randrange(9999),
            rng.randbytes(rng.randrange(40)),
        ]
        if rng.random() < 0.4:
            return [repeated] * rng.randrange(1, 16)
        return [
            repeated
            if rng.random() < 0.5
            else [
                rng.randbytes(rng.randrange(20)) if rng.random() < 0.8 else b"x" * 1500
                for _ in range(rng.randrange(1, 14))
            ]
            for _ in range(rng.randrange(1, 8))
        ]

    def _damaged(self, stream: bytes) -> bytes:
        rng = self.rng
        for _ in range(rng.randrange(4)):
            at = rng.randrange(len(stream) + 1)
            skipped = rng.choice((0, 1, 1, 2, rng.randrange(len(stream) + 1)))
            stream = stream[:at] + rng.choice((b"", *PIECES)) + stream[at + skipped :]
        return stream

    def _long_line(self) -> bytes:
        rng = self.rng
        start = rng.choice((b"", b"*", b"*1\r\n$", b"*2\r\n$1\r\na\r\n$", b"SET a "))
        length = INLINE_BYTES_MAX + rng.randrange(-10, 10) - rng.choice((0, 0, len(start)))
        return start + b"1" * length + rng.choice((b"", b"\r\n", b"\n", b"\r\nPING\r\n"))

    def _try(self, stream: bytes, authenticated: bool) -> None:
        offsets = [self.rng.randrange(1 << 17) for _ in range(self.rng.randrange(8))]
        parsed = self._parse(cut(stream, offsets), authenticated)
        at_once = self._parse([stream], authenticated)
        if at_once.outcome() != parsed.outcome():
            raise AssertionError(
                f"cut at {offsets}: {parsed.outcome()}, uncut: {at_once.outcome()}"
            )
        if len(stream) <= 100:
            by_bytes = self._parse(
                [stream[at : at + 1] for at in range(len(stream))], authenticated
            )
            if by_bytes.outcome() != parsed.outcome():
                raise AssertionError(f"byte by byte: {by_bytes.outcome()}")
        self.commands += len(parsed.commands)
        if parsed.error is not None:
            self.errors[parsed.error.partition(b", got")[0]] += 1

    def _parse(self, chunks: list[bytes], authenticated: bool) -> Parsed:
        parser = RequestParser()
        parser.authenticated = authenticated
        return Parsed(chunks, parser, self._check_buffered)

    def _check_buffered(self, parser: RequestParser, fed: int) -> None:
        """Check that the parser buffers no more than it needs to continue."""
        buffered = parser.buffered_bytes
        assert buffered <= fed
        assert buffered == 0 or parser.error is None
        unread = buffered - parser._at  # bytes after the last complete argument
        if parser._length < 0:
            assert unread <= INLINE_BYTES_MAX, f"a line of {unread} bytes is buffered"
        else:
            assert unread < parser._length + 2 <= parser.bulk_bytes_max + 2
        self.buffered_bytes_max = max(self.buffered_bytes_max, buffered)


def main() -> None:
    """Run the cases and print statistics."""
    arguments = argparse.ArgumentParser(description=__doc__)
    arguments.add_argument("--cases", type=int, default=20_000)
    arguments.add_argument("--seed", type=int, default=1)
    options = arguments.parse_args()
    fuzzer = Fuzzer(options.seed)
    fuzzer.run(options.cases)
    print(f"{fuzzer.cases} cases, {fuzzer.bytes} bytes, {fuzzer.commands} commands parsed")
    print(
        f"at most {fuzzer.buffered_bytes_max} bytes buffered, {fuzzer.errors.total()} streams refused:"
    )
    for text, count in fuzzer.errors.most_common():
        print(f"{count:>9}  {text.decode(errors='replace')}")
