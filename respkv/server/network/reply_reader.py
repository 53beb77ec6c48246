"""Parses other servers' RESP replies with hiredis, and rejects malformed or oversized ones."""

import re
from typing import TYPE_CHECKING, Any, Final

import hiredis

if TYPE_CHECKING:
    import asyncio  # not at run time: short-lived subcommands import this module too

CHUNK_BYTES: Final = 64 << 10
UNFINISHED: Final = object()

# hiredis allocates a whole array once it has read its header: 10 s for 1,000,000,000 items.
_HUGE_ARRAY: Final = re.compile(rb"[*~>|]\d{7,}\r")
_HEAD_BYTES: Final = 24  # longest array header that hiredis accepts


class ReplyReader:
    """An incremental reply parser with a size limit.

    Bytes that arrived in one chunk with the end of the previous reply do not count towards
    `bytes_max`. Error replies are returned as `hiredis.ReplyError`. Strings are bytes, or str if an
    `encoding` is given. A `bytes_max` of 0 turns all limits off, for trusted binary replies: a string
    in them may look like the header of a huge array.
    """

    def __init__(self, bytes_max: int, encoding: str | None = None) -> None:
        self._reader = hiredis.Reader(
            protocolError=ValueError, encoding=encoding, errors="replace", notEnoughData=UNFINISHED
        )
        self._bytes_max = bytes_max
        self._held = 0  # bytes received since the last complete reply
        self._end = b""  # tail of the previous chunk, as a header may span two chunks

    def feed(self, data: bytes) -> None:
        """Append received bytes.

        Raises:
            EOFError: `data` is empty, so the other side has closed the connection.
            ValueError: an array header is too large.
        """
        if not data:
            raise EOFError("closed")
        if self._bytes_max:
            joined = self._end + data
            if _HUGE_ARRAY.search(joined):
                raise ValueError("the reply's array is too large")
            self._end = joined[-_HEAD_BYTES:]
            self._held += len(data)
        self._reader.feed(data)

    def next_reply(self) -> Any:
        """Return the next reply, or UNFINISHED.

        Raises:
            ValueError: the reply is malformed, or longer than `bytes_max`.
        """
        try:
            reply = self._reader.gets()
        except TypeError:  # a map whose keys are lists
            raise ValueError("malformed reply") from None
        if reply is not UNFINISHED:
            self._held = 0
        elif self._held > self._bytes_max:
            raise ValueError("the reply is too large")
        return reply


def send_request(stream: asyncio.StreamWriter, request: bytes) -> None:
    """Write a request to a stream.

    Raises:
        ConnectionResetError: the stream is closed; uvloop itself would raise a RuntimeError.
    """
    if stream.is_closing():
        raise ConnectionResetError("closed")
    stream.write(request)


async def read_reply(stream: asyncio.StreamReader, replies: ReplyReader) -> Any:
    """Return the next reply from a stream; raises the same errors as `ReplyReader`."""
    while (reply := replies.next_reply()) is UNFINISHED:
        replies.feed(await stream.read(CHUNK_BYTES))
    return reply
