"""cmsgpack.unpack through msgspec, for the messages on which it agrees with `lua/message_pack.lua`.

It declines all others, so the Lua decoder words every error. The accelerator builds the tables.
"""

from typing import Any, Final

KEY_BYTES_MAX: Final = 31  # of a key whose length fits into its first byte
_FIXSTR: Final = 0xA0
_decode: Any = None


def parse(message: bytes) -> object:
    """Return a short message's only value if that is a dict or a list, or None to decline it."""
    global _decode
    try:
        if _decode is None:
            from msgspec.msgpack import Decoder  # a server has loaded it at its start

            _decode = Decoder().decode
        value = _decode(message)
        return value if isinstance(value, (dict, list)) and _agrees(value, message) else None
    except Exception:  # a host function never raises
        return None


def _agrees(value: object, message: bytes) -> bool:
    if isinstance(value, dict):
        members: dict[object, object] = value
        for key, item in members.items():
            if not (isinstance(key, str) and _occurs_once(key.encode(), message)):
                return False
            if not _agrees(item, message):
                return False
        return True
    if isinstance(value, list):
        return all(_agrees(item, message) for item in value)
    if isinstance(value, float):
        return value == value  # the Lua decoder keeps only the sign of a NaN
    return value is None or isinstance(value, (int, str, bytes))


def _occurs_once(key: bytes, message: bytes) -> bool:
    """Rule out a repeated key, whose earlier value a dict hides.

    That value may be an error in Lua, or a nil, which changes the table's order of iteration.
    """
    if message.count(key) == 1:
        return True
    if len(key) > KEY_BYTES_MAX:
        return False
    # The byte before a string's text holds its length.
    short, long = bytes([_FIXSTR + len(key)]) + key, bytes([len(key)]) + key
    return message.count(short) + message.count(long) == 1
