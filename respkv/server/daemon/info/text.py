"""Formats the fields of INFO."""

from typing import Final

from librt.strings import BytesWriter

from respkv.base.buffers import concatenate
from respkv.base.digits import fixed_point

Fields = dict[str, object]  # the values are immutable; a tuple repeats its field

_UNWRITTEN: Final = object()


class SectionText:
    """The lines of one section. Few fields change between two calls, so only those are formatted."""

    def __init__(self, title: str) -> None:
        self._heading = f"# {title}\r\n".encode()
        self._keys: list[str] = []
        self._values: list[object] = []
        self._lines: list[bytes] = []
        self._text = b""  # all lines, unless one has changed

    def write(self, fields: Fields, text: BytesWriter) -> None:
        """Append the section with these fields to the earlier sections."""
        keys = list(fields)
        if keys != self._keys:
            self._keys, self._text = keys, b""
            self._values, self._lines = [_UNWRITTEN] * len(keys), [b""] * len(keys)
        if len(text):
            text.write(b"\r\n")
        text.write(self._heading)
        values, lines = self._values, self._lines
        for at, value in enumerate(list(fields.values())):
            last = values[at]
            if value is not last and (type(value) is not type(last) or value != last):
                lines[at], values[at], self._text = _lines_of(keys[at], value), value, b""
        self._text = self._text or concatenate(lines)
        text.write(self._text)


def _lines_of(key: str, value: object) -> bytes:
    """Line breaks become spaces: a path may contain them, and so may the code of a script's error."""
    if isinstance(value, tuple):
        return b"".join([_lines_of(key, each) for each in value])
    shown = str(value)
    line = f"{key}:{shown}".encode()
    if ord("\n") in line or ord("\r") in line:
        line = line.replace(b"\r", b" ").replace(b"\n", b" ")
    return line + b"\r\n"


def fixed(number: float, places: int) -> str:
    """Format a number with 1 to 6 decimal places."""
    return fixed_point(number, places).decode()
