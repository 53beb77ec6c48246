"""The arguments with which BF.RESERVE and BF.INSERT create a filter. Errors are RedisBloom 2.8's."""

from typing import Final

from respkv.commands.arguments import int64_or_none
from respkv.commands.common.scores import parse_score
from respkv.commands.table import Argv
from respkv.errors import CommandError, WrongArity
from respkv.modules.bloom.header import EXPANSION_MAX, NONSCALING, SCALING, Header, fits, shape_of

TOO_LARGE: Final = (
    b"ERR a Bloom filter can have 1 GiB, in layers of up to 512 MiB: choose a lower capacity or a "
    b"higher error rate, or divide the items among keys"
)


class Options:
    """The options of a call, or the defaults."""

    def __init__(self) -> None:
        self.capacity = 100
        self.error = 0.01
        self.expansion = 2
        self.is_scaling = True
        self.may_create = True
        self.items_at = 2  # in the arguments

    def header(self) -> Header:
        """Return the header of a new filter, or raise CommandError if it is too large."""
        error = self.error / 2 if self.is_scaling else self.error
        if not error or not fits(shapes := [shape_of(self.capacity, error)]):
            raise CommandError(TOO_LARGE)
        return Header(SCALING if self.is_scaling else NONSCALING, self.expansion, shapes, [0])


DEFAULTS: Final = Options()


def reserve_options(argv: Argv) -> Options:
    """Parse BF.RESERVE. Like Redis, it ignores unknown words."""
    if len(argv) > 7:
        raise WrongArity(b"bf.reserve")
    options, words = Options(), [word.upper() for word in argv[4:]]
    options.items_at = len(argv)
    options.error = _rate(argv[2], b"ERR bad error rate")
    if not 0 < options.error < 1:
        raise CommandError(b"ERR (0 < error rate range < 1) ")
    options.capacity = integer(argv[3], b"ERR bad capacity")
    if options.capacity < 1:
        raise CommandError(b"ERR (capacity should be larger than 0)")
    options.is_scaling = b"NONSCALING" not in words
    if b"EXPANSION" in words:
        at = words.index(b"EXPANSION") + 1
        if at == len(words):
            raise CommandError(b"ERR no expansion")
        if not options.is_scaling:
            raise CommandError(b"Nonscaling filters cannot expand")
        options.expansion = integer(words[at], b"ERR bad expansion")
        if options.expansion < 1:
            raise CommandError(b"ERR expansion should be greater or equal to 1")
        if options.expansion > EXPANSION_MAX:
            raise CommandError(b"ERR bad expansion")
    return options


def insert_options(argv: Argv) -> Options:
    """Parse BF.INSERT."""
    options, at = Options(), 2
    while at < len(argv) - 1 and (word := argv[at].upper()) != b"ITEMS":
        if word == b"NOCREATE":
            options.may_create = False
        elif word == b"NONSCALING":
            options.is_scaling = False
        elif word == b"CAPACITY":
            options.capacity = integer(argv[at := at + 1], b"Bad capacity")
        elif word == b"ERROR":
            options.error = _rate(argv[at := at + 1], b"Bad error rate")
        elif word == b"EXPANSION":
            options.expansion = integer(argv[at := at + 1], b"Bad expansion")
        else:
            raise CommandError(b"Unknown argument received")
        at += 1
    options.items_at = at + 1
    if options.items_at >= len(argv):
        raise WrongArity(b"bf.insert")
    if not (0 < options.error < 1 and options.capacity > 0 < options.expansion <= EXPANSION_MAX):
        raise CommandError(b"Bad argument received")
    return options


def integer(raw: bytes, error: bytes) -> int:
    """Parse an integer, or raise CommandError with this text."""
    number = int64_or_none(raw)
    if number is None:
        raise CommandError(error)
    return number


def _rate(raw: bytes, error: bytes) -> float:
    try:
        return parse_score(raw)
    except CommandError:
        raise CommandError(error) from None
