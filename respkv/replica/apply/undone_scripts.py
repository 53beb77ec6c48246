"""Refuses the retries of a script that was undone, because each undo rebuilds the keyspace."""

import logging
from typing import Final

from respkv.commands.sizes.values import Sizes
from respkv.commands.table import Argv
from respkv.keyspace.keyspace import Keyspace
from respkv.scripts.shebang import sha_of

logger = logging.getLogger("respkv")

REFUSED_MS: Final = 60_000
LARGE_KEY_BYTES_MIN: Final = 1 << 20  # a smaller key is not why a script was too large
LOGGED_KEYS_MAX: Final = 4
_ADVICE: Final = (
    b" The script was undone, so nothing was changed. Move its data in portions, with plain commands "
    b"or another script. With any arguments, this one is refused for these keys for %d s, or until a "
    b"large one has lost half of its size; see docs/troubleshooting.md#a-script-was-undone"
) % (REFUSED_MS // 1000)

# The database, the script's source or the function's name, and the keys. The other arguments often
# include the time, so a retry has different ones.
_Call = tuple[int, tuple[bytes, ...]]


class _Refusal:
    """It begins when the batch runs again: only the rebuilt keyspace has the sizes of the keys."""

    def __init__(self, error_line: bytes, keyspace: Keyspace) -> None:
        self.error_line = error_line
        self.conditions = _conditions(keyspace)
        self.until_ms = 0  # in log time; 0: it has not begun
        self.largest = (0, b"")  # the size and the name of a key

    def has_ended(self, keyspace: Keyspace) -> bool:
        return 0 < self.until_ms < keyspace.now_ms or self.conditions != _conditions(keyspace)


class UndoneScripts:
    """The scripts that this leader has undone lately."""

    def __init__(self) -> None:
        self.refusals: dict[_Call, _Refusal] = {}

    def add(self, keyspace: Keyspace, db: int, argv: Argv, cause: bytes) -> None:
        """Refuse the call of EVAL or FCALL that has reached a limit with the error `cause`."""
        error_line = cause.removesuffix(b".") + b"." + _ADVICE
        self.refusals[_call_of(db, argv)] = _Refusal(error_line, keyspace)
        name = argv[1] if argv[0][:1] in b"Ff" else sha_of(argv[1])
        logger.warning(
            "script %s with the keys %s in database %d has reached a limit: %s",
            name.decode(errors="replace"),
            [key[:64].decode(errors="replace") for key in _keys_of(argv)[:LOGGED_KEYS_MAX]],
            db,
            error_line.decode(),
            extra={"fields": {"event": "script_undone"}},
        )

    def error_line(self, keyspace: Keyspace, db: int, argv: Argv) -> bytes:
        """Return the error for a call of EVAL or FCALL, or nothing if it may run."""
        for ended in [call for call, each in self.refusals.items() if each.has_ended(keyspace)]:
            del self.refusals[ended]
        call = _call_of(db, argv)
        refusal = self.refusals.get(call)
        if refusal is None:
            return b""
        sizes = Sizes(keyspace, db, {})
        if not refusal.until_ms:
            refusal.until_ms = keyspace.now_ms + REFUSED_MS
            keys = _keys_of(argv)
            refusal.largest = max([refusal.largest, *[(sizes.of(k).total_bytes, k) for k in keys]])
        size, key = refusal.largest
        if size >= LARGE_KEY_BYTES_MIN and 2 * sizes.of(key).total_bytes <= size:
            del self.refusals[call]
            return b""
        return refusal.error_line


def _keys_of(argv: Argv) -> list[bytes]:
    """A queued call has not been validated yet."""
    count = argv[2]
    return argv[3 : 3 + int(count)] if count.isdigit() and len(count) < 10 else []


def _call_of(db: int, argv: Argv) -> _Call:
    return db, (argv[1], *_keys_of(argv))


def _conditions(keyspace: Keyspace) -> tuple[int, int, int]:
    """Return what gives a script another try if it changes: the limit, functions, or the leader."""
    process = keyspace.node.process_memory
    limit_bytes = 0 if process is None else process.total_bytes()
    return limit_bytes, keyspace.libraries.version, keyspace.context.term
