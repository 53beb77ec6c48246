"""Directives that are refused, because ignoring them would be unsafe, with the alternatives."""

from typing import Final

_MODULES: Final = "modules are not supported: remove this line if nothing needs them"
_COMMANDS: Final = (
    "commands cannot be renamed: restrict access with requirepass and bind, or deny commands with "
    "ACL rules (-flushall), and remove this line"
)

REPLICAOF_UNSUPPORTED: Final = (
    "this server cannot replicate from another server: copy the data once with MIGRATE, or DUMP "
    "and RESTORE; for replication, start the nodes with cluster-peers"
)

# Refused directives that CONFIG does not know.
REFUSED: Final = {
    "loadmodule": _MODULES,
    "rename-command": _COMMANDS,
    "sentinel": "nodes elect their own leaders; use --sentinel-port to serve Sentinel clients",
}


def module_setting(name: str) -> str | None:
    """Return the refusal message if `name` is a Redis module's setting; else None."""
    return _MODULES if "." in name else None


def no_leader(*words: str) -> str:
    """Parse `replicaof`, accepting only `no one`."""
    if [word.lower() for word in words] in ([], [""], ["no", "one"]):
        return ""
    raise ValueError(f"{REPLICAOF_UNSUPPORTED}; remove this line")
