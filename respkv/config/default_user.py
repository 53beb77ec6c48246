"""Reads `user default ...` in a file: Redis' CONFIG REWRITE writes it beside requirepass."""

from hashlib import sha256
from typing import Final

from respkv.config.tokenizer import to_bytes

_ENOUGH: Final = {
    "on": "on",
    "~*": "keys",
    "allkeys": "keys",
    "&*": "channels",
    "allchannels": "channels",
    "+@all": "commands",
    "allcommands": "commands",
}
_WITHOUT_MEANING: Final = ("sanitize-payload", "skip-sanitize-payload")


def default_password(words: list[str], requirepass: str) -> str | None:
    """Return the password that a user's rules ask for, "" for none.

    A hash in the rules is that of `requirepass`. None: the line says more than requirepass can.

    Raises:
        ValueError: requirepass is another password.
    """
    rights: set[str] = set()
    password: str | None = None
    for word in words[1:]:
        rule = word.lower()
        if rule in _ENOUGH:
            rights.add(_ENOUGH[rule])
        elif rule == "nopass":
            password = ""
        elif rule.startswith(">") and rule != ">" and password is None:
            password = word[1:]
        elif rule == "#" + sha256(to_bytes(requirepass)).hexdigest() and password is None:
            password = requirepass
        elif rule not in _WITHOUT_MEANING:
            return None
    if words[:1] != ["default"] or password is None or rights != set(_ENOUGH.values()):
        return None
    if requirepass not in ("", password):
        raise ValueError("requirepass says another password: remove one of the two")
    return password
