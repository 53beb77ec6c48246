"""Inline commands: one line of words each, as sent by telnet and redis-benchmark's PING_INLINE."""

from typing import Final

from respkv.base.config.tokenizer import split_words
from respkv.base.errors import ProtocolError
from respkv.data.wire.run import Argv, Run, encode_command

INLINE_BYTES_MAX: Final = 64 << 10
_PLAIN: Final = bytes(set(range(0x20, 0x7F)) - set(b"\"'"))


def parse_inline(data: bytes, runs: list[Run]) -> int:
    """Parse leading lines of unquoted words; return the number of bytes consumed."""
    consumed = 0
    run: list[Argv] = []
    raws: list[bytes] = []
    last, raw = b"\n", b""  # no line equals this
    argv: Argv = []
    for line in data[: data.rfind(b"\n") + 1].split(b"\n")[:-1]:
        if line != last:
            words = line.removesuffix(b"\r")
            if words[:1] == b"*" or len(line) > INLINE_BYTES_MAX or words.translate(None, _PLAIN):
                break
            previous, argv = argv, words.split()
            if not argv:
                break
            if run and (argv[0] != previous[0] or len(argv) != len(previous)):
                runs.append((run, b"".join(raws)))
                run, raws = [], []
            last, raw = line, encode_command(argv)
        run.append(argv.copy())
        raws.append(raw)
        consumed += len(line) + 1
    if run:
        runs.append((run, b"".join(raws)))
    return consumed


def split_inline(line: bytes) -> Argv:
    """Split an inline command.

    Raises:
        ProtocolError: a quote is not closed, or something follows a closing quote.
    """
    argv = split_words(line)
    if argv is None:
        raise ProtocolError(b"ERR Protocol error: unbalanced quotes in request")
    return argv
