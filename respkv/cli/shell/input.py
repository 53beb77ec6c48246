"""Reads the commands of the standard input, and says where and why it cannot go on."""

import codecs
import re
import sys
from collections.abc import Iterator
from io import BufferedReader, BytesIO
from typing import Final, NamedTuple

from respkv.base.config.tokenizer import split_words
from respkv.base.errors import ProtocolError
from respkv.data.wire.inline import INLINE_BYTES_MAX
from respkv.data.wire.request import INVALID_CRLF, RequestParser
from respkv.data.wire.run import Argv
from respkv.server.network.reply_reader import CHUNK_BYTES
from respkv.tools.admin.formatting import plural
from respkv.tools.remote.client import ErrorReply

NO_EXEC: Final = "the input ends without EXEC for this MULTI"
_CARRIAGE_RETURN: Final = "the input has a carriage return within a line; save it with line feeds"


def split_line(line: bytes) -> Argv:
    """Return the words of a line, or raise `ErrorReply` if it may not mean what they say."""
    if b"\0" in line:
        raise ErrorReply(
            'the input has a NUL byte; save it as UTF-8, and write that byte as "\\x00"'
        )
    line = line.removeprefix(codecs.BOM_UTF8).strip(b" \t\r\n")
    if re.fullmatch(rb"\*\d+", line):  # its values would run as commands
        raise ErrorReply("RESP needs --pipe, and can have a byte order mark only at its start")
    argv = split_words(line)
    # Outside quotes, it would make the next command into arguments, as of a DEL.
    if b"\r" in line and (
        argv is None or len(split_words(line.replace(b"\r", b" x ")) or ()) != len(argv)
    ):
        raise ErrorReply(_CARRIAGE_RETURN)
    if argv is None:
        raise ErrorReply(
            "Invalid argument(s): unbalanced quotes; put a value with quotes into double quotes, "
            'and write \\" inside them'
        )
    return argv


def progress(commands: int, line: int, errors: int, rest: str = "the rest has not") -> str:
    """Return the sentence that says how much of the input has run: the `commands` before `line`."""
    failures = f" ({plural(errors, 'error')})" * bool(errors)
    verb = "has" if commands == 1 else "have"
    return f"{plural(commands, 'command')} before line {line} {verb} run{failures}, and {rest}"


class _Place(NamedTuple):
    """A command of the input. Its line is computed only for a message, since that is slow."""

    text: bytes  # a part of the input that has the command, and begins between two commands
    line: int  # at which `text` begins
    skipped: int  # the commands before it in `text`
    commands: int  # those before it in the whole input

    def lines(self) -> tuple[int, int, bytes]:
        """Return its first line, the line at which it ends or fails, and the text from the first."""
        parser, stream = _parser(), BytesIO(self.text)
        first = last = self.line
        parsed = offset = 0
        for last, line in enumerate(stream, self.line):
            parsed += sum([len(argvs) for argvs, _ in parser.feed(line)])
            if parsed > self.skipped or parser.error is not None:
                break
            if not parser.buffered_bytes:
                first, offset = last + 1, stream.tell()
        return first, last, self.text[offset : stream.tell()]


class PipeInput:
    """The input of `--pipe`: RESP, inline commands, or both."""

    def __init__(self, stream: BufferedReader) -> None:
        self._stream = stream
        self._parser = _parser()
        self._text = bytearray()  # the input that has not been passed on
        self._line = 1  # at which `_text` begins
        self._commands = 0
        self._multi: _Place | None = None  # of an open transaction
        self._malformed: _Place | None = None

    @property
    def is_in_transaction(self) -> bool:
        """Whether the commands so far end between MULTI and EXEC."""
        return self._multi is not None

    def __iter__(self) -> Iterator[bytes]:
        """Yield whole commands as RESP, up to the first that is malformed or incomplete."""
        yield self._feed(self._stream.read(len(codecs.BOM_UTF8)).removeprefix(codecs.BOM_UTF8))
        while self._malformed is None and (data := self._stream.read1(CHUNK_BYTES)):
            yield self._feed(data)
        # Behind a line feed, another line end could only complete a value that is too short.
        if self._malformed is None and not self._text.endswith(b"\n"):
            yield self._feed(b"\n" if self._text.endswith(b"\r") else b"\r\n")
        if self._malformed is None and self._text:
            self._malformed = _Place(bytes(self._text), self._line, 0, self._commands)

    def check_complete(self, errors: int) -> None:
        """Raise `ErrorReply` unless all input has run. Call it once all replies have arrived."""
        stop = self._multi or self._malformed
        if stop is None:
            return
        line = stop.lines()[0]
        problem = f"line {line}: {NO_EXEC}"
        if self._malformed is not None:
            problem = _describe(self._malformed, self._parser.error)
        raise ErrorReply(f"{problem}. {progress(stop.commands, line, errors)}")

    def _feed(self, data: bytes) -> bytes:
        text, runs = self._text, self._parser.feed(data)
        text += data
        parsed, multi_at = 0, None
        for argvs, _ in runs:
            name = argvs[0][0].upper()
            if name in (b"EXEC", b"DISCARD", b"RESET"):
                self._multi = multi_at = None
            elif name == b"MULTI" and self._multi is None and multi_at is None:
                multi_at = parsed
            parsed += len(argvs)
        if multi_at is not None:
            self._multi = _Place(bytes(text), self._line, multi_at, self._commands + multi_at)
        self._commands += parsed
        if self._parser.error is not None:
            self._malformed = _Place(bytes(text), self._line, parsed, self._commands)
        consumed = len(text) - self._parser.buffered_bytes
        self._line += text.count(b"\n", 0, consumed)
        del text[:consumed]
        return b"".join([encoded for _, encoded in runs])


def _parser() -> RequestParser:
    parser = RequestParser(sys.maxsize)
    parser.split_line = _split_inline
    return parser


def _split_inline(line: bytes) -> Argv:
    try:
        return split_line(line)
    except ErrorReply as refusal:
        raise ProtocolError(str(refusal).encode()) from None


def _describe(command: _Place, error: ProtocolError | None) -> str:
    """Return the line and the cause of a command's error. Without one, the command is incomplete."""
    first, last, text = command.lines()
    if re.match(rb"\*\d+(\n|\r[^\n])", text):
        return (
            f"line {first}: each line of RESP must end with one carriage return and one line feed; "
            "write and copy the file in binary mode"
        )
    if error is None:
        return f"line {first}: the input ends within a command, or a length in it is too large"
    cause = error.text.decode(errors="replace").removeprefix("ERR ")
    if error.text == INVALID_CRLF:
        cause += "; a length must count bytes, not characters, and each line must end with CRLF"
    elif not text.startswith(b"*") and len(text) > INLINE_BYTES_MAX:
        cause += "; run lines of over 64 KiB without --pipe"
        if b"\r" in text.strip():
            cause = _CARRIAGE_RETURN
    return f"line {last}: {cause}"
