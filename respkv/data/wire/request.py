"""The request parser: RESP arrays of bulk strings and inline commands, with Redis' limits.

A pipelined SET takes 122 ns in the compiled build. Interpreted, it takes 340 ns if the commands
have the same shape, and 690 otherwise. hiredis takes 126 ns, but it returns no offsets, so
re-encoding each command for the log would take 300 ns more. It also has no limits and accepts reply
types as requests. Error messages and limits are those of redis-server 7.0 (networking.c), but each
CRLF is checked, as in valkey-server 9.1.
"""

from collections.abc import Callable
from typing import Final

from respkv.base.buffers import COMPILED
from respkv.base.errors import BadSyntax, ProtocolError, drop_frames
from respkv.data.wire.inline import INLINE_BYTES_MAX, parse_inline, split_inline
from respkv.data.wire.run import Argv, Run, encode_command
from respkv.data.wire.scan import parse_by_scanning
from respkv.data.wire.split import parse_by_splitting

BULK_BYTES_MAX: Final = 512 << 20
MANY_ARGUMENTS: Final = 64
SPLIT_BYTES_MAX: Final = 512 << 10  # twice the size of one socket read
LARGE_BYTES: Final = 16 << 10  # above this size, copying twice takes longer than making a view
# The chunks of a longer argument are collected, and then added to the buffer together.
COLLECT_FROM_BYTES: Final = 512 << 10
COLLECTED_BYTES_MAX: Final = 8 << 20
COLLECTED_CHUNKS_MAX: Final = 8192
INVALID_CRLF: Final = b"ERR Protocol error: invalid CRLF in request"


