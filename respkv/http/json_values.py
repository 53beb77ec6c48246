"""Lossless conversion between stored bytes and JSON.

A stored string that is valid JSON is returned as that JSON, so a counter appears as a number. Other
UTF-8 is returned as a JSON string, and binary data as base64. `SET greeting hello` therefore reads
as "hello", and a JSON string whose content looks like JSON is stored with its quotes.
"""

import base64
import binascii
import hashlib
import json
from collections.abc import Callable, Iterable
from typing import Any, Final

_JSON_BEGINS: Final = frozenset(b'{["-0123456789tfn \t\r\n')


def _no_constant(name: str) -> None:
    raise ValueError(f"{name} is not valid JSON")


_decoder: Final = json.JSONDecoder(parse_constant=_no_constant)
_encoder: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def parse(text: str) -> Any:
    """Parse strict JSON.

    Raises:
        ValueError: the input is not JSON, or has a number with thousands of digits.
        RecursionError: the input is nested too deeply.
    """
    return _decoder.decode(text)


def parse_body(body: bytes) -> Any:
    """Parse a request body as JSON.

    Raises:
        ValueError: the body is not JSON; the message is meant for the client.
    """
    try:
        return parse(body.decode())
    except UnicodeDecodeError:
        raise ValueError("The body is not valid UTF-8, which JSON requires") from None
    except RecursionError:
        raise ValueError("The body is nested too deeply") from None
    except ValueError as error:
        raise ValueError(f"The body is not valid JSON: {error}") from None


def dumps(value: Any) -> str:
    """Return compact JSON.

    Raises:
        ValueError: the value contains NaN or infinity.
    """
    return _encoder.encode(value)


def is_json(text: str) -> bool:
    """Return whether a string is valid JSON."""
    try:
        parse(text)
    except (ValueError, RecursionError):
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
    return b'"value":%b' % dumps(text).encode()


def patch_target(stored: bytes) -> Any:
    """Decode a stored string as the target of a merge patch; non-JSON becomes a plain string."""
    text = stored.decode(errors="replace")
    try:
        return parse(text)
    except (ValueError, RecursionError):
        return text


def stored_form(value: Any) -> bytes:
    """Return the bytes to store for a JSON value; the inverse of `value_member`.

    Raises:
        ValueError: the value contains NaN or infinity; the message is meant for the client.
    """
    if isinstance(value, str) and not (value and ord(value[0]) in _JSON_BEGINS and is_json(value)):
        try:
            return value.encode()
        except UnicodeEncodeError:  # a lone surrogate can only be stored as a JSON escape
            return json.dumps(value).encode()
    try:
        return dumps(value).encode()
    except UnicodeEncodeError:
        return json.dumps(value, allow_nan=False, separators=(",", ":")).encode()
    except (ValueError, RecursionError) as error:
        raise ValueError(f"This value cannot be stored: {error}") from None


def value_of_object(body: Any) -> bytes:
    """Return the bytes to store for `{"value": ...}` or `{"base64": ...}`.

    Raises:
        ValueError: the object has neither form; the message is meant for the client.
    """
    if isinstance(body, dict) and body.keys() == {"value"}:
        return stored_form(body["value"])
    if isinstance(body, dict) and body.keys() == {"base64"}:
        return from_base64(body["base64"])
    raise ValueError('Send {"value": ...} with any JSON, or {"base64": "..."} for bytes')


def value_of_body(body: bytes) -> bytes:
    """Parse a request body and return the bytes to store; see `value_of_object`."""
    return value_of_object(parse_body(body))


def patched(stored: bytes, patch: Any) -> bytes:
    """Apply a merge patch (RFC 7396) to a stored string, and return the bytes to store.

    Raises:
        ValueError: the result cannot be stored; the message is meant for the client.
    """
    try:
        return stored_form(merged(patch_target(stored), patch))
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
    except (binascii.Error, ValueError):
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
    if isinstance(reply, list | tuple | set):
        return [reply_as_json(item, decode) for item in reply]
    if isinstance(reply, Exception):
        return {"error": str(reply)}
    if isinstance(reply, str):
        return decode(reply.encode())
    return reply


def reply(result: Any) -> bytes:
    """Return the response body `{"result": ...}` for a RESP reply."""
    return b'{"result":%b}' % dumps(reply_as_json(result)).encode()


def upstash_answer(result: Any, in_base64: bool) -> bytes:
    """Encode {"result": reply} or {"error": message}, or a list of them, for Upstash clients."""

    def decode(data: bytes) -> str:
        if in_base64 and data != b"OK":  # Upstash does not encode OK either
            return base64.b64encode(data).decode()
        return data.decode(errors="replace")

    def answer(one: dict[str, Any]) -> dict[str, Any]:
        return {"result": reply_as_json(one["result"], decode)} if "result" in one else one

    return dumps(
        [answer(one) for one in result] if isinstance(result, list) else answer(result)
    ).encode()


def tag_and_members(kind: str, items: list[Any]) -> bytes:
    """Return a container's ETag (40 hex digits) followed by its `"type"` and `"value"` members."""
    tag = hashlib.sha1(_serialized(items), usedforsecurity=False).hexdigest().encode()
    shown = dumps(container_as_json(kind, items)).encode()
    return b'%b"type":"%b","value":%b' % (tag, kind.encode(), shown)


def _serialized(items: list[Any]) -> bytes:
    """Serialize items with length prefixes for hashing; must match the Lua in `store._TAG`."""
    return b"".join(
        [
            b"%d:%b" % (len(item), item) if isinstance(item, bytes) else b"(%b)" % _serialized(item)
            for item in items
        ]
    )


def container_as_json(kind: str, items: list[Any]) -> Any:
    """Convert a hash, list, set, sorted set or stream to JSON; `items` is the RESP2 reply."""
    if kind == "hash":
        return _mapping(items)
    if kind == "zset":
        return [
            {"member": text_or_base64(member), "score": _score(score)}
            for member, score in _pairs(items)
        ]
    if kind == "stream":
        return [{"id": entry.decode(), "fields": _mapping(fields)} for entry, fields in items]
    return [text_or_base64(item) for item in items]


def _pairs(items: list[bytes]) -> Iterable[tuple[bytes, bytes]]:
    return zip(items[::2], items[1::2], strict=True)


def _mapping(items: list[bytes]) -> Any:
    """Return an object, or a list of pairs if a field name is binary or repeated."""
    pairs = [[text_or_base64(name), text_or_base64(value)] for name, value in _pairs(items)]
    names = {name for name, _ in pairs if isinstance(name, str)}
    return dict(pairs) if len(names) == len(pairs) else pairs  # type: ignore[arg-type]


def _score(score: bytes) -> float | int | str:
    number = float(score)
    if number in (float("inf"), float("-inf")):
        return score.decode()
    return int(number) if number.is_integer() and abs(number) < 1 << 53 else number
