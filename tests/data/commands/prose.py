"""Masks the prose in replies, so that tests compare only its structure with the references.

respkv documents its commands in its own words. Field names, versions, flags and arguments are
protocol, and stay in the masked reply. Of HELP, only the heading stays, since no one reference
server has all subcommands; `syntax_lines` returns the rest.
"""

import re
from typing import Final

import hiredis

from respkv.data.wire.reply import Reply, encode

_BULK: Final = rb"\$\d+\r\n[^\r]*\r\n"
_MASK: Final = b"$5\r\nPROSE\r\n"
_FIELD: Final = re.compile(
    rb"(\$\d+\r\n(?:summary|complexity|replaced_by|notes)\r\n)\$\d+\r\n([^\r]+)\r\n"
)
_HISTORY: Final = re.compile(rb"\$7\r\nhistory\r\n[*~]\d+\r\n(?:\*2\r\n%b%b)+" % (_BULK, _BULK))
_CHANGE: Final = re.compile(rb"(\*2\r\n%b)\$\d+\r\n([^\r]+)\r\n" % _BULK)
_HELP: Final = re.compile(rb"\*\d+\r\n(\+[A-Z]+ <subcommand> .*?\+HELP\r\n\+ [^\r]*\r\n)", re.S)
_DESCRIPTION: Final = re.compile(rb"(?:\+ {4,6}\S[^\r]*\r\n)+")  # deeper: a wrapped syntax line
_HELLO_VERSION: Final = re.compile(rb"(\$7\r\nversion\r\n)\$\d\r\n[\d.]+\r\n")


def without_prose(reply: bytes) -> bytes:
    """Return a valid RESP reply in which each piece of documentation is a placeholder."""
    reply = _FIELD.sub(rb"\1" + _MASK, reply)
    reply = _HISTORY.sub(lambda history: _CHANGE.sub(rb"\1" + _MASK, history[0]), reply)
    reply = _HELP.sub(_masked_help, reply)
    return _HELLO_VERSION.sub(rb"\1" + _MASK, reply)  # respkv reports 7.4.0


def decoded(reply: bytes | Reply):
    """Return a RESP3 reply, or a handler's, as Python values with its prose masked."""
    reader = hiredis.Reader()
    reader.feed(without_prose(reply if isinstance(reply, bytes) else encode(reply, 3)))
    return reader.gets()


def _masked_help(reply: re.Match[bytes]) -> bytes:
    return b"*2\r\n%b\r\n+PROSE\r\n" % reply[1].partition(b"\r\n")[0]


def syntax_lines(reply: bytes) -> set[bytes]:
    """Return the lines of a HELP reply that are not descriptions."""
    return set(_DESCRIPTION.sub(b"", reply).splitlines()[1:])


def prose_of(reply: bytes) -> list[str]:
    """Return the documentation that `without_prose` masks in a COMMAND or HELP reply."""
    found = [text for _, text in _FIELD.findall(reply)]
    for history in _HISTORY.findall(reply):
        found += [text for _, text in _CHANGE.findall(history)]
    for lines in _HELP.findall(reply):
        for description in _DESCRIPTION.findall(lines):
            found.append(b" ".join([line.lstrip(b"+ ") for line in description.splitlines()]))
    return [text.decode() for text in found]
