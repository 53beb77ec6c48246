"""String commands: GET and SET with their variants, counters, substrings and LCS."""

from typing import Final

from respkv.base.errors import (
    BadSyntax,
    CommandError,
    InvalidExpireTime,
    NotAFloat,
    NotAnInteger,
    OffsetOutOfRange,
    StringTooLong,
    WouldOverflow,
    WrongArity,
    WrongType,
)
from respkv.data.commands.arguments import (
    INT64_MAX,
    INT64_MIN,
    SMALL_INT_MAX,
    glance_at,
    int64_or_none,
    is_int64,
    lookup_string,
    parse_int64,
)
from respkv.data.commands.common import long_double
from respkv.data.commands.common.conditions import COMPARISONS, satisfies
from respkv.data.commands.common.semantics import accepts_newer_option, answers_as_redis_7
from respkv.data.commands.common.value_keys import has_reading_option
from respkv.data.commands.sizes.rules import LITTLE, SHARED, SMALLER_RANGE, UNPREDICTABLE, SizeRule
from respkv.data.commands.sizes.selections import by_index, whole
from respkv.data.commands.sizes.strings import pads
from respkv.data.commands.table import DENYOOM, FAST, KEY_ONLY, READONLY, WRITE, Argv, command
from respkv.data.keyspace.event_classes import EXPIRED, GENERIC, STRING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.look_ahead import look_ahead_in_command
from respkv.data.keyspace.strings.long_string import LONG_BYTES, LongString, growing
from respkv.data.keyspace.types.values import Container
from respkv.data.wire.reply import OK, Reply, stepped_if_large

_WHOLE: Final = SizeRule(whole, b"Read the value in parts with GETRANGE", SHARED, copies=1)


def _size_of_set(argv: Argv) -> SizeRule:
    return _WHOLE if len(argv) > 3 and has_reading_option(argv) else LITTLE


@command(arity=2, flags=READONLY | FAST, group="string", keys=(1, 1, 1), access="RO access",
         size=_WHOLE)  # fmt: skip
def get(keyspace: Keyspace, argv: Argv) -> Reply:
    value = keyspace.lookup(argv[1])
    if value is None or type(value) is bytes:
        return value
    if isinstance(value, Container):
        raise WrongType
    return bytes(value)


@command(arity=-3, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1),
         access="RW access update variable_flags", size=SizeRule(variant=_size_of_set))  # fmt: skip
def set_(keyspace: Keyspace, argv: Argv) -> Reply:
    key, value = argv[1], argv[2]
    if len(argv) == 3:
        keyspace.set(key, value)
        keyspace.notify(STRING, b"set", key)
        return OK
    options = StringOptions()
    options.parse(keyspace, argv, 3, for_set=True)
    deadline_ms = options.deadline_ms(keyspace, b"set")
    reply: Reply = None
    if options.get:
        reply = get(keyspace, argv)
    if options.condition and not options.allows(keyspace, key):
        return reply
    if deadline_ms is None or deadline_ms >= keyspace.now_ms or answers_as_redis_7(keyspace):
        store_string(keyspace, key, value, deadline_ms, options.keepttl)
    elif keyspace.glance(key) is not None:
        keyspace.delete(key)
        report_expired(keyspace, key)
    return reply if options.get else OK


def report_expired(keyspace: Keyspace, key: bytes) -> None:
    """Count and notify the expiry of a key that was written with a past time."""
    keyspace.local.stats.expired += 1
    keyspace.notify(EXPIRED, b"expired", key)


def store_string(
    keyspace: Keyspace, key: bytes, value: bytes, deadline_ms: int | None, keepttl: bool
) -> None:
    """Store a string with a new deadline, its old one or none, and notify as SET does."""
    if deadline_ms is not None and deadline_ms < keyspace.now_ms:
        keyspace.delete(key)  # already expired: Redis stores it, but no client can read it
    elif keepttl and keyspace.contains(key):
        keyspace.set(key, value, keeps_deadline=True)
    else:
        keyspace.store(keyspace.db_index, key, value, deadline_ms)
    keyspace.notify(STRING, b"set", key)
    if deadline_ms is not None:
        keyspace.notify(GENERIC, b"expire", key)


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="OW insert",
         size=LITTLE)  # fmt: skip
def setnx(keyspace: Keyspace, argv: Argv) -> int:
    if keyspace.glance(argv[1]) is not None:
        return 0
    keyspace.set(argv[1], argv[2])
    keyspace.notify(STRING, b"set", argv[1])
    return 1


@command(arity=4, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1), access="OW update",
         size=LITTLE)  # fmt: skip
