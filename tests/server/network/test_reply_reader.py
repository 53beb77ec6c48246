"""Reading other servers' replies: complete ones are returned, oversized or invalid ones refused."""

import time
from typing import Any

import hiredis
import pytest

from respkv.server.network.reply_reader import UNFINISHED, ReplyReader

STREAM = b"+OK\r\n-ERR no\r\n:7\r\n$-1\r\n$4\r\n\r\n*9\r\n*2\r\n$1\r\na\r\n*1\r\n:1\r\n$0\r\n\r\n"
REPLIES = [b"OK", "ERR no", 7, None, b"\r\n*9", [b"a", [1]], b""]


def read(reader: ReplyReader, *chunks: bytes) -> list[Any]:
    """Return the replies that the chunks complete, with errors as strings."""
    found = []
    for chunk in chunks:
        reader.feed(chunk)
        while (reply := reader.next_reply()) is not UNFINISHED:
            found.append(str(reply) if isinstance(reply, hiredis.ReplyError) else reply)
    return found


@pytest.mark.parametrize("size", [1, 2, 3, 7, len(STREAM)])
def test_replies_are_the_same_in_any_chunking(size: int) -> None:
    chunks = [STREAM[start : start + size] for start in range(0, len(STREAM), size)]
    assert read(ReplyReader(64), *chunks) == REPLIES


def test_strings_are_decoded_on_request() -> None:
    assert read(ReplyReader(64, "utf-8"), b"+\xc3\xa9\r\n$1\r\n\xff\r\n") == ["é", "\ufffd"]


def test_limit_applies_to_each_reply_and_not_to_a_chunk() -> None:
    reader = ReplyReader(100)
    assert read(reader, b"+OK\r\n" * 10_000) == [b"OK"] * 10_000
    assert read(reader, b"$90\r\n" + b"x" * 90 + b"\r\n") == [b"x" * 90]


@pytest.mark.parametrize("endless", [b"x", b"\r\n+x", b"\r\n*2\r\n+x"])
def test_endless_reply_is_refused(endless: bytes) -> None:
    with pytest.raises(ValueError):
        read(ReplyReader(10_000), b"*999999\r\n+", *[endless] * 10_000)


@pytest.mark.parametrize("kind", [b"*", b"~", b">", b"|"])
@pytest.mark.parametrize("cut", [1, 5, 11, 13])
def test_huge_array_is_not_allocated(kind: bytes, cut: int) -> None:
    head = b"*1\r\n" + kind + b"1000000000\r\n"
    started = time.process_time()
    with pytest.raises(ValueError):
        read(ReplyReader(1 << 20), head[:cut], head[cut:])
    assert time.process_time() - started < 1  # hiredis alone: 10 s


@pytest.mark.parametrize(
    "noise", [b"HTTP/1.1 400 Bad Request\r\n", b"SSH-2.0-x\r\n", b"\0", b"*1\r\n$x\r\n", b"%1\r\n*0\r\n+x\r\n"]
)  # fmt: skip
def test_invalid_reply_is_refused(noise: bytes) -> None:
    with pytest.raises(ValueError):
        read(ReplyReader(64), noise)


def test_closed_connection_raises_eof_error() -> None:
    with pytest.raises(EOFError):
        ReplyReader(64).feed(b"")
