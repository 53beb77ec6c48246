"""Directives that are refused, because ignoring them would be unsafe, with the alternatives."""

import re
from itertools import pairwise
from typing import Final

_MODULES: Final = (
    "JSON and search are built in, and other modules are not supported: remove this line if "
    "nothing needs them"
)
# The files of the modules that Redis 8, Redis Stack and Valkey's bundle load by default
_BUILT_IN: Final = r"(lib)?(rejson|redisjson|json|redisearch|search|valkey.?(json|search))\b"
_BLOOM: Final = r"(lib)?(redis|re|valkey.?)bloom\b"
_BUNDLED: Final = r"(lib)?redis(timeseries|gears|graph|compat)\b"
_BLOOM_ARGUMENTS: Final = {
    "error_rate": "bf-error-rate",
    "initial_size": "bf-initial-size",
    "expansion": "bf-expansion-factor",
}
_COMMANDS: Final = (
    "commands cannot be renamed: restrict access with requirepass and bind, or deny commands with "
    "ACL rules (-flushall), and remove this line"
)

ROLES_UNSUPPORTED: Final = "ACL roles are not supported: give each user the rules, in parentheses"

REPLICAOF_UNSUPPORTED: Final = (
    "this server cannot replicate from another server: copy its data with respkv import; "
    "for replication, start the nodes with cluster-peers"
)

# Refused directives that CONFIG does not know.
REFUSED: Final = {
    "loadmodule": _MODULES,
    "rename-command": _COMMANDS,
    "role": ROLES_UNSUPPORTED,
    "sentinel": "nodes elect their own leaders; use --sentinel-port to serve Sentinel clients",
}

# Directives that are ignored with their default value, and refused with any other.
ONLY_DEFAULT: Final = {
    "import-mode": (
        "keys would expire and be evicted although this mode forbids it: copy data with respkv "
        "import, and remove this line"
    ),
    "json-auto-create-deep-paths": (
        "JSON commands would not write below a missing object: have clients create each level, and "
        "remove this setting"
    ),
    "preload-file": (
        "the server would start without this data: remove this line, and load the file with "
        "respkv import"
    ),
    "tls-expected-peer-name": (
        "the names in the certificates of other nodes are not checked: authenticate nodes with "
        "cluster-secret-file, and remove this line"
    ),
    "tls-groups": (
        "clients could use any of OpenSSL's default groups: set Groups in the file that "
        "OPENSSL_CONF names, and remove this line"
    ),
}

# `cluster-bus-port-protected-mode yes` forbids a port for nodes that authenticates nobody. Any
# server may grow into a cluster, and tls-cluster can be turned off, so only a secret satisfies it.
BUS_PROTECTION: Final = "cluster-bus-port-protected-mode"
UNPROTECTED_BUS: Final = (
    "nodes are authenticated by a cluster secret: set cluster-secret-file without "
    "cluster-secret-optional, or remove this line"
)


def ignored_module(path: str) -> str | None:
    """Return the warning for a `loadmodule` line of a stock configuration; None for any other."""
    name = path.rpartition("/")[2].lower()
    if re.match(_BUILT_IN, name):
        return f"{name} is not loaded, and its arguments are ignored: JSON and search are built in"
    if re.match(_BLOOM, name):
        return f"{name} is not loaded: Bloom filters are built in, and its other types are missing"
    if re.match(_BUNDLED, name):
        return f"{name} is not loaded: its commands are not supported"
    return None


def module_directives(path: str, arguments: list[str]) -> list[list[str]]:
    """Return the directives that the arguments of a module stand for."""
    if not re.match(_BLOOM, path.rpartition("/")[2].lower()):
        pairs = [[name.lower(), value] for name, value in pairwise(arguments)]
        return [pair for pair in pairs if pair[0] in ONLY_DEFAULT]
    names = [_BLOOM_ARGUMENTS.get(name.lower(), name.lower()) for name in arguments[::2]]
    return [
        [name, *arguments[2 * at + 1 : 2 * at + 2]]
        for at, name in enumerate(names)
        if not name.startswith(("cf_", "cf-"))
    ]


def module_setting(name: str) -> str | None:
    """Return the refusal message if `name` is a Redis module's setting; else None."""
    return _MODULES if "." in name else None


def no_leader(*words: str) -> str:
    """Parse `replicaof`, accepting only `no one`."""
    if [word.lower() for word in words] in ([], [""], ["no", "one"]):
        return ""
    raise ValueError(f"{REPLICAOF_UNSUPPORTED}; remove this line")
