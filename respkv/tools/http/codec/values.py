"""Lossless conversion between stored bytes and JSON.

A stored string that is valid JSON is returned as that JSON, so a counter appears as a number. Other
UTF-8 is returned as a JSON string, and binary data as base64. `SET greeting hello` therefore reads
as "hello", and a JSON string whose content looks like JSON is stored with its quotes.

A parsed number is the `bytes` of its text, so that it is never rounded or rewritten.
"""

import base64
import binascii
import contextlib
import hashlib
import json
import os
from collections.abc import Callable
from typing import Any, Final

_JSON_BEGINS: Final = frozenset(b'{["-0123456789tfn \t\r\n')


def _no_constant(name: str) -> None:
    raise ValueError(f"{name} is not valid JSON")


# The standard encoder cannot emit raw text. A number is encoded as a string between two marks,
# which are then removed together with the quotes. No input has the mark, which is never revealed.
_MARK: Final = os.urandom(12).hex()
_OPENING: Final = f'"<{_MARK}'
_CLOSING: Final = f'{_MARK}>"'

_decoder: Final = json.JSONDecoder(
    parse_constant=_no_constant, parse_int=str.encode, parse_float=str.encode
)
_encoder: Final = json.JSONEncoder(
    ensure_ascii=False,
    check_circular=False,
    allow_nan=False,
    separators=(",", ":"),
    default=lambda number: f"<{_MARK}{number.decode()}{_MARK}>",
)


def parse(text: str) -> Any:
    """Parse strict JSON.

    Raises:
        ValueError: the input is not JSON.
        RecursionError: the input is nested too deeply.
    """
    return _decoder.decode(text)


def dumps(value: Any) -> bytes:
    """Return compact JSON. An unpaired surrogate, which UTF-8 cannot hold, stays an escape.

    Raises:
        ValueError: the value is nested too deeply; the message is meant for the client.
    """
    if isinstance(value, bytes):
        return value
    try:
        text = _encoder.encode(value)
    except RecursionError:
        raise ValueError("The value is nested too deeply") from None
    return text.replace(_OPENING, "").replace(_CLOSING, "").encode(errors="backslashreplace")


def is_json(text: str) -> bool:
    """Return whether a string is valid JSON."""
    try:
        parse(text)
    except ValueError, RecursionError:
        return False
    return True


def value_member(stored: bytes) -> bytes:
    """Encode a stored string as the `"value":...` or `"base64":...` member of a JSON object."""
    try:
        text = stored.decode()
    except UnicodeDecodeError:
        return b'"base64":"%b"' % base64.b64encode(stored)
    if text and stored[0] in _JSON_BEGINS and is_json(text):
        return b'"value":%b' % stored.strip(b" \t\r\n")
    return b'"value":%b' % dumps(text)


def patch_target(stored: bytes) -> Any:
    """Decode a stored string as the target of a merge patch; non-JSON becomes a plain string."""
    text = stored.decode(errors="replace")
    try:
        return parse(text)
    except ValueError, RecursionError:
        return text


def stored_form(value: Any) -> bytes:
    """Return the bytes to store for a JSON value; the inverse of `value_member`.

    Raises:
        ValueError: as `dumps`.
    """
    if isinstance(value, str) and not (value and ord(value[0]) in _JSON_BEGINS and is_json(value)):
        with contextlib.suppress(UnicodeEncodeError):
            return value.encode()
    return dumps(value)


def patched(stored: bytes, patch: bytes) -> bytes:
    """Apply a merge patch (RFC 7396) to a stored string, and return the bytes to store.

    Raises:
        ValueError: the result cannot be stored; the message is meant for the client.
    """
    try:
        return stored_form(merged(patch_target(stored), parse(patch.decode())))
    except RecursionError:
        raise ValueError("The result is nested too deeply") from None


def merged(target: Any, patch: Any) -> Any:
    """Return `target` with a merge patch applied: null removes a member, objects merge."""
    if not isinstance(patch, dict):
        return patch
    result = dict(target) if isinstance(target, dict) else {}
    for name, value in patch.items():
        if value is None:
            result.pop(name, None)
        else:
            result[name] = merged(result.get(name), value)
    return result


def from_base64(text: Any) -> bytes:
    """Decode base64 strictly.

    Raises:
        ValueError: the input is not base64; the message is meant for the client.
    """
    try:
        if isinstance(text, str):
            return base64.b64decode(text, validate=True)
    except binascii.Error, ValueError:
        pass
    raise ValueError("base64: invalid encoding (expected A-Z a-z 0-9 + / with = as padding)")


def text_or_base64(data: bytes) -> str | dict[str, str]:
    """Return UTF-8 as a string, and other bytes as {"base64": ...}."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def reply_as_json(reply: Any, decode: Callable[[bytes], Any] = text_or_base64) -> Any:
    """Convert a RESP reply to JSON types; a nested error becomes {"error": ...}."""
    if isinstance(reply, bytes):
        return decode(reply)
    if isinstance(reply, list):
        return [reply_as_json(item, decode) for item in reply]
    if isinstance(reply, str):
        return {"error": reply.removeprefix("ERR ")}
    return reply


def reply(result: Any, decode: Callable[[bytes], Any] = text_or_base64) -> bytes:
    """Return the response body `{"result": ...}` for a RESP reply.

    Raises:
        ValueError: the reply is nested too deeply; the message is meant for the client.
    """
    try:
        return b'{"result":%b}' % dumps(reply_as_json(result, decode))
    except RecursionError, ValueError:
        raise ValueError("The command has run, but its reply is nested too deeply") from None


def upstash_answer(result: Any, in_base64: bool) -> bytes:
    """Encode {"result": reply} or {"error": message}, or a list of them, for Upstash clients."""

    def decode(data: bytes) -> str:
        return (base64.b64encode(data) if in_base64 else data).decode(errors="replace")

    def answer(one: dict[str, Any]) -> bytes:
        if "error" in one:
            return dumps(one)
        # Clients expect a plain OK, but they decode every string in an array.
        return reply(b"OK") if one["result"] == b"OK" else reply(one["result"], decode)

    return b"[%b]" % b",".join(map(answer, result)) if isinstance(result, list) else answer(result)


def tag_and_members(kind: str, items: list[Any]) -> bytes:
    """Return a container's ETag (40 hex digits) followed by its `"type"` and `"value"` members."""
    from respkv.data.keyspace.type_table.table import TYPES  # would slow the start of every worker

    tag = hashlib.sha1(_serialized(items), usedforsecurity=False).hexdigest().encode()
    shown = dumps(TYPES[kind].as_json(items, text_or_base64))
    return b'%b"type":"%b","value":%b' % (tag, kind.encode(), shown)


def _serialized(items: list[Any]) -> bytes:
    """Serialize items with length prefixes for hashing; must match the Lua in `store._TAG`."""
    return b"".join(
        [
            b"%d:%b" % (len(item), item) if isinstance(item, bytes) else _serialized_other(item)
            for item in items
        ]
    )


def _serialized_other(item: list[Any] | int | None) -> bytes:
    if isinstance(item, list):
        return b"(%b)" % _serialized(item)
    return b";" if item is None else b"%.0f;" % item  # Lua has an integer as a double
