"""The forms in which values are returned, each with a bound on its size."""

from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.data.modules.json.value import BYTES_MAX, depth_of, print_json
from respkv.data.wire.reply import DoubleText, Reply

REPLY_BYTES_MAX: Final = 2 * BYTES_MAX


def check_reply_size(size: int, bytes_max: int = REPLY_BYTES_MAX) -> None:
    """Raise CommandError if a reply would be too large."""
    if size > bytes_max:
        raise CommandError(b"ERR the reply would exceed %d MiB; select less" % (bytes_max >> 20))


def print_each(values: list[Any], bytes_max: int = REPLY_BYTES_MAX) -> list[bytes]:
    """Return the text of each match. Matches can overlap, so together they may exceed the document."""
    texts, size = [], 0
    for value in values:
        texts.append(print_json(value))
        size += len(texts[-1])
        check_reply_size(size, bytes_max)
    return texts


def indented(text: bytes, indent: bytes, newline: bytes, space: bytes) -> bytes:
    """Lay out canonical text with the options of JSON.GET."""
    from msgspec.json import format as format_json

    if max(indent + newline + space, default=0) >= 0xFC:
        raise CommandError(b"ERR INDENT, NEWLINE and SPACE must be UTF-8")
    lines = len(text) - len(text.translate(None, b",[]{}"))
    line_bytes = depth_of(text) * max(len(indent), 1) + len(newline) + len(space)
    check_reply_size(len(text) + lines * line_bytes)
    # Bytes that UTF-8 never has stand for the spaces inside strings, and for the three options.
    marked = format_json(text.replace(b" ", b"\xff"), indent=1).replace(b": ", b":\xfe")
    marked = marked.translate(bytes.maketrans(b" \n\xff", b"\xfd\xfc "))
    return marked.replace(b"\xfe", space).replace(b"\xfd", indent).replace(b"\xfc", newline)


def as_resp(value: Any) -> Reply:
    """Return a value as JSON.RESP does."""
    if isinstance(value, dict):
        return ["{", *[as_resp(part) for member in value.items() for part in member]]
    if isinstance(value, list):
        return ["[", *map(as_resp, value)]
    if isinstance(value, str):
        return value.encode()
    if isinstance(value, bool):
        return "true" if value else "false"
    if value is None or (isinstance(value, int) and -(2**63) <= value < 2**63):
        return value
    return DoubleText(print_json(value))
