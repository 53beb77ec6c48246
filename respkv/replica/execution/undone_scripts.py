"""Describes a call that was undone: to its client, to the operator, and to the nodes' gates."""

import logging
from typing import Final
from zlib import crc32

from respkv.commands.table import Argv
from respkv.errors import ScriptUndone
from respkv.scripts.shebang import sha_of

logger = logging.getLogger("respkv")

LOGGED_KEYS_MAX: Final = 4
TRAIT_WORDS_MAX: Final = 64
TRAIT_WORD_BYTES_MAX: Final = 1024
_ADVICE: Final = (
    b". The script was undone, so nothing was changed. Move its data in portions, with plain "
    b"commands or another script; see docs/troubleshooting.md#a-script-was-undone"
)


def undone(db: int, argv: Argv, cause: bytes) -> ScriptUndone:
    """Log that a call of EVAL or FCALL has reached a limit, and return what ends its batch."""
    error_line = cause.removesuffix(b".") + _ADVICE
    keys = argv[3 : 3 + min(int(argv[2]), LOGGED_KEYS_MAX)]
    logger.warning(
        "script %s with the keys %s in database %d has reached a limit: %s",
        _name_of(argv).decode(errors="replace"),
        [key[:64].decode(errors="replace") for key in keys],
        db,
        error_line.decode(),
        extra={"fields": {"event": "script_undone"}},
    )
    return ScriptUndone(error_line, traits_of(argv))


def traits_of(argv: Argv) -> list[int]:
    """Return the numbers by which calls of scripts are compared.

    The first stands for the script. The others stand for each word in its position, for the digits
    of a number, and for each doubling of the words' size above 1 KiB.
    """
    words = argv[2:TRAIT_WORDS_MAX]
    size = sum([len(word) for word in argv[3:]])
    return [
        crc32(_name_of(argv)),
        *[crc32(b"%d=%b" % (at, word[:TRAIT_WORD_BYTES_MAX])) for at, word in enumerate(words)],
        *[crc32(b"%d#%d" % (at, len(word))) for at, word in enumerate(words) if word.isdigit()],
        *range(10, size.bit_length()),
    ]


def _name_of(argv: Argv) -> bytes:
    has_source = argv[0].upper() in (b"EVAL", b"EVAL_RO")
    return sha_of(argv[1]) if has_source else argv[1].lower()
