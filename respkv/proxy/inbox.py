"""A client's commands that are not in flight."""

from collections import deque
from typing import Final

from respkv.data.wire.request import RequestParser
from respkv.proxy.call_queue import CallQueue
from respkv.proxy.calls import Call

CALLS_MAX: Final = 1000  # input stays unparsed beyond these, since a call is far larger


class Inbox:
    """Holds input, and parses it as it is needed. Inline commands become ordinary calls."""

    def __init__(self) -> None:
        self.calls = CallQueue()
        self.error = b""  # the reply to a protocol error, which follows `calls`
        self._is_closed = False
        self._parser = RequestParser()
        self._parser.keeps_raw = False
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
        return self._chunk_bytes + (self._parsed_bytes if self.calls.count else 0)

    @property
    def held_bytes(self) -> int:
        """All input, with an incomplete request."""
        return self.queued_bytes + self._parser.buffered_bytes

    def add(self, data: bytes, now: float) -> None:
        """Take bytes from the client."""
        if self._is_closed:
            return
        if self._chunk_bytes or self.calls.count >= CALLS_MAX:
            self._chunks.append((data, now))
            self._chunk_bytes += len(data)
        else:
            self._parse_chunk(data, now)

    def parse(self) -> None:
        """Turn input into calls, until there are enough for a batch."""
        while self._chunk_bytes and self.calls.count < CALLS_MAX:
            data, arrived_at = self._chunks.popleft()
            self._chunk_bytes -= len(data)
            self._parse_chunk(data, arrived_at)

    def _parse_chunk(self, data: bytes, arrived_at: float) -> None:
        calls, parser = self.calls, self._parser
        earlier_bytes = parser.buffered_bytes + (self._parsed_bytes if calls.count else 0)
        for argvs, _ in parser.feed(data):
            for argv in argvs:
                calls.append(Call(argv, arrived_at))
        self._parsed_bytes = earlier_bytes + len(data) - parser.buffered_bytes
        if parser.error is not None:
            self.end_with(b"-" + parser.error.text + b"\r\n")

    def take_unparsed(self) -> Inbox:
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
