"""How bytes stand in JSON, so that both ways lose nothing.

A stored text that is JSON is that JSON: what INCR counts is a number here. Any other text is a string,
and what is no UTF-8 stands as base64. So `SET greeting hello` reads as "hello", and a string that
looks like JSON is stored with its quotes.
"""

import base64
import binascii
import hashlib
import json
from collections.abc import Callable, Iterable
from typing import Any, Final

_JSON_BEGINS: Final = frozenset(b'{["-0123456789tfn \t\r\n')


def _no_constant(name: str) -> None:
    raise ValueError(f"{name} is no JSON")


_decoder: Final = json.JSONDecoder(parse_constant=_no_constant)
_encoder: Final = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def parse(text: str) -> Any:
    """Return what a JSON text says.

    Raises:
        ValueError: it is none, or has a number of thousands of digits.
        RecursionError: it is nested too deeply.
    """
    return _decoder.decode(text)


def parse_body(body: bytes) -> Any:
    """Return the JSON that a client sent.

    Raises:
        ValueError: it is none; the text is for the client.
    """
    try:
        return parse(body.decode())
    except UnicodeDecodeError:
        raise ValueError("The body is not UTF-8, as JSON has to be") from None
    except RecursionError:
        raise ValueError("The body is nested too deeply") from None
    except ValueError as error:
        raise ValueError(f"The body is not JSON: {error}") from None


def dumps(value: Any) -> str:
    """Return short JSON.

    Raises:
        ValueError: it has a number that JSON has not.
    """
    return _encoder.encode(value)


def is_json(text: str) -> bool:
    """Return whether a stored text stands for the JSON it is."""
    try:
        parse(text)
    except (ValueError, RecursionError):
        return False
    return True


def shown(stored: bytes) -> bytes:
    """Return the member of a JSON object that holds a stored value."""
    try:
        text = stored.decode()
    except UnicodeDecodeError:
        return b'"base64":"%b"' % base64.b64encode(stored)
    if text and stored[0] in _JSON_BEGINS and is_json(text):
        return b'"value":%b' % stored.strip(b" \t\r\n")
    return b'"value":%b' % dumps(text).encode()


def loaded(stored: bytes) -> Any:
    """Return a stored value as PATCH merges into it; bytes that are no text are no object either."""
    text = stored.decode(errors="replace")
    try:
        return parse(text)
    except (ValueError, RecursionError):
        return text


def stored_form(value: Any) -> bytes:
    """Return the bytes that `shown` shows as this value.

    Raises:
        ValueError: it holds a number that JSON has not; the text is for the client.
    """
    if isinstance(value, str) and not (value and ord(value[0]) in _JSON_BEGINS and is_json(value)):
        try:
            return value.encode()
        except UnicodeEncodeError:  # half a surrogate pair: only an escape can hold it
            return json.dumps(value).encode()
    try:
        return dumps(value).encode()
    except UnicodeEncodeError:
        return json.dumps(value, allow_nan=False, separators=(",", ":")).encode()
    except (ValueError, RecursionError) as error:
        raise ValueError(f"This value cannot be stored: {error}") from None


def taken(body: Any) -> bytes:
    """Return what `{"value": ...}` or `{"base64": ...}` asks to store.

    Raises:
        ValueError: it is neither; the text is for the client.
    """
    if isinstance(body, dict) and body.keys() == {"value"}:
        return stored_form(body["value"])
    if isinstance(body, dict) and body.keys() == {"base64"}:
        return from_base64(body["base64"])
    raise ValueError('Send {"value": ...} with any JSON, or {"base64": "..."} for bytes')


def taken_from(body: bytes) -> bytes:
    """Return what a body asks to store, as `taken` has it."""
    return taken(parse_body(body))


def patched(stored: bytes, patch: Any) -> bytes:
    """Return a stored value with a merge patch applied (RFC 7396), as it is stored.

    Raises:
        ValueError: the result cannot be stored; the text is for the client.
    """
    try:
        return stored_form(merged(loaded(stored), patch))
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
    """Return the bytes.

    Raises:
        ValueError: this is not base64; the text is for the client.
    """
    try:
        if isinstance(text, str):
            return base64.b64decode(text, validate=True)
    except (binascii.Error, ValueError):
        pass
    raise ValueError("base64: this is not base64 (A-Z a-z 0-9 + / and = at the end)")


def text_or_base64(data: bytes) -> str | dict[str, str]:
    """Return a text, or {"base64": ...} for bytes that are none."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def reply_as_json(reply: Any, text: Callable[[bytes], Any] = text_or_base64) -> Any:
    """Return a reply of a node as JSON has it; an error inside it as {"error": ...}."""
    if isinstance(reply, bytes):
        return text(reply)
    if isinstance(reply, list | tuple | set):
        return [reply_as_json(item, text) for item in reply]
    if isinstance(reply, Exception):
        return {"error": str(reply)}
    if isinstance(reply, str):
        return text(reply.encode())
    return reply


def reply(told: Any) -> bytes:
    """Return the answer that has a reply of a node."""
    return b'{"result":%b}' % dumps(reply_as_json(told)).encode()


def upstash_answer(told: Any, in_base64: bool) -> bytes:
    """Return {"result": reply} or {"error": text}, or a list of them, as Upstash's clients read it."""

    def text(data: bytes) -> str:
        if in_base64 and data != b"OK":  # as Upstash, which leaves OK
            return base64.b64encode(data).decode()
        return data.decode(errors="replace")

    def answer(one: dict[str, Any]) -> dict[str, Any]:
        return {"result": reply_as_json(one["result"], text)} if "result" in one else one

    return dumps([answer(one) for one in told] if isinstance(told, list) else answer(told)).encode()


def tag_and_members(kind: str, items: list[Any]) -> bytes:
    """Return the tag of a container in 40 letters, and the members of the JSON object that shows it."""
    tag = hashlib.sha1(_spelled(items), usedforsecurity=False).hexdigest().encode()
    shown = dumps(container_as_json(kind, items)).encode()
    return b'%b"type":"%b","value":%b' % (tag, kind.encode(), shown)


def _spelled(items: list[Any]) -> bytes:
    """Return all items with their lengths; the script that compares tags does the same."""
    return b"".join(
        [
            b"%d:%b" % (len(item), item) if isinstance(item, bytes) else b"(%b)" % _spelled(item)
            for item in items
        ]
    )


def container_as_json(kind: str, items: list[Any]) -> Any:
    """Return what a hash, list, set, sorted set or stream holds; `items` as the node lists them."""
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
    """Return an object, or pairs where a name is no text or stands there twice."""
    pairs = [[text_or_base64(name), text_or_base64(value)] for name, value in _pairs(items)]
    names = {name for name, _ in pairs if isinstance(name, str)}
    return dict(pairs) if len(names) == len(pairs) else pairs  # type: ignore[arg-type]


def _score(score: bytes) -> float | int | str:
    number = float(score)
    if number in (float("inf"), float("-inf")):
        return score.decode()
    return int(number) if number.is_integer() and abs(number) < 1 << 53 else number
