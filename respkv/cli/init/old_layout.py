"""Divides the complete respkv.conf that 0.7.0 gave each host into settings.conf and its own lines.

No host's options change, except that peers.conf replaces the generated list of peers.
"""

import re
from itertools import chain
from typing import Final

from respkv.base.config.file import line_words
from respkv.base.config.options import OPTIONS
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.cli.init.deployment import State, own_values, peers_directive, render
from respkv.cli.init.files import Folder

_OWN: Final = re.compile(r"bind.*|cluster-(announce-.*|zone|peers|join)")

Directives = dict[str, tuple[bytes, ...]]  # the lines of each directive


def convert_old_layout(folder: Folder, state: State, hosts: list[str], default: bytes) -> None:
    """Move the settings in the `hosts`' files of 0.7.0 into settings.conf, which has a `default`."""
    names = {host: f"{host}/respkv.conf" for host in hosts}
    old = {host: folder.read(name) for host, name in names.items() if folder.has(name)}
    if old and not folder.has("settings.conf"):
        for host in old:
            if folder.is_edited(names[host]):
                folder.replace(f"{names[host]}.old", old[host])
        settings, own = _divide(old, peers_directive(state.initial_hosts))
        folder.replace("settings.conf", default.partition(b"\n\n")[0] + b"\n\n" + settings)
        print(f"moved the hosts' settings into {folder.path / 'settings.conf'}")
        for host, lines in own.items():
            generated = to_bytes(render("respkv.conf", own_values(host)))
            header, _, usual = generated.rpartition(b"\n\n")
            folder.replace(names[host], b"\n".join([header, b"", *lines, b""]))
            folder.note_generated(names[host], generated)
            if extra := {line.split()[0] for line in lines if line not in usual.splitlines()}:
                print(f"{host} keeps its own {to_text(b', '.join(sorted(extra)))}")
    state.initial_hosts = []


def _divide(files: dict[str, bytes], peers: str) -> tuple[bytes, dict[str, list[bytes]]]:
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
