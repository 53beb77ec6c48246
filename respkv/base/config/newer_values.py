"""Values that only some versions of Redis or Valkey accept for an option, and their substitutes.

They apply at startup, where a warning names each substitution. CONFIG SET refuses these values.
"""

import re
from typing import Final

_SHUTDOWN: Final = (r"(?i)\b(safe|failover)\b", "default")
# By option: a pattern, and its replacement.
_SUBSTITUTES: Final = {
    "cluster-replica-no-failover": (r"(?i)^if-empty$", "no"),  # Raft never elects an empty replica
    "log-format": (r"(?i)^(legacy|logfmt)$", "text"),
    "maxmemory-policy": (r"(?i)-lrm$", "-lru"),
    "maxmemory-samples": (r"^(6[5-9]|[7-9]\d|[1-9]\d{2,9})$", "64"),
    "notify-keyspace-events": (r"[ocapSTIV]", ""),
    "rdbcompression": (r"(?i)^(lzf|lz4|zstd)$", "yes"),
    "repl-diskless-load": (r"(?i)^flushdb$", "flush-before-load"),
    "shutdown-on-sigint": _SHUTDOWN,
    "shutdown-on-sigterm": _SHUTDOWN,
}


def substituted(option: str, arguments: list[str]) -> list[str]:
    """Return an option's arguments, with the nearest supported value for each other one."""
    if option not in _SUBSTITUTES:
        return arguments
    return [re.sub(*_SUBSTITUTES[option], argument) for argument in arguments]
