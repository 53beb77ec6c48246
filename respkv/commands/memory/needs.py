"""The commands whose memory is not bounded by their request, and how much each call needs.

A command without a rule works in parts, or on a few elements. See "Memory limit" in DESIGN.md.
"""

from collections.abc import Callable
from typing import Final

from respkv.commands.arguments import parse_int64
from respkv.commands.common.value_keys import reads_values
from respkv.commands.long_reads import index_bytes
from respkv.commands.memory import selections
from respkv.commands.memory.sizes import SMALL_BYTES, Size, Sizes
from respkv.commands.streams.reads import ReadOptions
from respkv.commands.table import WRITE, Argv, Command, keys_of
from respkv.errors import CommandError, DoesNotFit
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.strings.long_string import BLOCK_BYTES, LONG_BYTES, LongString
from respkv.keyspace.types.values import Container
from respkv.semantics import PARTS_SEMANTICS
from respkv.storage.damage import RecordDamaged
from respkv.wire.reply import LARGE_BYTES
from respkv.wire.streamed_reply import LONG_ITEMS

Select = Callable[[Sizes, list[bytes], Argv], Size]

# What a command does with its selection.
REPLIES: Final = 0
STREAMS: Final = 1  # reads it while the reply is sent, if it is large
BUILDS: Final = 2  # holds it as objects while it runs
STORES: Final = 3  # writes it to its first key in parts
COPIES: Final = 4
RENAMES: Final = 5
PADS: Final = 6
SWAPS: Final = 7

# The flags of a rule.
COUNTED: Final = 1  # one element is never refused, so that a backlog can always be drained
STEPPED: Final = 2  # a large reply is encoded in steps
MULTIPLIES: Final = 4  # it can make much of a small key
ADDS_UP: Final = 8  # in a long transaction, a call without a count is estimated too
NO_COUNT: Final = 1 << 30  # as `words_min`: the command always takes one element

ALWAYS_FITS_BYTES: Final = 2 << 20
ENCODED_COPIES: Final = 2  # of a reply that is encoded at once: its bytes, and the socket's buffer
SCRIPT_COPIES: Final = 2  # of a reply to a script: its objects, and Lua's
LOGGED_COPIES: Final = 5  # of a reply that goes through the log to a follower
ID_BYTES: Final = 64  # that a reply in parts keeps for a pending entry
AGE_INDEX_BYTES: Final = 150  # for a pending entry, while XREADGROUP CLAIM builds its index
STORED_BYTES: Final = 34  # for a member of a result that is written in parts

LOWER_COUNT: Final = b"Take fewer elements at a time with a count"
SMALLER_RANGE: Final = b"Ask for fewer elements at a time"
SCAN_INSTEAD: Final = b"Read the elements with HSCAN, SSCAN or ZSCAN"
SMALLER_KEYS: Final = b"Use fewer or smaller keys"
STRING_PARTS: Final = b"Read the value in parts with GETRANGE"
WRITE_PARTS: Final = b"Write the value in parts"
CLAIM_INSTEAD: Final = b"Use XAUTOCLAIM instead of the CLAIM option"


class Rule:
    """How to estimate a command. Calls with fewer than `words_min` words need little."""

    def __init__(
        self, select: Select, use: int, advice: bytes, words_min: int, copies: int, flags: int = 0
    ) -> None:
        self.select: Select = select
        self.use = use
        self.advice = advice
        self.words_min = words_min
        self.copies = copies  # of the selection, that the command holds while it runs
        self.flags = flags


RULES: Final[dict[bytes, Rule]] = {}


def _declare(
    names: bytes,
    select: Select,
    use: int,
    advice: bytes = SMALLER_KEYS,
    words_min: int = 0,
    copies: int = 0,
    flags: int = 0,
) -> None:
    for name in names.split():
        RULES[name] = Rule(select, use, advice, words_min, copies, flags)


def _declare_counted(
    names: bytes, select: Select, use: int, words_min: int = 0, copies: int = 0, flags: int = 0
) -> None:
    _declare(names, select, use, LOWER_COUNT, words_min, copies, flags | COUNTED)