def setex(keyspace: Keyspace, argv: Argv) -> str:
    return _set_expiring(keyspace, argv, parse_deadline(keyspace, argv[2], 1000, True, b"setex"))


@command(arity=4, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1), access="OW update",
         size=LITTLE)  # fmt: skip
def psetex(keyspace: Keyspace, argv: Argv) -> str:
    return _set_expiring(keyspace, argv, parse_deadline(keyspace, argv[2], 1, True, b"psetex"))


def _set_expiring(keyspace: Keyspace, argv: Argv, deadline_ms: int) -> str:
    keyspace.store(keyspace.db_index, argv[1], argv[3], deadline_ms)
    keyspace.notify(STRING, b"set", argv[1])
    keyspace.notify(GENERIC, b"expire", argv[1])
    return OK


@command(arity=-2, flags=WRITE | FAST, group="string", keys=(1, 1, 1), access="RW access update",
         size=_WHOLE)  # fmt: skip
def getex(keyspace: Keyspace, argv: Argv) -> Reply:
    key = argv[1]
    options = StringOptions()
    options.parse(keyspace, argv, 2, for_set=False)
    value = get(keyspace, argv)
    if value is None:
        return None
    deadline_ms = options.deadline_ms(keyspace, b"getex")
    if deadline_ms is not None:
        if deadline_ms <= keyspace.now_ms:
            keyspace.delete(key)
            keyspace.notify(GENERIC, b"del", key)
        else:
            keyspace.set_deadline(key, deadline_ms)
            keyspace.notify(GENERIC, b"expire", key)
    elif options.persist and keyspace.persist(key):
        keyspace.notify(GENERIC, b"persist", key)
    return value


@command(arity=2, flags=WRITE | FAST, group="string", keys=(1, 1, 1), access="RW access delete",
         size=_WHOLE)  # fmt: skip
def getdel(keyspace: Keyspace, argv: Argv) -> Reply:
    value = get(keyspace, argv)
    if value is not None:
        keyspace.delete(argv[1])
        keyspace.notify(GENERIC, b"del", argv[1])
    return value


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", size=_WHOLE)  # fmt: skip
def getset(keyspace: Keyspace, argv: Argv) -> Reply:
    value = get(keyspace, argv)
    keyspace.set(argv[1], argv[2])
    keyspace.notify(STRING, b"set", argv[1])
    return value


@command(arity=-2, flags=READONLY | FAST, group="string", keys=(1, -1, 1), access="RO access",
         tips=("request_policy:multi_shard",), size=_WHOLE)  # fmt: skip
