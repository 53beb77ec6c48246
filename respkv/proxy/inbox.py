"""A client's commands that are not in flight."""

from collections import deque
from typing import Final

from respkv.data.wire.request import RequestParser
from respkv.proxy.calls import Call

CALLS_MAX: Final = 1000  # input stays unparsed beyond these, since a call is far larger


class Inbox:
    """Holds input, and parses it as it is needed. Inline commands become ordinary calls."""

    def __init__(self) -> None:
        self.calls: deque[Call] = deque()
        self.error = b""  # the reply to a protocol error, which follows `calls`
        self._is_closed = False
        self._parser = RequestParser()
        self._chunks: deque[tuple[bytes, float]] = deque()  # with their times of arrival
        self._chunk_bytes = 0
        self._parsed_bytes = 0  # at least the size of `calls`

    @property
    def has_unparsed_input(self) -> bool:
        """Whether more commands follow `calls`."""
        return self._chunk_bytes + self._parser.buffered_bytes > 0

    @property
    def queued_bytes(self) -> int:
        """The input that can be sent without reading more."""
        return self._chunk_bytes + (self._parsed_bytes if self.calls else 0)

    @property
    def held_bytes(self) -> int:
        """All input, with an incomplete request."""
        return self.queued_bytes + self._parser.buffered_bytes

    def add(self, data: bytes, now: float) -> None:
        """Take bytes from the client."""
        if not self._is_closed:
            self._chunks.append((data, now))
            self._chunk_bytes += len(data)

    def parse(self) -> None:
        """Turn input into calls, until there are enough for a batch."""
        calls, parser = self.calls, self._parser
        if not calls:
            self._parsed_bytes = 0
        while self._chunks and len(calls) < CALLS_MAX:
            data, arrived_at = self._chunks.popleft()
            self._chunk_bytes -= len(data)
            for argvs, raw in parser.feed(data):
                self._parsed_bytes += len(raw)
                for argv in argvs:
                    calls.append(Call(argv, arrived_at))
            if parser.error is not None:
                self.end_with(b"-" + parser.error.text + b"\r\n")

    def take_unparsed(self) -> "Inbox":
        """Move the input that follows `calls` to a new inbox."""
        rest = Inbox()
        rest._parser, self._parser = self._parser, rest._parser
        rest._chunks, self._chunks = self._chunks, rest._chunks
        rest._chunk_bytes, self._chunk_bytes = self._chunk_bytes, 0
        return rest

    def end_with(self, error: bytes) -> None:
        """Drop the unparsed input, and take no more."""
        self.error, self._parser, self._chunk_bytes = error, RequestParser(), 0
        self._chunks.clear()
        self._is_closed = True

    def put_back(self, calls: list[Call]) -> None:
        """Let calls precede all others."""
        self.calls.extendleft(reversed(calls))
