"""Divides the complete respkv.conf that 0.7.0 gave each host into settings.conf and its own lines.

No host's options change, except that peers.conf replaces the generated list of peers.
"""

import re
from itertools import chain
from typing import Final

from respkv.config.file import line_words
from respkv.config.options import OPTIONS

_OWN: Final = re.compile(r"bind.*|cluster-(announce-.*|zone|peers|join)")

Directives = dict[str, tuple[bytes, ...]]  # the lines of each directive


def divide(files: dict[str, bytes], peers: str) -> tuple[bytes, dict[str, list[bytes]]]:
    """Return the shared settings, with the first host's comments, and each host's own lines.

    `files` has each host's respkv.conf, and `peers` the directive that 0.7.0 generated.
    """
    hosts = {host: _directives(text) for host, text in files.items()}
    first = next(iter(files))
    shared = {name: _shared_lines(name, list(hosts.values())) for name in hosts[first]}
    settings: list[bytes] = []
    pending = dict(shared)
    for line in files[first].splitlines():
        if name := _name_of(line):
            settings += [line] if shared[name] == hosts[first][name] else pending.pop(name, ())
        elif not line.startswith(b"# /etc/respkv/respkv.conf"):
            settings.append(line)
    own = {
        host: [
            line
            for name, lines in directives.items()
            if lines != shared.get(name) and name != "cluster-join"
            for line in lines
            if line != peers.encode()
        ]
        for host, directives in hosts.items()
    }
    return b"\n".join(settings).strip() + b"\n", own


def _name_of(line: bytes) -> str:
    words = line_words(line)
    return "?" if words is None else "".join(words[:1]).lower()


def _directives(text: bytes) -> Directives:
    found: Directives = {}
    for line in text.splitlines():
        if name := _name_of(line):
            found[name] = (*found.get(name, ()), line.strip())
    return found


def _shared_lines(name: str, hosts: list[Directives]) -> tuple[bytes, ...]:
    """Return the lines that most hosts have, if the others can override them with their own."""
    variants = [each.get(name, ()) for each in hosts]
    if _OWN.fullmatch(name) or not all(variants):
        return ()
    if len(set(variants)) == 1:
        return variants[0]
    if name not in OPTIONS or any(len(line_words(line) or ()) != 2 for line in chain(*variants)):
        return ()  # such lines add to each other
    values = [lines[-1].split(None, 1)[1].lower() for lines in variants]
    return variants[values.index(max(values, key=values.count))]