_declare_counted(b"LPOP RPOP ZPOPMIN ZPOPMAX", selections.popped, STREAMS, 3, flags=ADDS_UP)
_declare_counted(b"LMPOP BLMPOP ZMPOP BZMPOP", selections.popped, STREAMS, 6, flags=ADDS_UP)
_declare_counted(
    b"BLPOP BRPOP BZPOPMIN BZPOPMAX LMOVE BLMOVE RPOPLPUSH BRPOPLPUSH",
    selections.popped,
    REPLIES,
    NO_COUNT,
    flags=ADDS_UP,
)
_declare_counted(b"LINDEX", selections.at_index, REPLIES, NO_COUNT, flags=ADDS_UP)
_declare_counted(b"SPOP", selections.counted, REPLIES, 3, flags=ADDS_UP)
_declare_counted(b"XREADGROUP", selections.stream_read, STREAMS)
_declare_counted(b"XAUTOCLAIM", selections.claimed, STREAMS)
_declare_counted(b"LPOS", selections.positions, REPLIES, 5)
_declare_counted(b"XREAD", selections.stream_read, REPLIES)
_declare_counted(b"XRANGE XREVRANGE", selections.stream_range, REPLIES, flags=STEPPED)
_declare_counted(b"XPENDING", selections.pending_rows, REPLIES, 6)
_declare_counted(b"XINFO|STREAM", selections.described, REPLIES, 6, 2)
_declare_counted(b"HSCAN SSCAN ZSCAN", selections.scanned, REPLIES)
_declare_counted(
    b"HRANDFIELD SRANDMEMBER ZRANDMEMBER", selections.picked, REPLIES, 3, flags=MULTIPLIES | ADDS_UP
)
_declare(b"XCLAIM", selections.named_entries, STREAMS, SMALLER_RANGE, 16)
_declare(b"LRANGE", selections.by_index, STREAMS, SMALLER_RANGE)
_declare(b"KEYS", selections.matching_keys, REPLIES, b"List the keys with SCAN", flags=MULTIPLIES)
_declare(
    b"HGET HMGET HGETDEL HGETEX", selections.named_fields, REPLIES, SMALLER_RANGE, flags=COUNTED
)
_declare(b"HGETALL HKEYS HVALS SMEMBERS", selections.first, REPLIES, SCAN_INSTEAD, flags=STEPPED)
_declare(b"SUNION ZUNION", selections.whole, REPLIES, SCAN_INSTEAD, flags=STEPPED)
_declare(b"SINTER ZINTER", selections.smallest, REPLIES, SCAN_INSTEAD, flags=STEPPED)
_declare(b"SDIFF ZDIFF", selections.first, REPLIES, SCAN_INSTEAD, flags=STEPPED)
_declare(
    b"ZRANGE ZRANGEBYSCORE ZRANGEBYLEX ZREVRANGE ZREVRANGEBYSCORE ZREVRANGEBYLEX",
    selections.sorted_range,
    REPLIES,
    SMALLER_RANGE,
    flags=STEPPED,
)
_declare(b"GET GETDEL GETEX GETSET MGET", selections.whole, REPLIES, STRING_PARTS, 0, 1)
_declare(b"SET", selections.first, REPLIES, STRING_PARTS, 4, 1)
_declare(b"GETRANGE SUBSTR", selections.by_index, REPLIES, SMALLER_RANGE, 0, 1)
_declare(b"DUMP", selections.first, REPLIES, b"Read the value in parts", 0, 1, STEPPED)
_declare(b"SORT SORT_RO", selections.sorted_elements, BUILDS, copies=2, flags=MULTIPLIES)
_declare(b"RESTORE RESTORE-ASKING", selections.restored, BUILDS, WRITE_PARTS, 0, 1, MULTIPLIES)
_declare(b"SUNIONSTORE ZUNIONSTORE", selections.whole, STORES)
_declare(b"SINTERSTORE ZINTERSTORE", selections.smallest, STORES)
_declare(b"SDIFFSTORE ZDIFFSTORE", selections.first, STORES)
_declare(b"ZRANGESTORE", selections.sorted_range, STORES, SMALLER_RANGE)
_declare(b"BITOP", selections.largest, STORES)
_declare(b"COPY", selections.first, COPIES, b"Delete other keys")
_declare(b"RENAME RENAMENX MOVE", selections.first, RENAMES)
_declare(b"SWAPDB", selections.first, SWAPS)
_declare(b"SETRANGE SETBIT", selections.first, PADS)
_DOCUMENT: Final = Rule(selections.parsed, BUILDS, b"Divide the document among keys", 0, 1)
_ROOTS: Final = (b"$", b".")
_WITHOUT_PARSING: Final = (b"JSON.DEL", b"JSON.FORGET", b"JSON.SET", b"JSON.GET")


