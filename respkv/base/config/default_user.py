"""Recognizes the `user default ...` line that Redis' CONFIG REWRITE writes with requirepass."""

from hashlib import sha256
from typing import Final

from respkv.base.config.tokenizer import to_bytes

_FULL_ACCESS_RULES: Final = {
    "on": "on",
    "~*": "keys",
    "allkeys": "keys",
    "&*": "channels",
    "allchannels": "channels",
    "+@all": "commands",
    "allcommands": "commands",
}
_IGNORED_RULES: Final = ("sanitize-payload", "skip-sanitize-payload", "alldbs")


def default_password(words: list[str], requirepass: str) -> str | None:
    """Return the password that a `user` line sets, or "" for nopass.

    A password hash must be that of `requirepass`. Returns None if the line cannot be expressed by
    `requirepass` alone.

    Raises:
        ValueError: `requirepass` sets a different password.
    """
    permissions: set[str] = set()
    password: str | None = None
    for word in words[1:]:
        rule = word.lower()
        if rule in _FULL_ACCESS_RULES:
            permissions.add(_FULL_ACCESS_RULES[rule])
        elif rule == "nopass":
            password = ""
        elif rule.startswith(">") and rule != ">" and password is None:
            password = word[1:]
        elif rule == "#" + sha256(to_bytes(requirepass)).hexdigest() and password is None:
            password = requirepass
        elif rule not in _IGNORED_RULES:
            return None
    if (
        words[:1] != ["default"]
        or password is None
        or permissions != set(_FULL_ACCESS_RULES.values())
    ):
        return None
    if requirepass not in ("", password):
        raise ValueError("requirepass sets a different password: remove one of the two")
    return password
