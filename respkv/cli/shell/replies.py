"""Reads replies with their RESP types, which hiredis discards, and formats them as redis-cli does."""

import re
from io import BufferedReader
from typing import Final, NamedTuple

_AGGREGATES: Final = {b"*": b"array", b"%": b"hash", b"~": b"set", b">": b"push"}
_LABELS: Final = {b"-": b"(error) ", b":": b"(integer) ", b",": b"(double) ", b"_": b"(nil)",
                  b"(": b"(big number) ", b"+": b"", b"#": b"", b"=": b""}  # fmt: skip
_ESCAPES: Final = {b"\\": rb"\\", b'"': rb"\"", b"\n": rb"\n", b"\r": rb"\r", b"\t": rb"\t",
                   b"\a": rb"\a", b"\b": rb"\b"}  # fmt: skip
_UNPRINTABLE: Final = re.compile(rb'[^ -~]|["\\]')


class Reply(NamedTuple):
    """A scalar's `text`, or an aggregate's `items`. Those of a map are keys and values in turn."""

    kind: bytes  # the first byte in RESP3
    text: bytes = b""
    items: tuple[Reply, ...] = ()

    @property
    def error(self) -> str:
        """The message of an error reply; empty for any other reply."""
        return self.text.decode(errors="replace") if self.kind == b"-" else ""

    def fields(self) -> dict[str, Reply]:
        """Return a map, or its form in RESP2, by key."""
        keys = [key.text.decode() for key in self.items[::2]]
        return dict(zip(keys, self.items[1::2], strict=True))


def read_reply(stream: BufferedReader) -> Reply:
    """Wait for the next reply.

    Raises:
        OSError, ValueError: the connection has failed, or the reply is malformed.
    """
    line = stream.readline()
    if not line.endswith(b"\n"):
        raise ConnectionError("the server closed the connection")
    kind, text = line[:1], line[1:-2]
    if kind in b"$*" and text == b"-1":
        return Reply(b"_")
    if kind in b"$=":
        data = stream.read(int(text) + 2)
        if len(data) < int(text) + 2:
            raise ConnectionError("the server closed the connection")
        return Reply(kind, data[4 if kind == b"=" else 0 : -2])
    if kind in _AGGREGATES or kind == b"|":
        items = [read_reply(stream) for _ in range(int(text) * (2 if kind in b"%|" else 1))]
        return read_reply(stream) if kind == b"|" else Reply(kind, items=tuple(items))
    if kind not in _LABELS:
        raise ValueError("the service is not a Redis server")
    return Reply(kind, text if kind != b"#" else b"(true)" if text == b"t" else b"(false)")


def format_raw(reply: Reply) -> bytes:
    """Return the form for pipes: each value unchanged, on a line of its own."""
    if reply.kind in _AGGREGATES:
        return b"\n".join(_rows(reply, list(map(format_raw, reply.items)), b" "))
    return reply.text + b"\n" * (reply.kind == b"-")


def format_typed(reply: Reply, indent: int = 0) -> bytes:
    """Return the form for terminals, with types, quotes and numbered items."""
    if reply.kind == b"$":
        return b'"%s"' % _UNPRINTABLE.sub(
            lambda match: _ESCAPES.get(match[0], b"\\x%02x" % match[0][0]), reply.text
        )
    if reply.kind in _LABELS:
        return _LABELS[reply.kind] + reply.text
    width = len(str(len(reply.items) // (2 if reply.kind == b"%" else 1)))
    inner = indent + width + 2
    items = [format_typed(each, inner) for each in reply.items]
    if reply.kind == b"%":  # a value of several lines begins below its key
        items[1::2] = [(b"\n" + b" " * inner) * (b"\n" in each) + each for each in items[1::2]]
    rows = _rows(reply, items, b" => ")
    mark = {b"%": b"#", b"~": b"~"}.get(reply.kind, b")")
    lines = [b"%*d%s %s" % (width, number, mark, row) for number, row in enumerate(rows, 1)]
    return (b"\n" + b" " * indent).join(lines) or b"(empty %s)" % _AGGREGATES[reply.kind]


def _rows(reply: Reply, items: list[bytes], separator: bytes) -> list[bytes]:
    if reply.kind != b"%":
        return items
    return list(map(separator.join, zip(items[::2], items[1::2], strict=True)))
