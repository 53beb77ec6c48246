"""Reads configuration files in redis.conf syntax, and expands `include` directives."""

import codecs
import glob
import os
import re
import sys
from collections.abc import Iterator
from typing import NamedTuple

from respkv.base.config.option import ConfigError
from respkv.base.config.tokenizer import split_words, to_text


class Line(NamedTuple):
    """A directive with its arguments."""

    where: str
    words: list[str]
    is_included: bool


class Reader:
    """Reads one file and the files that it includes."""

    def __init__(self) -> None:
        self._open: list[str] = []  # the include stack
        self._directory = ""  # as in Redis, paths after a `dir` line are relative to it

    def lines(self, path: str) -> Iterator[Line]:
        """Yield the directives of a file, without its comments.

        Raises:
            ConfigError: the file, or one that it includes, cannot be read.
        """
        real_path = os.path.realpath(path)
        if real_path in self._open:
            raise ConfigError(f"{path}: the file includes itself")
        self._open.append(real_path)
        for number, line in enumerate(utf8_text(path).split(b"\n"), 1):
            where = f"{path} line {number}"
            words = line_words(line)
            if words is None:
                raise ConfigError(f"{where}: unbalanced quotes, or no space after a closing quote")
            if not words:
                continue
            name = words[0].lower()
            if name == "include":
                if len(words) != 2:
                    raise ConfigError(
                        f"{where}: include takes one path; quote it if it contains spaces"
                    )
                for included in self._included(words[1]):
                    yield from self.lines(included)
                continue
            if name == "dir" and len(words) == 2:
                self._directory = os.path.join(self._directory, words[1])
            yield Line(where, words, len(self._open) > 1)
        self._open.pop()

    def _included(self, pattern: str) -> list[str]:
        path = os.path.join(self._directory, pattern)
        return sorted(glob.glob(path)) if re.search(r"[*?[]", pattern) else [path]


def utf8_text(path: str) -> bytes:
    """Like `file_text`, and also raise a ConfigError unless the file is UTF-8."""
    data = file_text(path)
    try:
        data.decode()
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ConfigError(f"{path} line {line}: invalid UTF-8; save the file as UTF-8") from None
    return data


def file_text(path: str) -> bytes:
    """Return a file's bytes (standard input for `-`), without a byte order mark.

    Raises:
        ConfigError: the file cannot be read, or is not text.
    """
    try:
        if path == "-":
            data = sys.stdin.buffer.read()
        else:
            with open(path, "rb") as file:
                data = file.read()
    except OSError as error:
        raise ConfigError(
            f"{path}: {error.strerror}; name a file that this user can read"
        ) from None
    data = data.removeprefix(codecs.BOM_UTF8)
    if b"\0" in data:
        line = data.count(b"\n", 0, data.index(b"\0")) + 1
        raise ConfigError(
            f"{path} line {line}: unexpected NUL byte; save the file as UTF-8, not UTF-16 or UTF-32"
        )
    if b"\n" not in data and b"\r" in data.strip():
        raise ConfigError(
            f"{path}: lines end in carriage returns alone; save the file with line feeds"
        )
    return data


def line_words(line: bytes) -> list[str] | None:
    """Return the words of a line; [] for a comment, None for unbalanced quotes."""
    line = line.strip(b" \t\r\n")
    if line.startswith(b"#"):
        return []
    words = split_words(line)
    return None if words is None else list(map(to_text, words))
