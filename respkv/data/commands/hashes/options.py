"""Parses `[options] FIELDS numfields field...`, with Valkey's errors in Valkey's order."""

from collections.abc import Callable
from contextlib import suppress
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, InvalidExpireTime
from respkv.data.commands.arguments import INT64_MAX, parse_int64
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace

WRONG_COUNT: Final = (
    b"ERR numfields should be greater than 0 and match the provided number of fields"
)
TIME_OPTIONS: Final = (b"EX", b"PX", b"EXAT", b"PXAT")
# The options of a group exclude each other.
GET_OPTIONS: Final = dict.fromkeys((*TIME_OPTIONS, b"PERSIST"), "expiry")
SET_OPTIONS: Final = {
    **dict.fromkeys((*TIME_OPTIONS, b"KEEPTTL"), "expiry"),
    **dict.fromkeys((b"NX", b"XX"), "key"),
    **dict.fromkeys((b"FNX", b"FXX"), "fields"),
}


def parse_fields(argv: Argv, error: bytes = WRONG_COUNT) -> list[bytes]:
    """Return the fields of a command without options. Valkey does not check the word FIELDS."""
    if parse_int64(argv[3]) != len(argv) - 4:
        raise CommandError(error)
    return argv[4:]


def parse_options_and_fields[Parsed](
    words: Argv, parse_options: Callable[[Argv], Parsed], width: int = 1
) -> tuple[Parsed, list[bytes]]:
    """Return the parsed options, and the `width` words of each field.

    Options may also follow the fields, as in Redis.
    """
    for at in range(len(words) - 1):
        if words[at].upper() == b"FIELDS":
            options = parse_options(words[:at])
            start = at + 2
            end = start + width * parse_int64(words[at + 1])
            if start < end == len(words):
                return options, words[start:]
            if start < end < len(words):
                with suppress(CommandError):
                    return parse_options(words[:at] + words[end:]), words[start:end]
            break
    raise CommandError(WRONG_COUNT)


def parse_deadline(keyspace: Keyspace, unit: bytes, raw: bytes, name: bytes) -> int:
    """Return the log time that `raw` means after one of the `TIME_OPTIONS` of the command `name`."""
    number = parse_int64(raw)
    unix_ms = number * 1000 if unit in (b"EX", b"EXAT") else number
    if unit in (b"EX", b"PX"):
        unix_ms += keyspace.to_unix_ms(keyspace.now_ms)
    if number < 0 or unix_ms > INT64_MAX:
        raise InvalidExpireTime(name.lower())
    return keyspace.to_log_ms(unix_ms)


class FieldOptions:
    """The options of HSETEX or HGETEX: the one given of each group, or b""."""

    def __init__(self, groups: dict[bytes, str], words: Argv) -> None:
        chosen: dict[str, bytes] = {}
        self._time: bytes | None = None
        rest = iter(words)
        for option in map(bytes.upper, rest):
            if option not in groups or chosen.setdefault(groups[option], option) != option:
                raise BadSyntax
            if option in TIME_OPTIONS:
                self._time = next(rest, None)
                if self._time is None:
                    raise BadSyntax
        self.expiry = chosen.get("expiry", b"")
        self.key_condition = chosen.get("key", b"")
        self.field_condition = chosen.get("fields", b"")

    def deadline_ms(self, keyspace: Keyspace, name: bytes) -> int | None:
        """Return the deadline in log time, if one is given."""
        if self._time is None:
            return None
        return parse_deadline(keyspace, self.expiry, self._time, name)