def rule_for(command: Command, argv: Argv, is_one_of_many: bool = False) -> Rule | None:
    """Return the rule of a call, or None if the call needs little whatever its keys hold."""
    rule = RULES.get(command.name)
    if rule is None:
        if command.group != "json":
            return None
        if command.name in _WITHOUT_PARSING and (len(argv) < 3 or argv[2] in _ROOTS):
            return RULES[b"DUMP"] if command.name == b"JSON.GET" else None
        return _DOCUMENT
    if is_one_of_many and rule.flags & ADDS_UP:
        return rule
    if len(argv) < rule.words_min or (command.name == b"SET" and not reads_values(command, argv)):
        return None
    return rule


class Need:
    """The memory for some calls that run back to back.

    `reply_copies` is 0 if the replies go directly to a client.
    """

    def __init__(self, sizes: Sizes, reply_copies: int) -> None:
        self.sizes = sizes
        self.kept_bytes = 0  # replies and results, which add up
        self.working_bytes = 0  # the most that one call frees when it ends
        self.largest_bytes = 0  # of one call, whose `name` and `advice` follow
        self.name = b""
        self.advice = b""
        self._reply_copies = reply_copies
        self._has_exempt_call = False  # see `COUNTED`
        self._has_view = False

    @property
    def has_reply_in_parts(self) -> bool:
        """Whether the estimate fails if another client's script takes the replies through the log."""
        return self._has_view or (not self._reply_copies and self.kept_bytes > 2 * LARGE_BYTES)

    def total_bytes(self) -> int:
        """Return the peak."""
        return self.kept_bytes + self.working_bytes

    def refusal(self, room_bytes: int) -> DoesNotFit:
        """Return the error for calls that exceed the room."""
        if self.largest_bytes > room_bytes:
            return DoesNotFit(self.name, self.largest_bytes, room_bytes, self.advice)
        advice = b"Send fewer commands in one transaction"
        return DoesNotFit(b"EXEC", self.total_bytes(), room_bytes, advice)

    def add(self, rule: Rule, command: Command, argv: Argv) -> None:
        """Add the next call."""
        try:
            self._add(rule, command.name, keys_of(command, argv), argv)
        except (CommandError, RecordDamaged, IndexError, ValueError):
            return  # the command itself will report the error

    def _add(self, rule: Rule, name: bytes, keys: list[bytes], argv: Argv) -> None:
        sizes, use = self.sizes, rule.use
        if use == SWAPS:
            sizes.may_be_swapped = sizes.has_swap = True
            return
        if use == PADS:
            self._add_padding(
                name, keys[0], parse_int64(argv[2]) >> (3 if name == b"SETBIT" else 0)
            )
            return
        if not rule.flags & MULTIPLIES and sizes.are_small(keys):
            return
        size = rule.select(sizes, keys[1:] if use == STORES else keys, argv)
        kept, working = 0, rule.copies * size.total_bytes
        if use in (REPLIES, STREAMS):
            if size.count <= 1 and rule.flags & COUNTED and not self._has_exempt_call:
                self._has_exempt_call = True
                return
            kept = self._reply_bytes(rule, name, size, argv)
            if isinstance(size.value, bytes) and name != b"DUMP":  # it is in memory already
                working = 0
            if self._reply_copies:  # they are made once the command has freed its own
                working = max(working + size.total_bytes - kept, 0)
        elif use == STORES:
            kept = self._bitop_bytes(size, argv) if name == b"BITOP" else STORED_BYTES * size.count
            sizes.expect(keys[0], Size(size.count, size.total_bytes))
        elif use == BUILDS:
            if rule is not _DOCUMENT:
                kept = size.total_bytes // 4
            if name.startswith(b"RESTORE") or (name == b"SORT" and len(keys) > 1):
                sizes.expect(keys[-1], size)
        else:
            kept = _copy_bytes(size) if use == COPIES else 0
            sizes.expect(keys[-1], size)
        self._count(name, kept, working, rule.advice)
        if name == b"XREADGROUP" and selections.option(argv, b"CLAIM", -1) >= 0:
            self._add_age_indexes(keys, ReadOptions(argv, True).group)

    def _count(self, name: bytes, kept_bytes: int, working_bytes: int, advice: bytes) -> None:
        self.kept_bytes += kept_bytes
        self.working_bytes = max(self.working_bytes, working_bytes)
        if kept_bytes + working_bytes > self.largest_bytes:
            self.largest_bytes, self.name, self.advice = kept_bytes + working_bytes, name, advice

    def _reply_bytes(self, rule: Rule, name: bytes, size: Size, argv: Argv) -> int:
        if self._reply_copies:
            return self._reply_copies * size.total_bytes
        is_long = size.count >= LONG_ITEMS
        may_stream = rule.use == STREAMS and self.sizes.keyspace.node.semantics >= PARTS_SEMANTICS
        # Handlers choose their parts by the mean size.
        if (
            may_stream
            and not size.is_uneven
            and size.total_bytes > (LARGE_BYTES if is_long else 2 * LARGE_BYTES)
        ):
            self._has_view = True
            has_ids = name.startswith(b"X") and argv[-1] != b">"
            return LARGE_BYTES + (ID_BYTES * size.count if has_ids else 0)
        encoded = 0 if is_long else size.total_bytes
        if rule.flags & STEPPED and not size.is_uneven:
            encoded = min(encoded, LARGE_BYTES)
        return size.total_bytes + ENCODED_COPIES * encoded

    def _add_padding(self, name: bytes, key: bytes, length: int) -> None:
        """A long string is sparse, so a write adds at most one block."""
        if length >= SMALL_BYTES and length > self.sizes.of(key).total_bytes:
            self.sizes.expect(key, Size(length, length))
            self._count(name, BLOCK_BYTES if length > LONG_BYTES else 0, 0, SMALLER_KEYS)

    def _bitop_bytes(self, size: Size, argv: Argv) -> int:
        if argv[1].upper() == b"NOT":
            return size.total_bytes
        stored = [_stored_bytes(self.sizes.of(key)) for key in argv[3:]]
        return min(sum(stored), size.total_bytes)

    def _add_age_indexes(self, keys: list[bytes], group_name: bytes) -> None:
        for key in keys:
            group = selections.group_in(self.sizes.of(key), group_name)
            if group is not None and not group.has_index():
                self._count(b"XREADGROUP", AGE_INDEX_BYTES * len(group.pending), 0, CLAIM_INSTEAD)


