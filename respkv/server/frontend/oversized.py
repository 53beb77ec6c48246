"""Finds arguments beyond a stated limit, so that their command is neither forwarded nor logged."""

from typing import Final

from respkv.base.errors import CommandError
from respkv.data.modules.json.decorators import JSON_WRITES
from respkv.data.modules.json.paths import PATH_BYTES_MAX, compile_paths
from respkv.data.modules.json.value import check_size
from respkv.data.scripts.lua_state import SOURCE_BYTES_MAX, check_source_size
from respkv.data.wire.run import Argv

CHECKED_BYTES_MIN: Final = SOURCE_BYTES_MAX  # a smaller command fails cheaply when it runs


def size_refusal(argv: Argv) -> bytes:
    """Return the error that a command is certain to get for a large argument, or b""."""
    try:
        _check(argv)
    except CommandError as error:
        return error.text
    return b""


def _check(argv: Argv) -> None:
    if len(argv) < 3:
        return
    name = argv[0].upper()
    if name in (b"EVAL", b"EVAL_RO"):
        check_source_size(argv[1], is_library=False)
    elif name in (b"FUNCTION", b"SCRIPT") and argv[1].upper() == b"LOAD":
        check_source_size(argv[-1], is_library=name == b"FUNCTION")
    elif name in JSON_WRITES:
        if name == b"JSON.MSET":
            paths, texts = argv[2::3], argv[3::3]
        elif name == b"JSON.STRAPPEND":
            paths, texts = argv[2:-1], argv[-1:]
        else:
            paths, texts = argv[2:3], argv[3:]
        compile_paths([path for path in paths if len(path) > PATH_BYTES_MAX])
        for text in texts:
            check_size(text)
