"""Strategies for request streams and their chunking, and a helper that parses them."""

from collections.abc import Callable
from itertools import pairwise

from hypothesis import strategies as st

from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv, encode_command

# Short arguments like those that clients send, and some that look like the protocol itself.
arguments = st.one_of(
    st.binary(max_size=20),
    st.sampled_from([b"", b"\r\n", b"$3\r\nfoo\r\n", b"*1\r\n", b"*", b"x" * 1024, b"y" * 1025]),
    st.integers(0, 99).map(lambda number: b"key:%012d" % number),
)
commands = st.lists(arguments, min_size=1, max_size=6)
uniform = st.lists(
    st.tuples(
        st.just(b"SET"), st.binary(min_size=5, max_size=5), st.binary(min_size=9, max_size=9)
    ),
    min_size=1,
    max_size=30,
).map(lambda pipeline: [list(argv) for argv in pipeline])
pipelines = st.one_of(
    st.lists(commands, min_size=1, max_size=12),
    uniform,
    st.tuples(uniform, st.lists(commands, max_size=3), uniform).map(
        lambda mixed: [argv for part in mixed for argv in part]
    ),
)


def cut(data: bytes, offsets: list[int]) -> list[bytes]:
    """Split `data` at `offsets`, taken modulo its length."""
    ends = sorted({offset % (len(data) + 1) for offset in offsets} | {0, len(data)})
    return [data[start:end] for start, end in pairwise(ends)]


cuts = st.lists(st.integers(0, 1 << 16), max_size=12)


class Parsed:
    """Everything that a parser produced for one stream."""

    def __init__(
        self,
        chunks: list[bytes],
        parser: RequestParser | None = None,
        check: Callable[[RequestParser, int], None] | None = None,
    ) -> None:
        self.parser = parser or RequestParser()
        self.commands: list[Argv] = []
        self.raw = b""
        fed = 0
        for chunk in chunks:
            fed += len(chunk)
            runs = self.parser.feed(chunk)
            while runs:
                for argvs, raw in runs:
                    assert len({(argv[0], len(argv)) for argv in argvs}) == 1
                    self.commands += argvs
                    self.raw += raw
                runs = self.parser.feed(b"") if self.parser.held else []
            if check is not None:
                check(self.parser, fed)
        self.error = None if self.parser.error is None else self.parser.error.text

    def outcome(self) -> tuple[list[Argv], bytes, bytes | None, int]:
        """Return the results that must not depend on the chunking."""
        return self.commands, self.raw, self.error, self.parser.buffered_bytes


def encode_pipeline(pipeline: list[Argv]) -> bytes:
    """Return the bytes a client sends."""
    return b"".join(encode_command(argv) for argv in pipeline)