def _stored_bytes(size: Size) -> int:
    value = size.value
    if isinstance(value, LongString):
        return len(value.base) + BLOCK_BYTES * len(value.blocks)
    return size.total_bytes


def _copy_bytes(size: Size) -> int:
    value = size.value
    if isinstance(value, Container) and value.is_paged():
        return index_bytes(value)
    return _stored_bytes(size)


def check_fits(keyspace: Keyspace, command: Command, argv: Argv) -> int:
    """Raise DoesNotFit for a call that a script is about to make, unless the script must finish.

    In that case, return the memory for the call, without Lua's copy of its reply.
    """
    rule = rule_for(command, argv)
    if rule is None:
        return 0
    must_finish = keyspace.context.must_finish
    # After a write it takes an undo to refuse the script's result, which may be this reply.
    is_logged = keyspace.context.logs_replies and command.flags & WRITE != 0
    copies = 1 if must_finish else LOGGED_COPIES if is_logged else SCRIPT_COPIES
    need = Need(Sizes(keyspace, keyspace.db_index, {}), copies)
    need.add(rule, command, argv)
    need_bytes, room_for = need.total_bytes(), keyspace.node.memory_room
    if must_finish:
        return need_bytes
    if room_for is not None and need_bytes > ALWAYS_FITS_BYTES:
        room_bytes = room_for(need_bytes)
        if need_bytes > room_bytes:
            raise DoesNotFit(need.name, need_bytes, room_bytes, need.advice)
    return 0
