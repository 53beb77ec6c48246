"""The arguments with which a call creates a filter."""

from typing import Final

from respkv.base.errors import CommandError, WrongArity
from respkv.base.semantics import BLOOM_8_SEMANTICS
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.common.scores import parse_score
from respkv.data.commands.table import Argv
from respkv.data.keyspace.types.filter_defaults import STANDARD_FILTER
from respkv.data.modules.bloom.header import (
    EXPANSION_MAX,
    NONSCALING,
    SCALING,
    Header,
    fits,
    shape_of,
)

TOO_LARGE: Final = (
    b"ERR a Bloom filter can have 1 GiB, in layers of up to 512 MiB: choose a lower capacity or a "
    b"higher error rate, or divide the items among keys"
)


_ERROR_MAX: Final = 0.25
# Before BLOOM_8_SEMANTICS, and from then on. RESPKV.ONCE stores replies.
_RESERVE_ERRORS: Final = (
    (
        b"ERR (0 < error rate range < 1) ",
        b"ERR (capacity should be larger than 0)",
        b"ERR expansion should be greater or equal to 1",
    ),
    (
        b"ERR error rate must be in the range (0.000000, 1.000000)",
        b"ERR capacity must be in the range [1, 1073741824]",
        b"ERR expansion must be in the range [0, 32768]",
    ),
)


class Options:
    """The options of a logged call. What it omits is standard, whatever a node's configuration."""

    def __init__(self, semantics: int) -> None:
        self.error, self.capacity, self.expansion = STANDARD_FILTER
        self.is_scaling = True
        self.may_create = True
        self.items_at = 2  # in the arguments
        self.is_redis_8 = semantics >= BLOOM_8_SEMANTICS

    def header(self) -> Header:
        """Return the header of a new filter, or raise CommandError if it is too large."""
        is_scaling = self.is_scaling and self.expansion > 0
        error = min(self.error, _ERROR_MAX) if self.is_redis_8 else self.error
        error = error / 2 if is_scaling else error
        if not error or not fits(shapes := [shape_of(self.capacity, error)]):
            raise CommandError(TOO_LARGE)
        return Header(SCALING if is_scaling else NONSCALING, self.expansion, shapes, [0])


def options_of(argv: Argv, semantics: int) -> Options:
    """Parse a call of BF.RESERVE, BF.INSERT, BF.ADD or BF.MADD."""
    options, name = Options(semantics), argv[0].upper()
    if name == b"BF.RESERVE":
        _parse_reserve(argv, options)
    elif name == b"BF.INSERT":
        _parse_insert(argv, options)
    return options


def _parse_reserve(argv: Argv, options: Options) -> None:
    """Like Redis, it ignores unknown words."""
    if len(argv) > 7:
        raise WrongArity(b"bf.reserve")
    words = [word.upper() for word in argv[4:]]
    bad_rate, bad_capacity, bad_expansion = _RESERVE_ERRORS[options.is_redis_8]
    options.items_at = len(argv)
    options.error = _rate(argv[2], b"ERR bad error rate")
    if not 0 < options.error < 1:
        raise CommandError(bad_rate)
    options.capacity = integer(argv[3], b"ERR bad capacity")
    if options.capacity < 1:
        raise CommandError(bad_capacity)
    options.is_scaling = b"NONSCALING" not in words
    if b"EXPANSION" in words:
        at = words.index(b"EXPANSION") + 1
        if at == len(words):
            raise CommandError(b"ERR no expansion")
        if not (options.is_scaling or (options.is_redis_8 and words[at] == b"0")):
            raise CommandError(b"Nonscaling filters cannot expand")
        options.expansion = integer(words[at], b"ERR bad expansion")
        if options.expansion < (0 if options.is_redis_8 else 1):
            raise CommandError(bad_expansion)
        if options.expansion > EXPANSION_MAX:
            raise CommandError(b"ERR bad expansion")


def _parse_insert(argv: Argv, options: Options) -> None:
    at = 2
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
    for is_valid, error in (
        (0 < options.error < 1, b"Bad error rate"),
        (options.capacity > 0, b"Bad capacity"),
        ((0 if options.is_redis_8 else 1) <= options.expansion <= EXPANSION_MAX, b"Bad expansion"),
    ):
        if not is_valid:
            raise CommandError(error if options.is_redis_8 else b"Bad argument received")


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
