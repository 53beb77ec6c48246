"""Argument parsing for LMPOP, ZMPOP, BLMPOP and BZMPOP."""

from respkv.base.errors import BadSyntax
from respkv.data.commands.arguments import parse_positive
from respkv.data.commands.sizes.rules import SizeRule
from respkv.data.commands.sizes.selections import pops
from respkv.data.commands.table import Argv


class MultiPopOptions:
    """Parses `numkeys key... <first>|<last> [COUNT count]`, starting at argv[at].

    `first` and `last` name the two ends: LEFT and RIGHT, or MIN and MAX.

    Raises:
        CommandError: the arguments do not have this form.
    """

    def __init__(self, argv: Argv, at: int, first: bytes, last: bytes) -> None:
        where = at + 1 + parse_positive(argv[at], b"numkeys")
        if where >= len(argv):
            raise BadSyntax
        word = argv[where].upper()
        if word not in (first, last):
            raise BadSyntax
        self.keys: list[bytes] = argv[at + 1 : where]
        self.from_first: bool = word == first
        self.count: int = 1
        options = argv[where + 1 :]
        if options:
            if len(options) == 1 or options[0].upper() != b"COUNT":
                raise BadSyntax
            self.count = parse_positive(options[1], b"count")
            if len(options) > 2:
                raise BadSyntax


def pops_many(at: int, first: bytes, last: bytes) -> SizeRule:
    """Return the size of a command with `MultiPopOptions`."""

    def pop(argv: Argv) -> tuple[int, bool]:
        options = MultiPopOptions(argv, at, first, last)
        return options.count, not options.from_first

    return pops(pop, words_min=6)
