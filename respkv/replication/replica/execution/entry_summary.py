"""Names the commands of a log entry for an operator, without copying or showing their values."""

from collections import Counter
from typing import Final

from respkv.base.entry import COMMANDS, FORWARDED, Entry
from respkv.data.commands.table import lookup
from respkv.data.storage.damage import SHOWN_KEY_BYTES_MAX, shown_key
from respkv.replication.replica.protocol.forward import commands_of

KINDS_MAX: Final = 8
KEYS_MAX: Final = 4  # of each command
LINES_MAX: Final = 200_000  # of RESP; reading this many takes about 0.1 s
_FRAMING: Final = (
    b"MULTI",
    b"EXEC",
    b"SELECT",
    b"RESPKV.LOGTIME",
    b"RESPKV.AUTHOR",
    b"RESPKV.WATCHED",
    b"RESPKV.IF",
)


def summary_of(entry: Entry) -> str:
    """Return text such as "SET 'order', 15 x SORT 'prices'": the commands and their first keys."""
    payload = commands_of(entry) if entry.kind in (COMMANDS, FORWARDED) else b""
    counts: Counter[bytes] = Counter()
    keys: dict[bytes, dict[bytes, None]] = {}
    at = lines = 0
    while at < len(payload) and lines < LINES_MAX:
        count, at = _header(payload, at)
        words = []
        for number in range(min(count, LINES_MAX)):
            size, at = _header(payload, at)
            if number < 2:
                words.append(payload[at : at + min(size, SHOWN_KEY_BYTES_MAX)])
            at += size + 2
        lines += count + 1
        name = words[0].upper()
        if name not in _FRAMING:
            counts[name] += 1
            command = lookup(name)
            if command is not None and command.keys[0] == 1:
                keys.setdefault(name, {})[words[-1]] = None
    parts = [_part(name, count, list(keys.get(name, ()))) for name, count in counts.items()]
    has_more = at < len(payload) or len(parts) > KINDS_MAX
    return ", ".join(parts[:KINDS_MAX] + ["and more"] * has_more) or "no command"


def _header(payload: bytes, at: int) -> tuple[int, int]:
    """Return the number in the line that begins an array or a string, and the end of that line."""
    end = payload.index(b"\r\n", at)
    return int(payload[at + 1 : end]), end + 2


def _part(name: bytes, count: int, keys: list[bytes]) -> str:
    words = [f"{count:,} x"] * (count > 1) + [name.decode(errors="replace")]
    words += map(shown_key, keys[:KEYS_MAX])
    if len(keys) > KEYS_MAX:
        words.append(f"and {len(keys) - KEYS_MAX:,} more")
    return " ".join(words)