class RequestParser:
    """Parses a client's byte stream, split into chunks at any point, into runs of commands.

    A run is checked, looked up and logged as a unit, so a pipeline of one kind of command costs
    little more than its handlers. On a protocol error `feed` returns the valid commands before it
    and sets `error`.
    """

    def __init__(self, bulk_bytes_max: int = BULK_BYTES_MAX) -> None:
        self.error: ProtocolError | None = None
        self.is_over_limit = False  # that error is for an argument above `bulk_bytes_max`
        self.authenticated = True  # False: no more than ten arguments of 16 KiB are accepted
        self.held = False  # True: a command waits for `feed(b"")`, since the one before may be AUTH
        self.buffered_bytes = 0  # of an incomplete command
        self.bulk_bytes_max = bulk_bytes_max
        self.checks_crlf = True  # False: any two bytes may follow an argument, and any byte a CR
        self.keeps_raw = True  # False: a run may come without a copy of its bytes
        # Splits the inline commands that have more than unquoted words of printable ASCII.
        self.split_line: Callable[[bytes], Argv] = split_inline
        # An incomplete command, and how far it has been read. No byte is read twice: otherwise a
        # command in a thousand chunks would cost a thousand times as much.
        self._rest = bytearray()
        self._at = 0  # start of the next line or argument
        self._searched = 0  # there is no line end before this
        self._missing = 0  # arguments still to come; 0 outside of an array
        self._length = -1  # of the next argument; -1: not known yet
        self._argv: Argv = []
        self._collected: list[bytes] = []  # what follows `_rest`
        self._collected_bytes = 0

    @property
    def parsed_bytes(self) -> int:
        """The part of `buffered_bytes` that belongs to complete arguments."""
        return self._at

    @property
    def in_long_argument(self) -> bool:
        """Whether a long argument is still incomplete; reading more of it is cheap."""
        return self._length > LARGE_BYTES and self._at + self._length > self.buffered_bytes

    def feed(self, data: bytes) -> list[Run]:
        """Return the commands that `data` completes."""
        runs: list[Run] = []
        if self.buffered_bytes:
            if self._length > COLLECT_FROM_BYTES:
                self._collect(data, runs)
                return runs
            if len(self._rest) > len(data):
                self._rest += data
                self._parse_buffer(runs)
                return runs
            # The remainder of the last chunk is short. Parsing it again is cheaper than sending
            # this entire chunk through `_parse_buffer`.
            data = bytes(self._rest) + data
            self._reset()
        elif self.error is not None:
            return runs
        consumed = 0
        if self.authenticated and (COMPILED or len(data) <= SPLIT_BYTES_MAX):
            if not len(data) or data[0] != 0x2A:  # "*"
                consumed = parse_inline(data, runs)
            elif COMPILED:
                consumed = parse_by_scanning(data, runs, keeps_raw=self.keeps_raw)
            else:
                consumed = parse_by_splitting(data, runs)
        if consumed < len(data):
            self._rest += data[consumed:] if consumed else data
            self._parse_buffer(runs)
        return runs

    def feed_logged(self, payload: bytes) -> list[Run]:
        """Like `feed`, for the whole payload of an entry or a forwarded request.

        Older versions accepted more from their clients, and passed those bytes on unchanged.
        """
        self.checks_crlf = False
        runs = self.feed(payload)
        if self.error is not None:
            lenient: list[Run] = []
            if parse_by_scanning(payload, lenient, is_lenient=True) == len(payload):
                self.error, runs = None, lenient
        return runs

    def _collect(self, data: bytes, runs: list[Run]) -> None:
        """Take a chunk of a long argument, and grow the buffer only rarely.

        A growing buffer moves, and each place that it leaves stays resident. If it grew with every
        chunk, an argument could add several times its size to the memory of the process.
        """
        self._collected.append(data)
        self._collected_bytes += len(data)
        self.buffered_bytes += len(data)
        if (
            self.in_long_argument
            and self._collected_bytes < COLLECTED_BYTES_MAX
            and len(self._collected) < COLLECTED_CHUNKS_MAX
        ):
            return
        self._collected = [b"".join(self._collected)]  # frees the chunks before the buffer grows
        self._rest += self._collected.pop()
        self._collected_bytes = 0
        self._parse_buffer(runs)

    def _reset(self) -> None:
        self.held = False
        self._rest.clear()
        self._at = self._searched = self._missing = self.buffered_bytes = 0
        self._length = -1
        self._argv = []

    def _parse_buffer(self, runs: list[Run]) -> None:
        """Parse complete commands from `_rest` with every check; leave an incomplete one there."""
        rest = self._rest
        start = 0
        self.held = False
        try:
            while start < len(rest):
                if runs and not self.authenticated:
                    self.held = True  # the last one may be AUTH, which changes the limits
                    break
                if self._missing or rest[start] == 0x2A:  # "*"
                    if not ((self._missing or self._read_count(start)) and self._read_arguments()):
                        break
                    if self._argv:
                        raw = _copy(rest, start, self._at) if self.keeps_raw else b""
                        runs.append(([self._argv], raw))
                        self._argv = []
                    start = self._at
                else:
                    newline = rest.find(b"\n", max(start, self._searched))
                    if (newline if newline >= 0 else len(rest)) - start > INLINE_BYTES_MAX:
                        raise ProtocolError(b"ERR Protocol error: too big inline request")
                    if newline < 0:
                        self._searched = len(rest)
                        break
                    argv = self.split_line(bytes(rest[start:newline]).removesuffix(b"\r"))
                    if argv:
                        runs.append(([argv], encode_command(argv)))
                    start = newline + 1
        except ProtocolError as error:
            self.error = drop_frames(error)
            self._reset()
            return
        if start:
            del rest[:start]
            self._at = max(0, self._at - start)
            self._searched = max(0, self._searched - start)
        self.buffered_bytes = len(rest)

    def _read_count(self, start: int) -> bool:
        """Read the number of arguments; return False while that line is incomplete."""
        end = self._line_end(start, b"ERR Protocol error: too big mbulk count string")
        if end < 0:
            return False
        if self._rest[end + 1] != 0x0A and self.checks_crlf:
            raise ProtocolError(INVALID_CRLF)
        count = _strict_int(self._rest[start + 1 : end])
        if count is None or count > 0x7FFFFFFF:
            raise ProtocolError(b"ERR Protocol error: invalid multibulk length")
        if count > 10 and not self.authenticated:
            raise ProtocolError(b"ERR Protocol error: unauthenticated multibulk length")
        self._missing = max(0, count)
        self._at = end + 2
        return True

    def _read_arguments(self) -> bool:
        """Read the arguments that have arrived; return False while some are missing."""
        if self._missing > MANY_ARGUMENTS and self.authenticated:
            self._split_arguments()
        rest = self._rest
        end = len(rest)
        at = self._at
        length = self._length
        missing = self._missing
        argv = self._argv
        while missing:
            if length < 0:
                if at >= end:
                    break
                line_end = self._line_end(at, b"ERR Protocol error: too big bulk count string")
                if line_end < 0:
                    break
                length = self._bulk_length(at, line_end)
                at = line_end + 2
            stop = at + length
            if stop + 2 > end:
                break
            if (rest[stop] != 0x0D or rest[stop + 1] != 0x0A) and self.checks_crlf:
                raise ProtocolError(INVALID_CRLF)
            argv.append(_copy(rest, at, stop))
            at = stop + 2
            length = -1
            missing -= 1
        self._at = at
        self._length = length
        self._missing = missing
        return missing == 0

    def _split_arguments(self) -> None:
        """Read all complete arguments with one split if none contains CRLF: 0.4 us each, not 1."""
        start = self._at
        if self._length >= 0:  # the line before the next argument has been read
            if start + self._length + 2 > len(self._rest):
                return
            start = self._rest.rfind(b"$", 0, start)
        end = self._rest.rfind(b"\r\n", start)
        if end < 0 or end - start > self.bulk_bytes_max:
            return
        lines = bytes(self._rest[start:end]).split(b"\r\n")
        count = min(len(lines) // 2, self._missing)
        argv = lines[1 : 2 * count : 2]
        headers = [b"$%d" % len(argument) for argument in argv]
        if argv and headers == lines[0 : 2 * count : 2]:
            self._at = start + sum(map(len, headers)) + sum(map(len, argv)) + 4 * count
            self._length = -1
            self._argv += argv
            self._missing -= count

    def _bulk_length(self, start: int, end: int) -> int:
        """Return an argument's length from the line before it."""
        rest = self._rest
        if rest[start] != 0x24:  # "$"
            raise ProtocolError(
                b"ERR Protocol error: expected '$', got '%c'" % bytes((rest[start],))
            )
        if rest[end + 1] != 0x0A and self.checks_crlf:
            raise ProtocolError(INVALID_CRLF)
        length = _strict_int(rest[start + 1 : end])
        if length is None or length < 0 or length > self.bulk_bytes_max:
            self.is_over_limit = length is not None and length > 0
            raise ProtocolError(b"ERR Protocol error: invalid bulk length")
        if length > 16384 and not self.authenticated:
            raise ProtocolError(b"ERR Protocol error: unauthenticated bulk length")
        return length

    def _line_end(self, start: int, too_long: bytes) -> int:
        """Return where the line's CRLF begins, -1 while it is incomplete."""
        rest, searched = self._rest, self._searched
        end = rest.find(b"\r", searched if searched > start else start)  # faster than `max`
        if (end if end >= 0 else len(rest)) - start > INLINE_BYTES_MAX:
            raise ProtocolError(too_long)
        self._searched = end if end >= 0 else len(rest)
        return end if end + 1 < len(rest) else -1


def parse_batch(commands: bytes, checks_crlf: bool = False) -> list[Run]:
    """Parse the commands that one argument of another command holds.

    A logged command must not ask for `checks_crlf`, which would change the effect of old entries.

    Raises:
        BadSyntax: one is malformed, or the last one is incomplete.
    """
    parser = RequestParser(len(commands))
    parser.checks_crlf = checks_crlf
    runs = parser.feed(commands)
    if parser.error is not None or parser.buffered_bytes:
        raise BadSyntax
    return runs


def _copy(source: bytearray, start: int, end: int) -> bytes:
    """Return the bytes between two offsets; a slice of the bytearray would be copied twice."""
    if end - start < LARGE_BYTES:
        return bytes(source[start:end])
    with memoryview(source) as view, view[start:end] as part:
        return bytes(part)


def _strict_int(text: bytearray) -> int | None:
    """Parse a 64-bit decimal like Redis' string2ll: no spaces, no "+", no leading zero."""
    digits = text[1:] if text[:1] == b"-" else text
    if not digits.isdigit() or len(digits) > 19 or (digits[0] == 0x30 and len(text) > 1):
        return None
    number = int(text)
    return number if -(1 << 63) <= number < 1 << 63 else None
