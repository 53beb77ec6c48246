"""The compiled build's fast path: parses complete commands by scanning byte by byte.

Compiled, a byte costs about a nanosecond: a SET takes 115 ns, and 280 if split at line ends.
Interpreted, a byte costs 50 times as much, so that build uses `split.py`.
"""

from typing import TYPE_CHECKING, Final

from librt.strings import read_u64_le

from respkv.data.wire.run import Argv, Run

if TYPE_CHECKING:
    from mypy_extensions import i64, u64

LENGTH_MAX: Final = 1 << 30  # `request.py` reads longer arguments
COMPARED_BYTES_MAX: Final = 64
ARGUMENT_BYTES_MIN: Final = 6
_NO_RUN: Final[list[Argv]] = []
NAME_SLOTS: Final = 4_096  # a power of two, and several times the number of names

# Command names, in a hash table with linear probing; b"" marks a free slot.
_names: Final[list[bytes]] = [b""] * NAME_SLOTS


def intern_name(name: bytes) -> None:
    """Make the parser return this very object for a command name, instead of a new copy.

    A dictionary lookup of the name then neither hashes nor compares its bytes.
    """
    slot = _find_slot(name, 0, len(name))
    _names[slot] = _names[slot] or name


def parse_by_scanning(
    data: bytes,
    runs: list[Run],
    is_lenient: bool = False,
    offset: int = 0,
    keeps_raw: bool = True,
    until: int = 0,
) -> int:
    """Parse commands up to the first incomplete or unusual one; return where that begins.

    It starts at `offset`, and begins no command from `until` on, if that is given. Without
    `keeps_raw`, the runs get no copy of their bytes.

    With `is_lenient`, any byte from "0" up may start a length, so that "$:" means 10. Compiled
    builds before 0.3.0 accepted such requests, and logged them.
    """
    start: i64 = offset
    run_start: i64 = offset
    end: i64 = len(data)
    last: i64 = until if 0 < until < len(data) else len(data)
    run = _NO_RUN
    name = key = b""  # of the last command
    count: i64 = 0
    head_bytes: i64 = 0  # of the run's first command, up to the end of its name
    head_word: u64 = 0  # the first 8 of those; no command is shorter than 10
    try:
        while start < last and data[start] == 0x2A:  # "*"
            position: i64 = 0
            word = read_u64_le(data, start)
            if word == head_word and _repeats(data, run_start, start, head_bytes):
                arguments, at, position = count, start + head_bytes, 1
            else:
                arguments, at = _read_length(data, start + 1, is_lenient)
            if arguments <= 0 or ARGUMENT_BYTES_MIN * (arguments - position) > end - at:
                break
            argv = _argv_of(arguments, name)
            name_end = at
            while position < arguments and data[at] == 0x24:  # "$"
                length, at = _read_length(data, at + 1, is_lenient)
                if length < 0:
                    break
                stop = at + length
                if data[stop + 1] != 0x0A or data[stop] != 0x0D:
                    break
                if position == 0 and length:
                    known = _names[_find_slot(data, at, length)]
                    argv[0] = known if len(known) else data[at:stop]
                elif position == 1 and length == len(key) and _matches_at(key, data, at):
                    argv[1] = key  # reuse the object, and its cached hash
                else:
                    argv[position] = data[at:stop]
                at = stop + 2
                if position == 0:
                    name_end = at
                position += 1
            if position < arguments:
                break
            if arguments != count or argv[0] != name:
                if run:
                    runs.append((run, data[run_start:start] if keeps_raw else b""))
                    run_start = start
                run = [argv]
                name, count, head_bytes, head_word = argv[0], arguments, name_end - start, word
            else:
                run.append(argv)
            if count > 1:
                key = argv[1]
            start = at
    except IndexError:  # the last command is incomplete
        pass
    if run and not keeps_raw:
        runs.append((run, b""))
    elif run:
        runs.append((run, data[run_start:start] if run_start or start < end else data))
    return start


def _argv_of(count: i64, filler: bytes) -> Argv:
    """Return a list of its final size; compiled, a literal is the cheapest way to get one."""
    if count == 2:
        return [filler, filler]
    if count == 3:
        return [filler, filler, filler]
    if count == 4:
        return [filler, filler, filler, filler]
    if count == 5:
        return [filler, filler, filler, filler, filler]
    if count == 6:
        return [filler, filler, filler, filler, filler, filler]
    return [filler] if count == 1 else [filler] * count


def _read_length(data: bytes, at: i64, is_lenient: bool) -> tuple[i64, i64]:
    """Return the number on the line at `at`, or -1 if it is unusual, and the next line's offset."""
    length: i64 = data[at]
    length -= 0x30
    if length < 0 or (length > 9 and not is_lenient):
        return -1, at
    while length < LENGTH_MAX:
        at += 1
        byte: i64 = data[at]
        if byte == 0x0D and data[at + 1] == 0x0A:
            return length, at + 2
        if not (length and 0x30 <= byte <= 0x39):
            break
        length = length * 10 + byte - 0x30
    return -1, at


def _repeats(data: bytes, first: i64, start: i64, size: i64) -> bool:
    """Return whether the bytes at `first` recur at `start`, given that the first 8 do."""
    if start + size > len(data):
        return False
    while size > 8:
        size -= 8
        if read_u64_le(data, first + size) != read_u64_le(data, start + size):
            return False
    return True


def _find_slot(data: bytes, start: i64, length: i64) -> i64:
    """Return the slot of `_names` that holds the non-empty name at `start`, or else a free one."""
    first: i64 = data[start]
    middle: i64 = data[start + (length >> 1)]
    last: i64 = data[start + length - 1]
    slot: i64 = (((first * 31 + middle) * 31 + last) * 31 + length) & (NAME_SLOTS - 1)
    while True:
        name = _names[slot]
        if not len(name) or (len(name) == length and _matches_at(name, data, start)):
            return slot
        slot = (slot + 1) & (NAME_SLOTS - 1)


def _matches_at(expected: bytes, data: bytes, start: i64) -> bool:
    """Return whether a short string occurs at `start`; compares from the end, where keys differ."""
    at: i64 = len(expected)
    if at > COMPARED_BYTES_MAX:
        return False
    while at >= 8:
        at -= 8
        if read_u64_le(expected, at) != read_u64_le(data, start + at):
            return False
    while at > 0:
        at -= 1
        wanted: i64 = expected[at]
        found: i64 = data[start + at]
        if wanted != found:
            return False
    return True
