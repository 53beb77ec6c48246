"""Values that Redis 8 and Valkey 9 accept for options that respkv has, and their substitutes.

They apply at startup, where a warning names each substitution. CONFIG SET refuses these values.
"""

import re
from typing import Final

_SHUTDOWN: Final = (r"(?i)\b(safe|failover)\b", "default")
# By option: a pattern, and its replacement.
_SUBSTITUTES: Final = {
    "io-threads": (r"^(129|1[3-9]\d|2[0-4]\d|25[0-6])$", "128"),
    "log-format": (r"(?i)^(legacy|logfmt)$", "text"),
    "loglevel": (r"(?i)^nothing$", "warning"),
    "maxmemory-policy": (r"(?i)-lrm$", "-lru"),
    "notify-keyspace-events": (r"[ocaSTIV]", ""),
    "repl-diskless-load": (r"(?i)^(flush-before-load|flushdb)$", "disabled"),
    "shutdown-on-sigint": _SHUTDOWN,
    "shutdown-on-sigterm": _SHUTDOWN,
}


def substituted(option: str, arguments: list[str]) -> list[str]:
    """Return an option's arguments, with the nearest supported value for each newer one."""
    if option not in _SUBSTITUTES:
        return arguments
    return [re.sub(*_SUBSTITUTES[option], argument) for argument in arguments]
