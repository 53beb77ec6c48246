"""Every option with its values, default and meaning, from its declaration.

python -m tests.manual.options_table           prints the tables
python -m tests.manual.options_table --write   puts them into docs/configuration.md
"""

import sys
from typing import Final

from respkv.config.ignored_directives import ELSEWHERE
from respkv.config.option import Option
from respkv.config.options import ALIASES, OPTIONS
from respkv.config.parsers import INT32_MAX
from respkv.config.unsupported_directives import REFUSED
from tests.manual.generated import ROOT, print_or_write

PAGE: Final = ROOT / "docs" / "configuration.md"
BEGIN: Final = "<!-- options begin: python -m tests.manual.options_table --write -->"
END: Final = "<!-- options end -->"
KINDS: Final = {  # the unit of a number, or what a text holds; sizes are bytes
    "bind": "addresses",
    "busy-reply-threshold": "ms",
    "client-listener": "port, host:port; for each listener",
    "client-output-buffer-limit": "class, bytes, bytes, seconds; for each class",
    "cluster-announce-hostname": "name",
    "cluster-announce-ip": "address",
    "cluster-hold-ms": "ms",
    "cluster-peers": "host:port of each node",
    "cluster-secret": "text",
    "cluster-zone": "text",
    "dir": "path",
    "lfu-decay-time": "minutes",
    "logfile": "path",
    "maxclients": "connections",
    "pidfile": "path",
    "requirepass": "text",
    "save": "seconds, changes; for each point",
    "tcp-backlog": "connections",
    "tcp-keepalive": "seconds",
    "timeout": "seconds",
    "tracking-table-max-keys": "keys",
    "unixsocket": "path",
    "unixsocketperm": "octal",
}


def _complaint(option: Option, text: str) -> str:
    """Return why an option does not take a text, "" if it does."""
    try:
        option.parse(text)
    except ValueError as error:
        return str(error)
    return ""


def values_of(option: Option) -> str:
    """Return the unit and range, or the words, that an option takes."""
    words = _complaint(option, "no such word")
    if "one of the following: " in words:
        return words.partition("one of the following: ")[2]
    if words == "argument must be 'yes' or 'no'":
        return "yes, no"
    if words == "argument must be a memory value":
        return "bytes"
    kind = KINDS.get(option.name, "")
    limits = _complaint(option, "-1").partition(" between ")[2].split()
    if "integer" not in words or not limits:
        return kind
    low, high = int(limits[0]), int(limits[2])
    return f"{kind} {low} to {high}" if high < INT32_MAX else f"{kind} from {low}"


def _settings(option: Option) -> str:
    """Return two cells: the default, and whether CONFIG SET takes it."""
    return f"{option.default or 'none'} | {'yes' if option.mutable else 'no'}"


def _names(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def tables() -> str:
    """Return what the page says of each option, in Markdown."""
    rows = [
        f"| `{option.name}` | {values_of(option).strip()} | {_settings(option)} "
        f"| {option.text.replace('*', chr(92) + '*')} |"
        for option in OPTIONS.values()
        if option.text
    ]
    kept = [
        f"| `{name}` | {_settings(option)} |"
        for name, option in sorted(OPTIONS.items())
        if not option.text
    ]
    return "\n".join(
        [
            "| option | values | default | CONFIG SET | meaning |",
            "|---|---|---|---|---|",
            *rows,
            "",
            "### Older names",
            "",
            "| older name | option |",
            "|---|---|",
            *(f"| `{old}` | `{name}` |" for old, name in ALIASES.items()),
            "",
            "### Parameters of Redis 7.0 without a meaning here",
            "",
            "They are checked as Redis checks them, and CONFIG GET returns what was set. The log says",
            "once which of them are set and mean nothing.",
            "",
            "| parameter | default | CONFIG SET |",
            "|---|---|---|",
            *kept,
            "",
            "### Directives of other versions of Redis, and of Valkey, without a meaning here",
            "",
            "A configuration file may have them. CONFIG does not know them, and the log tells of those",
            "that are set to something else than their default.",
            "",
            f"{_names(sorted(ELSEWHERE))}.",
            "",
            "### Refused directives",
            "",
            "| directive | answer |",
            "|---|---|",
            *(f"| `{name}` | {answer} |" for name, answer in REFUSED.items()),
        ]
    )


def main() -> int:
    """Print the tables, or write them into their page."""
    return print_or_write(__doc__, PAGE, BEGIN, tables, END)


if __name__ == "__main__":
    sys.exit(main())