def mget(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return the value of each key; a key of another type counts as missing."""
    replies: list[bytes | None] = []
    size = 0
    look_ahead_in_command(keyspace.database, argv, 1)
    for position in range(1, len(argv)):
        value = keyspace.lookup(argv[position])
        if value is None or isinstance(value, Container):
            replies.append(None)
        else:
            string = value if type(value) is bytes else bytes(value)
            size += len(string)
            replies.append(string)
    return stepped_if_large(replies, size)


@command(arity=-3, flags=WRITE | DENYOOM, group="string", keys=(1, -1, 2), access="OW update",
         tips=("request_policy:multi_shard", "response_policy:all_succeeded"), size=LITTLE)  # fmt: skip
def mset(keyspace: Keyspace, argv: Argv) -> str:
    if len(argv) % 2 == 0:
        raise WrongArity(b"mset")
    look_ahead_in_command(keyspace.database, argv, 2)
    _set_pairs(keyspace, argv)
    return OK


def _set_pairs(keyspace: Keyspace, argv: Argv) -> None:
    for position in range(1, len(argv), 2):
        key = argv[position]
        keyspace.set(key, argv[position + 1])
        keyspace.notify(STRING, b"set", key)


@command(arity=-3, flags=WRITE | DENYOOM, group="string", keys=(1, -1, 2), access="OW insert",
         size=LITTLE)  # fmt: skip
def msetnx(keyspace: Keyspace, argv: Argv) -> int:
    if len(argv) % 2 == 0:
        raise WrongArity(b"msetnx")
    for key in argv[1::2]:
        if keyspace.glance(key) is not None:
            return 0
    _set_pairs(keyspace, argv)
    return 1


# Counters


@command(arity=2, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def incr(keyspace: Keyspace, argv: Argv) -> int:
    return _increment(keyspace, argv[1], 1)


@command(arity=2, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def decr(keyspace: Keyspace, argv: Argv) -> int:
    return _increment(keyspace, argv[1], -1)


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def incrby(keyspace: Keyspace, argv: Argv) -> int:
    return _increment(keyspace, argv[1], parse_int64(argv[2]))


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def decrby(keyspace: Keyspace, argv: Argv) -> int:
    decrement = parse_int64(argv[2])
    if decrement == INT64_MIN:
        raise CommandError(b"ERR decrement would overflow")
    return _increment(keyspace, argv[1], -decrement)


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1),
         access="RW access update", size=LITTLE)  # fmt: skip
def incrbyfloat(keyspace: Keyspace, argv: Argv) -> bytes:
    value = lookup_string(keyspace, argv[1])
    if isinstance(value, LongString):
        raise NotAFloat
    number = long_double.parse(b"0" if value is None else value)
    result = long_double.render(long_double.add(number, long_double.parse(argv[2])))
    keyspace.set(argv[1], result, keeps_deadline=True)
    keyspace.notify(STRING, b"incrbyfloat", argv[1])
    return result


def _increment(keyspace: Keyspace, key: bytes, increment: int) -> int:
    value = lookup_string(keyspace, key)
    number: int | None = 0
    if isinstance(value, (bytes, bytearray)):
        number = int64_or_none(value)
    elif value is not None:
        number = None
    if number is None:
        raise NotAnInteger
    number = number + increment
    if not is_int64(number):
        raise WouldOverflow
    keyspace.set(key, b"%d" % number, keeps_deadline=True)
    keyspace.notify(STRING, b"incrby", key)
    return number


# Longest common subsequence, by the bit-parallel algorithm of Hyyrö (2004).
#
# Each row of the dynamic programming table is one integer, in which bit j is set if the length
# grows from column j to j + 1. Backtracking needs only these bits. A row of 4,096 columns takes
# about 1 microsecond instead of 400.


def _lcs_rows(one: bytes, other: bytes) -> list[int]:
    """Return the rows of the LCS table as bit vectors: rows[i] is for the prefix one[:i]."""
    masks = _lcs_masks(one, other)
    all_columns = (1 << len(other)) - 1
    unchanged = all_columns
    rows = [0]
    for byte in one:
        matches = unchanged & masks[byte]
        unchanged = ((unchanged + matches) | (unchanged - matches)) & all_columns
        rows.append(unchanged ^ all_columns)
    return rows


def _lcs_length(one: bytes, other: bytes) -> int:
    """Return the length of the longest common subsequence."""
    return _lcs_rows(one, other)[-1].bit_count()


def _lcs_matches(one: bytes, other: bytes) -> list[tuple[int, int, int]]:
    """Return the matching runs as (start in `one`, start in `other`, length), last run first.

    Ties are broken as in Redis, so the subsequence is the same. Backtracking from the end takes a
    match if there is one. Otherwise it skips the last byte of `one` if only that preserves the
    length, and else the last byte of `other`.
    """
    rows = _lcs_rows(one, other)
    masks = _lcs_masks(one, other)
    runs: list[tuple[int, int, int]] = []
    i, j, run = len(one), len(other), 0
    while i and j:
        # Columns to the left at which this row matches or grows; all others can be skipped.
        stops = (rows[i] | masks[one[i - 1]]) & ((1 << j) - 1)
        column = stops.bit_length()
        if run and column != j:
            runs.append((i, j, run))
            run = 0
        j = column
        if j == 0:
            break
        if one[i - 1] == other[j - 1]:
            i -= 1
            j -= 1
            run += 1
        else:
            if run:
                runs.append((i, j, run))
                run = 0
            i -= 1
    if run:
        runs.append((i, j, run))
    return runs


def _lcs_masks(one: bytes, other: bytes) -> dict[int, int]:
    """Map each byte of `one` to the bit mask of its positions in `other`."""
    backwards = other[::-1]
    masks: dict[int, int] = {}
    for byte in set(one):
        digits = bytearray(b"0" * 256)
        digits[byte] = 0x31
        masks[byte] = int(backwards.translate(digits) or b"0", 2)
    return masks


# Options of SET and GETEX (Redis' parseExtendedStringArgumentsOrReply)

# Option -> (unit in milliseconds, whether the time is relative to now).
TIME_OPTIONS: Final = {
    b"EX": (1000, True),
    b"PX": (1, True),
    b"EXAT": (1000, False),
    b"PXAT": (1, False),
}
# The usual options: a lookup is faster than `upper`, and its result has a cached hash.
_UPPER_CASE: Final = {word: word.upper() for word in b"EX PX NX XX ex px nx xx".split()}


class StringOptions:
    """The parsed options of SET, MSETEX or GETEX."""

    def __init__(self) -> None:
        self.condition = b""  # NX, XX, or one of COMPARISONS
        self.operand: bytes | None = None  # of a comparison
        self.get = False
        self.keepttl = False
        self.persist = False
        self.time_option = b""
        self._raw_time = b""

    def deadline_ms(self, keyspace: Keyspace, command_name: bytes) -> int | None:
        """Return the deadline in log time, or None if no option sets one.

        Raises:
            NotAnInteger, InvalidExpireTime: the time is not an integer, or is out of range.
        """
        if not self.time_option:
            return None
        option = self.time_option  # compiled, a comparison is cheaper than the lookup
        if option in (b"EX", b"PX"):
            unit_ms, relative = 1000 if option == b"EX" else 1, True
        else:
            unit_ms, relative = TIME_OPTIONS[option]
        return parse_deadline(keyspace, self._raw_time, unit_ms, relative, command_name)

    def allows(self, keyspace: Keyspace, key: bytes) -> bool:
        """Return whether a key meets the condition, which must be set."""
        if self.operand is not None:
            return satisfies(lookup_string(keyspace, key), self.condition, self.operand)
        return (keyspace.glance(key) is None) == (self.condition == b"NX")

    def parse(self, keyspace: Keyspace, argv: list[bytes], first: int, for_set: bool) -> None:
        """Parse argv[first:] as the options of SET if `for_set`, else as those of GETEX.

        Raises:
            BadSyntax: an option is unknown, lacks its argument or conflicts with another.
        """
        position = first
        while position < len(argv):
            option = argv[position]
            position += 1
            is_usual = option in (b"EX", b"PX")  # compiled, this is cheaper than the lookups
            if not is_usual:
                option = _UPPER_CASE.get(option) or option.upper()
            if is_usual or option in TIME_OPTIONS:
                if (
                    (self.time_option and self.time_option != option)
                    or self.keepttl
                    or self.persist
                    or position == len(argv)
                ):
                    raise BadSyntax
                self.time_option = option
                self._raw_time = argv[position]
                position += 1
            elif not (self._parse_set_option(option) if for_set else self._parse_persist(option)):
                may_compare = for_set and not self.condition and position < len(argv)
                if not (may_compare and option in COMPARISONS and accepts_newer_option(keyspace)):
                    raise BadSyntax
                self.condition, self.operand = option, argv[position]
                position += 1

    def _parse_set_option(self, option: bytes) -> bool:
        if option == b"GET":
            self.get = True
        elif option == b"KEEPTTL" and not self.time_option:
            self.keepttl = True
        elif option in (b"NX", b"XX") and self.condition in (b"", option):
            self.condition = option
        else:
            return False
        return True

    def _parse_persist(self, option: bytes) -> bool:
        self.persist = option == b"PERSIST" and not self.time_option
        return self.persist


def parse_deadline(
    keyspace: Keyspace, raw: bytes, unit_ms: int, relative: bool, command_name: bytes
) -> int:
    """Parse a TTL (`relative`) or a Unix time, and return the deadline in log time.

    Validates as Redis' getExpireMillisecondsOrReply does.

    Raises:
        NotAnInteger: `raw` is not an integer.
        InvalidExpireTime: the time is not positive, or overflows 64 bits.
    """
    number = parse_int64(raw)
    offset_ms = keyspace.clock_offset_ms
    unix_ms = number * unit_ms + (keyspace.now_ms + offset_ms if relative else 0)
    if number <= 0 or (unix_ms > SMALL_INT_MAX and unix_ms > INT64_MAX):
        raise InvalidExpireTime(command_name)
    return unix_ms - offset_ms


# Substrings and LCS

STRING_BYTES_MAX: Final = 512 << 20  # proto-max-bulk-len
LCS_CELLS_MAX: Final = STRING_BYTES_MAX // 4
LCS_ROWS_MAX: Final = 1 << 20  # a row takes at least half a microsecond, however short it is


@command(arity=3, flags=WRITE | DENYOOM | FAST, group="string", keys=(1, 1, 1), access="RW insert",
         size=LITTLE)  # fmt: skip
def append(keyspace: Keyspace, argv: Argv) -> int:
    key, suffix = argv[1], argv[2]
    value = lookup_string(keyspace, key)
    if value is None:
        keyspace.set(key, suffix)
        keyspace.notify(STRING, b"append", key)
        return len(suffix)
    size = len(value) + len(suffix)
    _check_size(size)
    if size > LONG_BYTES:
        grown = growing(value, size)
        grown[size - len(suffix) :] = suffix
    else:
        grown = value if isinstance(value, bytearray) else bytearray(bytes(value))
        grown += suffix
    keyspace.set(key, grown, keeps_deadline=True)
    keyspace.notify(STRING, b"append", key)
    return size


@command(arity=2, flags=READONLY | FAST | KEY_ONLY, group="string", keys=(1, 1, 1), access="RO",
         size=LITTLE)  # fmt: skip
def strlen(keyspace: Keyspace, argv: Argv) -> int:
    value = glance_at(keyspace, argv[1], "string")
    return 0 if value is None else len(value)


@command(arity=4, flags=WRITE | DENYOOM, group="string", keys=(1, 1, 1), access="RW update",
         size=pads(lambda argv: int64_or_none(argv[2]) or 0))  # fmt: skip
def setrange(keyspace: Keyspace, argv: Argv) -> int:
    """Overwrite part of a string, zero-padding it up to the offset if needed."""
    key, patch = argv[1], argv[3]
    offset = parse_int64(argv[2])
    if offset < 0:
        raise OffsetOutOfRange
    value = lookup_string(keyspace, key)
    if not patch:
        return 0 if value is None else len(value)
    _check_size(offset + len(patch))
    grown = growing(value, offset + len(patch))
    grown[offset : offset + len(patch)] = patch
    keyspace.set(key, grown, keeps_deadline=True)
    keyspace.notify(STRING, b"setrange", key)
    return len(grown)


@command(arity=4, flags=READONLY, group="string", keys=(1, 1, 1), access="RO access",
         size=SizeRule(by_index, SMALLER_RANGE, copies=1))  # fmt: skip
def getrange(keyspace: Keyspace, argv: Argv) -> bytes:
    start, end = parse_int64(argv[2]), parse_int64(argv[3])
    value = lookup_string(keyspace, argv[1])
    if value is None or (start < 0 and end < 0 and start > end):
        return b""
    size = len(value)
    start = max(start + size if start < 0 else start, 0)
    end = max(end + size if end < 0 else end, 0)
    return bytes(value[start : end + 1])


@command(arity=4, flags=READONLY, group="string", keys=(1, 1, 1), access="RO access",
         size=SizeRule(by_index, SMALLER_RANGE, copies=1))  # fmt: skip
def substr(keyspace: Keyspace, argv: Argv) -> bytes:
    return getrange(keyspace, argv)


@command(arity=-3, flags=READONLY, group="string", keys=(1, 2, 1), access="RO access",
         size=UNPREDICTABLE)  # fmt: skip
def lcs(keyspace: Keyspace, argv: Argv) -> Reply:
    """Run LCS. The table is limited to 2**27 cells, as in Redis, and the first string to 1 MiB."""
    one, other = _lcs_string(keyspace, argv[1]), _lcs_string(keyspace, argv[2])
    options = LcsOptions(argv)
    if options.length and options.indexes:
        raise CommandError(b"ERR If you want both the length and indexes, please just use IDX.")
    if (len(one) + 1) * (len(other) + 1) > LCS_CELLS_MAX or len(one) > LCS_ROWS_MAX:
        raise CommandError(
            b"ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len"
        )
    if options.length:
        return _lcs_length(one, other)
    runs = _lcs_matches(one, other)
    if not options.indexes:
        return b"".join([one[start : start + size] for start, _, size in reversed(runs)])
    return {
        b"matches": [
            options.describe(first, second, size)
            for first, second, size in runs
            if size >= options.length_min
        ],
        b"len": sum([size for _, _, size in runs]),
    }


class LcsOptions:
    """The options of LCS."""

    def __init__(self, argv: Argv) -> None:
        self.length = False
        self.indexes = False
        self.length_min = 0
        self.with_lengths = False
        position = 3
        while position < len(argv):
            option = argv[position].upper()
            position += 1
            if option == b"LEN":
                self.length = True
            elif option == b"IDX":
                self.indexes = True
            elif option == b"WITHMATCHLEN":
                self.with_lengths = True
            elif option == b"MINMATCHLEN" and position < len(argv):
                self.length_min = parse_int64(argv[position])
                position += 1
            else:
                raise BadSyntax

    def describe(self, first: int, second: int, size: int) -> Reply:
        """Format one match for the IDX reply."""
        match: list[Reply] = [[first, first + size - 1], [second, second + size - 1]]
        if self.with_lengths:
            match.append(size)
        return match


def _lcs_string(keyspace: Keyspace, key: bytes) -> bytes:
    try:
        return bytes(lookup_string(keyspace, key) or b"")
    except WrongType:
        raise CommandError(b"ERR The specified keys must contain string values") from None


def _check_size(size: int) -> None:
    if size > STRING_BYTES_MAX:
        raise StringTooLong
