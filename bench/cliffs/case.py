"""A measured call, and the placeholders that give its command lines their size."""

import shlex
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache

SIZES = (10, 1_000, 100_000)

Argv = list[bytes]


@dataclass(frozen=True)
class Case:
    """A command line with placeholders, such as `SADD new {members}`.

    `before` holds lines that run unmeasured before each call. They put back what the call changes,
    so that every call finds the same data.
    """

    line: str
    before: tuple[str, ...] = ()
    sizes: tuple[int, ...] = SIZES
    title: str = ""  # shown in place of a long line

    @property
    def name(self) -> str:
        """The name in reports."""
        return self.title or self.line


def _point(number: int) -> str:
    """Return a longitude and a latitude, in a square of about 100 km."""
    return f"{13 + number * 0.618034 % 1.5:.6f} {52 + number * 0.414214 % 1:.6f}"


# A placeholder stands for these words, once for each element.
_REPEATED: dict[str, Callable[[int], str]] = {
    "{members}": lambda number: f"m:{number}",
    "{others}": lambda number: f"m:{number * 2}",  # half of them are among the members
    "{integers}": str,
    "{keys}": lambda number: f"k:{number}",
    "{key_values}": lambda number: f"k:{number} value:{number}",
    "{weights}": lambda number: f"w:m:{number} {number * 31 % 1_009}",
    "{fields}": lambda number: f"m:{number} value:{number}",
    "{scored}": lambda number: f"{number}.5 m:{number}",
    "{others_scored}": lambda number: f"{number} m:{number * 2}",
    "{tied}": lambda number: f"0 m:{number}",
    "{points}": lambda number: f"{_point(number)} m:{number}",
    "{ids}": lambda number: f"{number + 1}-1",
    "{sets}": lambda number: f"set:{number + 1}",
    "{hlls}": lambda number: f"hll:{number + 1}",
    "{missing}": lambda number: f"missing:{number}",
    "{gets}": lambda number: f"GET u8 #{number}",
    "{increments}": lambda number: f"INCRBY u8 #{number} 1",
}


def expand(line: str, size: int) -> Argv:
    """Return the arguments of a line at this size."""
    argv: Argv = []
    for word in shlex.split(line):
        argv += _words(word, size)
    return argv


@cache
def _words(word: str, size: int) -> Argv:
    if word in _REPEATED:
        shuffled = [number * 7_919 % size for number in range(size)]
        return " ".join(map(_REPEATED[word], shuffled)).encode().split()
    if word in ("{text}", "{other_text}"):
        step = 7 if word == "{text}" else 11
        return [bytes([97 + number * number // step % 26 for number in range(size)])]
    return [word.replace("{n}", str(size)).replace("{half}", str(size // 2)).encode()]
