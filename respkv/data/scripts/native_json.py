"""cjson.decode through msgspec, for the documents on which it agrees with `lua/json_decode.lua`.

It declines all others, so the Lua decoder words every error and reads what is not standard JSON.
Both insert members in the order of the document, so their tables also iterate in the same order.
"""

import re
from typing import Any, Final

from respkv.data.scripts.lua_values import EXACT_MAX

DEPTH_MAX: Final = 32  # compiled code and lupa recurse on the C stack
TABLES_MAX: Final = 1_000  # bounds msgspec's recursion
_find_negative_zero: Final = re.compile(rb"-0[]},\s]").search  # msgspec reads it as the integer 0
_decode: Any = None


def parse(document: bytes, depth_max: int) -> object:
    """Return a short document's dict or list, or None to decline it."""
    global _decode
    # The result does not show the document's depth: a duplicate key can replace a deep value.
    most = min(depth_max, TABLES_MAX)
    if len(document) > 2 * most and _count_brackets(document) > most:
        return None
    try:
        if _decode is None:
            from msgspec.json import Decoder  # a server has loaded it at its start

            _decode = Decoder().decode
        value = _decode(document)
        if not isinstance(value, (dict, list)):
            return None
        # Looking for one byte is far faster than the pattern, and finds the place to start at.
        minus = document.find(b"-")
        return None if minus >= 0 and _find_negative_zero(document, minus) else value
    except Exception:  # a host function never raises
        return None


class NativeDecoder:
    """Without the accelerator: decodes to tables of one Lua state, whose cjson.null is `null`."""

    def __init__(self, runtime: Any, null: Any) -> None:
        self._table_from = runtime.table_from
        self._null = null

    def decode(self, document: bytes, depth_max: int) -> Any:
        """Return a short document's table, or None to decline it."""
        value = parse(document, depth_max)
        if value is None:
            return None
        try:
            return self._table_from(self._converted(value, 0), recursive=True)
        except Exception:  # a host function never raises
            return None

    def _converted(self, value: object, depth: int) -> object:
        """Return a value with bytes for its strings, and with cjson.null for None.

        Raises:
            OverflowError: it is too deep, or has an integer that a Lua number would round.
        """
        if isinstance(value, str):
            return value.encode()
        if isinstance(value, bool):
            return value
        if isinstance(value, int):
            if not -EXACT_MAX <= value <= EXACT_MAX:
                raise OverflowError
        elif depth > DEPTH_MAX:
            raise OverflowError
        elif isinstance(value, dict):
            members: dict[str, object] = value
            return {key.encode(): self._converted(item, depth + 1) for key, item in members.items()}
        elif isinstance(value, list):
            return [self._converted(item, depth + 1) for item in value]
        return self._null if value is None else value


def _count_brackets(document: bytes) -> int:
    """Count the opening brackets; `replace` skips long strings far faster than `count`."""
    return len(document) - len(document.replace(b"[", b"").replace(b"{", b""))
