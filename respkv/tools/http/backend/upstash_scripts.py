"""Runs scripts with Upstash's flag `allow-key-locking`, which the nodes refuse as Redis does.

The flag only permits Upstash to lock less, so it is removed. That changes the script's SHA1, while
clients keep using that of the original.
"""

import re
from typing import Any, Final

from respkv.base.script_sha import sha_of
from respkv.data.commands.table import Argv

SCRIPTS_MAX: Final = 10_000  # a forgotten one gets NOSCRIPT, and its client sends it again
# The flag goes with one of the commas beside it.
_FLAG: Final = re.compile(
    rb"(#!lua [^\n]{0,200}?)(?:,allow-key-locking(?=[,\s])|(?<==)allow-key-locking(?:,|(?=\s)))"
)


class UpstashScripts:
    """Translates script commands for the nodes."""

    def __init__(self) -> None:
        self._shas: dict[bytes, bytes] = {}  # the client's SHA1 -> the nodes'

    def translate(self, argv: Argv) -> Argv:
        """Return the command to send in place of `argv`."""
        name = _name_of(argv)
        if name in (b"EVAL", b"EVAL_RO"):
            return [argv[0], *map(self._source, argv[1:2]), *argv[2:]]
        if name in (b"EVALSHA", b"EVALSHA_RO"):
            return [argv[0], *map(self._sha, argv[1:2]), *argv[2:]]
        if name == b"SCRIPT LOAD":
            return [*argv[:2], *map(self._source, argv[2:])]
        if name == b"SCRIPT EXISTS":
            return [*argv[:2], *map(self._sha, argv[2:])]
        return argv

    def _source(self, source: bytes) -> bytes:
        found = _FLAG.match(source)
        if found is None:
            return source
        plain = found[1] + source[found.end() :]
        self._shas[sha_of(source)] = sha_of(plain)
        if len(self._shas) > SCRIPTS_MAX:
            del self._shas[next(iter(self._shas))]
        return plain

    def _sha(self, sha: bytes) -> bytes:
        return self._shas.get(sha.lower(), sha)


def original_reply(argv: Argv, reply: Any) -> Any:
    """Return the result of `argv`, given the result of its translation."""
    return sha_of(argv[2]) if _name_of(argv) == b"SCRIPT LOAD" else reply


def _name_of(argv: Argv) -> bytes:
    name = argv[0].upper()
    return b" ".join(argv[:2]).upper() if name == b"SCRIPT" else name
