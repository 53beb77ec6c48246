"""Parses request bodies into flat bytes, which are cheap to return from a worker process.

All functions raise ValueError with a message for the client.
"""

import re
from collections.abc import Callable
from typing import Any, Final

from respkv.tools.http.codec.values import dumps, from_base64, parse, stored_form

WORDS_MAX: Final = 1_000_000  # per request
COMMANDS_MAX: Final = 10_000  # per pipeline
OPERATIONS_MAX: Final = 1_000  # per batch
TTL_SECONDS_MAX: Final = 1_000_000_000
ACTIONS: Final = ("get", "put", "create", "patch", "delete")
_TTL: Final = re.compile(rb"[0-9]{1,12}(\.[0-9]{1,3}0*)?")
_ETAG: Final = re.compile(r"\*|[0-9A-Za-z]*")

Operation = tuple[str, bytes, bytes, int, str]  # action, key, value or patch, ttl_ms, if_match


def _parsed(body: bytes) -> Any:
    try:
        return parse(body.decode())
    except UnicodeDecodeError:
        raise ValueError("The body is not valid UTF-8, which JSON requires") from None
    except RecursionError:
        raise ValueError("The body is nested too deeply") from None
    except ValueError as error:
        raise ValueError(f"The body is not valid JSON: {error}") from None


def _encoded(text: str) -> bytes:
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise ValueError("A string contains an unpaired surrogate") from None


def _has_only(given: Any, name: str) -> bool:
    return isinstance(given, dict) and given.keys() == {name}


def login_of_body(body: bytes) -> tuple[bytes, bytes]:
    """Return the user name, which may be empty, and the password."""
    match _parsed(body):
        case {"password": str(password), **rest} if isinstance(user := rest.get("user", ""), str):
            return _encoded(user), _encoded(password)
    raise ValueError('Send {"user": "...", "password": "..."}')


# --- keys ----------------------------------------------------------------------------------------


def value_of_body(body: bytes) -> bytes:
    """Return the bytes to store for `{"value": ...}` or `{"base64": ...}`."""
    return _value(_parsed(body))


def patch_of_body(body: bytes) -> bytes:
    """Return the merge patch in `{"value": ...}`, as JSON."""
    return _patch(_parsed(body))


def operations_of_body(body: bytes) -> list[Operation]:
    """Return the operations of a batch. A malformed one rejects them all."""
    given = _parsed(body)
    if not isinstance(given, list):
        raise ValueError('Send an array, such as [{"get": "a"}, {"put": "b", "value": 1}]')
    if len(given) > OPERATIONS_MAX:
        raise ValueError(f"A batch can have at most {OPERATIONS_MAX} operations; split it up")
    operations = []
    for number, each in enumerate(given):
        try:
            operations.append(_operation(each))
        except ValueError as error:
            raise ValueError(f"Operation {number}: {error}") from None
    return operations


def ttl_ms_of(seconds: Any) -> int:
    """Convert the text of a TTL in seconds to milliseconds; 0 for None."""
    if seconds is None:
        return 0
    text = _encoded(seconds) if isinstance(seconds, str) else seconds
    if isinstance(text, bytes) and _TTL.fullmatch(text):
        ttl_ms = round(float(text) * 1000)
        if 0 < ttl_ms <= TTL_SECONDS_MAX * 1000:
            return ttl_ms
    raise ValueError(
        "ttl: expected a positive number of seconds up to a billion, such as 60 or 0.5"
    )


def _value(given: Any) -> bytes:
    if _has_only(given, "value"):
        return stored_form(given["value"])
    if _has_only(given, "base64"):
        return from_base64(given["base64"])
    raise ValueError('Send {"value": ...} with any JSON, or {"base64": "..."} for bytes')


def _patch(given: Any) -> bytes:
    if not _has_only(given, "value"):
        raise ValueError('Send {"value": ...} with the members to change')
    return dumps(given["value"])


def _operation(given: Any) -> Operation:
    actions = [action for action in ACTIONS if isinstance(given, dict) and action in given]
    if len(actions) != 1:
        raise ValueError(f"expected an object with exactly one of {', '.join(ACTIONS)}")
    action = actions[0]
    key = _key(given.pop(action))
    match = given.pop("if_match", "") if action in ("put", "patch", "delete") else ""
    if not isinstance(match, str) or not _ETAG.fullmatch(match):
        raise ValueError("if_match: expected an etag from an earlier response, or *")
    if action in ("get", "delete"):
        if given:
            raise ValueError(f"invalid {action} operation: {min(given):.100} given")
        return action, key, b"", 0, match
    ttl = given.pop("ttl", None)
    ttl_ms = ttl_ms_of(str(float(ttl)) if isinstance(ttl, bytes) else ttl)  # allows 6e1
    return action, key, _patch(given) if action == "patch" else _value(given), ttl_ms, match


def _key(given: Any) -> bytes:
    if _has_only(given, "base64"):
        return from_base64(given["base64"])
    if isinstance(given, str):
        return _encoded(given)
    raise ValueError('the key must be a string, or {"base64": "..."} for bytes')


# --- commands ------------------------------------------------------------------------------------


def command_of_body(body: bytes) -> list[bytes]:
    """Return a command whose binary arguments are written as `{"base64": ...}`."""
    return _command(_parsed(body), _binary_argument)


def upstash_command_of_body(body: bytes) -> list[bytes]:
    """Return a command whose arguments, unless they are strings, stand for their JSON text."""
    return _command(_parsed(body), dumps)


def upstash_commands_of_body(body: bytes) -> list[list[bytes]]:
    """Return the commands of a pipeline or a transaction."""
    given = _parsed(body)
    if not isinstance(given, list):
        raise ValueError('Send an array of commands, such as [["GET", "a"], ["GET", "b"]]')
    if len(given) > COMMANDS_MAX:
        raise ValueError(f"A request can have at most {COMMANDS_MAX:,} commands; split it up")
    commands = [_command(each, dumps) for each in given]
    if sum(map(len, commands)) > WORDS_MAX:
        raise ValueError(f"A request can have at most {WORDS_MAX:,} arguments; split it up")
    return commands


def _command(given: Any, convert: Callable[[Any], bytes]) -> list[bytes]:
    if not isinstance(given, list) or not given:
        raise ValueError('Send a command as an array, such as ["SET", "greeting", "hello"]')
    if len(given) > WORDS_MAX:
        raise ValueError(f"A command can have at most {WORDS_MAX:,} arguments")
    return [_encoded(each) if isinstance(each, str) else convert(each) for each in given]


def _binary_argument(given: Any) -> bytes:
    if isinstance(given, bytes | bool):
        return dumps(given)
    if _has_only(given, "base64"):
        return from_base64(given["base64"])
    raise ValueError('An argument must be a string, a number or {"base64": "..."}')
