"""Generates the option tables of the manual from the option declarations.

python -m tests.manual.options_table           prints the tables
python -m tests.manual.options_table --write   writes them into docs/configuration.md
"""

import sys
from typing import Final

from respkv.base.config.option import Option
from respkv.base.config.options import ALIASES, OPTIONS
from respkv.base.config.parsers import INT32_MAX
from respkv.base.config.unsupported_directives import ONLY_DEFAULT, REFUSED
from tests.manual.generated import ROOT, print_or_write

PAGE: Final = ROOT / "docs" / "configuration.md"
BEGIN: Final = "<!-- options begin: python -m tests.manual.options_table --write -->"
END: Final = "<!-- options end -->"
KINDS: Final = {  # the unit of a number, or the format of a string; sizes are bytes
    "bf-error-rate": "up to 0.25",
    "bind": "addresses",
    "busy-reply-threshold": "ms",
    "client-listener": "port, host:port; for each listener",
    "maxmemory-clients": "bytes, or a percentage of `maxmemory`",
    "client-output-buffer-limit": "class, bytes, bytes, seconds; for each class",
    "cluster-announce-hostname": "name",
    "cluster-announce-ip": "address",
    "cluster-election-timeout-ms": "ms",
    "cluster-hold-ms": "ms",
    "cluster-join": "host:port of one or more nodes",
    "cluster-leader-zones": "names",
    "redeliver-keys": "names",
    "cluster-peers": "host:port of each node",
    "cluster-repair-after": "seconds",
    "cluster-secret": "string",
    "cluster-secret-previous": "string",
    "cluster-zone": "string",
    "dbfilename": "file name",
    "list-max-listpack-size": "entries, or -1 to -5 for 4 to 64 KiB",
    "late-write-ms": "ms",
    "tls-session-cache-timeout": "seconds",
    "shutdown-on-sigint": "words",
    "shutdown-on-sigterm": "words",
    "unixsocketgroup": "name",
    "latency-monitor-threshold": "ms",
    "latency-tracking-info-percentiles": "percentiles, 0 to 100",
    "lfu-decay-time": "minutes",
    "maxclients": "connections",
    "notify-keyspace-events": "event class letters",
    "requirepass": "string",
    "commandlog-reply-larger-than": "bytes from -1",
    "commandlog-request-larger-than": "bytes from -1",
    "save": "seconds, changes; for each point",
    "sentinel-master-name": "name",
    "sentinel-password": "string",
    "slowlog-log-slower-than": "microseconds from -1",
    "snapshot-log-bytes": "bytes, or auto",
    "tcp-backlog": "connections",
    "tcp-keepalive": "seconds",
    "timeout": "seconds",
    "tls-ciphers": "OpenSSL cipher list",
    "tls-ciphersuites": "cipher suite names",
    "tls-client-key-file-pass": "string",
    "tls-key-file-pass": "string",
    "tls-protocols": "protocol names",
    "tracking-table-max-keys": "keys",
    "unixsocket": "path",
    "unixsocketperm": "octal",
}
# Setting these to their declared default differs from leaving them unset.
COMPUTED_DEFAULTS: Final = ("cache-memory", "maxmemory-clients")
PATH_SUFFIXES: Final = ("file", "dir")
# CONFIG knows these parameters, but the server refuses the values that would have an effect in Redis.
REFUSED_VALUES: Final = {
    "min-replicas-to-write": (
        "a value above the number of followers that hold every acknowledged write anyway: half of "
        "`cluster-replication-factor`, rounded down, in cluster mode; half of the nodes, rounded "
        "down, in replicated mode; 0 in standalone mode. A member that restarts in replicated mode "
        "raises the alarm `min_replicas` instead"
    ),
    "cluster-bus-port-protected-mode": "`yes`, unless nodes need a `cluster-secret`",
    "replicaof": "any value except `no one`: nodes replicate with Raft (`cluster-peers`)",
}


def _parse_error(option: Option, text: str) -> str:
    """Return the option's error message for a value, or "" if the value is valid."""
    try:
        option.parse(text)
    except ValueError as error:
        return str(error)
    return ""


def values_of(option: Option) -> str:
    """Return the unit and range, or the keywords, that an option accepts; "" if unknown."""
    message = _parse_error(option, "no such word")
    if "one of the following: " in message:
        return message.partition("one of the following: ")[2]
    if message == "argument must be 'yes' or 'no'":
        return "yes, no"
    if message == "argument must be a memory value":
        return "bytes"
    kind = KINDS.get(option.name, "path" if option.name.endswith(PATH_SUFFIXES) else "")
    limits = _parse_error(option, "-1").partition(" between ")[2].split()
    if "integer" not in message or not limits:
        return kind
    low, high = int(limits[0]), int(limits[2])
    return f"{kind} {low} to {high}" if high < INT32_MAX else f"{kind} from {low}"


def _settings(option: Option) -> str:
    """Return two cells: the default, and where CONFIG SET changes the option."""
    scope = "all nodes" if option.is_shared else "this node"
    default = "unset" if option.name in COMPUTED_DEFAULTS else option.default or "none"
    return f"{default} | {scope if option.mutable else 'no'}"


def tables() -> str:
    """Return the generated part of the page, in Markdown."""
    rows = [
        f"| `{option.name}` | {option.description.replace('*', chr(92) + '*')} "
        f"| {values_of(option).strip()} | {_settings(option)} |"
        for option in OPTIONS.values()
        if option.description
    ]
    aliases = [f"`{old}` (`{name}`)" for old, name in ALIASES.items() if OPTIONS[name].description]
    return "\n".join(
        [
            "| option | meaning | values | default | CONFIG SET |",
            "|---|---|---|---|---|",
            *rows,
            "",
            "### Aliases",
            "",
            ", ".join(aliases) + ".",
            "",
            "### Ignored parameters",
            "",
            "`respkv server --help` lists them, and the server logs once which are set. CONFIG validates",
            "and stores those that both Redis 8.8 and Valkey 9.1 have.",
            "",
            "### Refused directives",
            "",
            "| directive | error at startup |",
            "|---|---|",
            *(f"| `{name}` | {message} |" for name, message in REFUSED.items()),
            "",
            "| parameter | values that the start and CONFIG SET refuse |",
            "|---|---|",
            *(f"| `{name}` | {values} |" for name, values in REFUSED_VALUES.items()),
            f"| {', '.join(f'`{name}`' for name in ONLY_DEFAULT)} | all but the default |",
        ]
    )


def main() -> int:
    """Print the tables, or write them into their page."""
    return print_or_write(__doc__, PAGE, BEGIN, tables, END)


if __name__ == "__main__":
    sys.exit(main())
