"""Asks other servers: reads their replies with hiredis, and refuses malformed and endless ones."""

import re
from typing import TYPE_CHECKING, Any, Final

import hiredis

if TYPE_CHECKING:
    import asyncio  # not at run time: small verbs of the command line use this module too

CHUNK_BYTES: Final = 64 << 10
UNFINISHED: Final = object()

# hiredis allocates a whole array once it has read its header: 10 s for 1,000,000,000 items.
_HUGE_ARRAY: Final = re.compile(rb"[*~>|]\d{7,}\r")
_HEAD_BYTES: Final = 24  # of a number that hiredis reads, and what is around it


class ReplyReader:
    """Takes bytes as they come and returns reply after reply.

    Bytes that came in one chunk with the end of another reply do not count towards `bytes_max`.
    Errors are returned too, as `hiredis.ReplyError`. Texts are bytes, or str where there is an `encoding`.
    """

    def __init__(self, bytes_max: int, encoding: str | None = None) -> None:
        self._reader = hiredis.Reader(
            protocolError=ValueError, encoding=encoding, errors="replace", notEnoughData=UNFINISHED
        )
        self._bytes_max = bytes_max
        self._held = 0  # bytes that have come since the last whole reply
        self._end = b""  # the last bytes that came, as a header may be cut in two

    def feed(self, data: bytes) -> None:
        """Take what was received.

        Raises:
            EOFError: `data` is empty, so the other side has hung up.
            ValueError: a huge array is announced.
        """
        if not data:
            raise EOFError("closed")
        joined = self._end + data
        if _HUGE_ARRAY.search(joined):
            raise ValueError("a huge array")
        self._end = joined[-_HEAD_BYTES:]
        self._held += len(data)
        self._reader.feed(data)

    def take(self) -> Any:
        """Return the next reply, or UNFINISHED.

        Raises:
            ValueError: it is malformed, or longer than `bytes_max`.
        """
        try:
            reply = self._reader.gets()
        except TypeError:  # a map whose keys are lists
            raise ValueError("no reply") from None
        if reply is not UNFINISHED:
            self._held = 0
        elif self._held > self._bytes_max:
            raise ValueError("a reply without an end")
        return reply


def send_request(stream: "asyncio.StreamWriter", request: bytes) -> None:
    """Write to a stream.

    Raises:
        ConnectionResetError: it has ended; uvloop itself would raise a RuntimeError.
    """
    if stream.is_closing():
        raise ConnectionResetError("closed")
    stream.write(request)


async def read_reply(stream: "asyncio.StreamReader", replies: ReplyReader) -> Any:
    """Return the next reply of a stream; it raises what `ReplyReader` does."""
    while (reply := replies.take()) is UNFINISHED:
        replies.feed(await stream.read(CHUNK_BYTES))
    return reply
