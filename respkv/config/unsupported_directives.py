"""Directives refused because they protect data in ways missing here; says what to do instead."""

from typing import Final

_MODULES: Final = "modules cannot be loaded here: remove this line if nothing needs them"
_COMMANDS: Final = (
    "commands keep their names here: keep strangers out with requirepass and bind, or take commands "
    "from a user (-flushall), and remove this line"
)

FOLLOWS_NO_OTHER: Final = (
    "this server follows no other: copy the data once with MIGRATE, or DUMP and RESTORE; nodes that "
    "follow each other are a cluster (cluster-peers)"
)

# Refused directives that CONFIG does not know.
REFUSED: Final = {
    "loadmodule": _MODULES,
    "rename-command": _COMMANDS,
    "sentinel": "nodes elect their leaders themselves; --sentinel-port answers clients that ask for one",
}


def module_setting(name: str) -> str | None:
    """Return why a directive is refused that only a Redis module could declare."""
    return _MODULES if "." in name else None


def no_leader(*words: str) -> str:
    """Accept only `no one`: a single server follows no leader."""
    if [word.lower() for word in words] in ([], [""], ["no", "one"]):
        return ""
    raise ValueError(f"{FOLLOWS_NO_OTHER}; remove this line")
