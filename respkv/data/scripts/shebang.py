"""Parses the shebang line of scripts and libraries, such as `#!lua flags=no-writes`."""

from typing import Final, Protocol

from respkv.base.config.tokenizer import split_words
from respkv.base.errors import CommandError, quoted

# Function flags are stored in the log, so these values must never change.
NO_WRITES: Final = 1
ALLOW_OOM: Final = 2
ALLOW_STALE: Final = 4
NO_CLUSTER: Final = 8
ALLOW_CROSS_SLOT: Final = 16
COMPATIBLE: Final = 32  # no `#!` line: all is allowed, as before Redis 7

FLAGS: Final = {
    b"no-writes": NO_WRITES,
    b"allow-oom": ALLOW_OOM,
    b"allow-stale": ALLOW_STALE,
    b"no-cluster": NO_CLUSTER,
    b"allow-cross-slot-keys": ALLOW_CROSS_SLOT,
}


class Program(Protocol):
    """A script, or a function of a library."""

    @property
    def key(self) -> bytes | tuple[bytes, bytes]:
        """A unique key: a script's source, or a library's hash and the function name."""
        ...

    @property
    def name(self) -> bytes:
        """The name in error messages: a script's SHA1, or the function name."""
        ...

    @property
    def flags(self) -> int:
        """A bit mask of the shebang flags."""
        ...


def flags_of(source: bytes, is_legacy: bool = False) -> int:
    """Return the flags in a script's shebang line. Release 0.1.0 knew no quotes, and skipped commas.

    Raises:
        CommandError: the line has an unknown engine, option or flag.
    """
    if not source.startswith(b"#!"):
        return COMPATIBLE
    line, newline, _ = source.partition(b"\n")
    if not newline:
        raise CommandError(b"ERR Invalid script shebang")
    words = line.split() if is_legacy else split_words(line)
    if not words:
        raise CommandError(b"ERR Invalid engine in script shebang")
    if words[0] != b"#!lua":
        raise CommandError(b"ERR Unexpected engine in script shebang: %b" % words[0])
    flags = 0
    for word in words[1:]:
        if not word.startswith(b"flags="):
            raise CommandError(b"ERR Unknown lua shebang option: %b" % word)
        for name in word[len(b"flags=") :].split(b","):
            if not name and (is_legacy or word == b"flags="):
                continue
            if name not in FLAGS:
                raise CommandError(b"ERR Unexpected flag in script shebang: %b" % name)
            flags |= FLAGS[name]
    return flags


def library_name_of(code: bytes) -> bytes:
    """Return the name in a library's shebang line: `#!lua name=mylib`.

    Raises:
        CommandError: the line is missing or invalid.
    """
    if not code.startswith(b"#!"):
        raise CommandError(b"ERR Missing library metadata")
    line, newline, _ = quoted(code).partition(b"\n")
    words = split_words(line) if newline else None
    if not words:
        raise CommandError(b"ERR Invalid library metadata")
    name = None
    for word in words[1:]:
        if word[:5].lower() != b"name=":
            raise CommandError(b"ERR Invalid metadata value given: " + word)
        if name is not None:
            raise CommandError(
                b"ERR Invalid metadata value, name argument was given multiple times"
            )
        name = word[5:]
    if name is None:
        raise CommandError(b"ERR Library name was not given")
    if not name.replace(b"_", b"a").isalnum():
        raise CommandError(
            b"ERR Library names can only contain letters, numbers, or underscores(_) and must be at "
            b"least one character long"
        )
    if words[0][2:].lower() != b"lua":
        raise CommandError(b"ERR Engine '%b' not found" % words[0][2:])
    return name
