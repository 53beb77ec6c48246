"""Encodes forwarded batches that contain scripts, and the replies that the leader computes.

Only the leader runs a script, so only the leader knows its reply. The replies are stored in the
entry. The forwarding node therefore has them as soon as it applies the entry, even if the leader
has failed by then.

If a client of the batch uses CLIENT TRACKING, the results also list the keys that each item changed
and the commands that read in between. Replaying the entry shows neither who wrote a key, which
NOLOOP needs, nor whether a read came before or after a write.

The last entry of a batch ends with the microseconds of each call, for the follower's statistics.
Stored entries of older releases lack them. A sample of the scripts that cluster mode would refuse
may follow, so that the follower can name their clients. Older releases do not read that far.
"""

import struct
from typing import Final

from librt.strings import (
    BytesWriter,
    read_i32_le,
    read_u32_le,
    read_u64_le,
    write_i32_le,
    write_u32_le,
    write_u64_le,
)

from respkv.base.buffers import COPIED_BYTES_MAX
from respkv.base.errors import CommandError, InvariantViolation, RelayedError
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.common.blocking import BlockedReply
from respkv.data.commands.table import AS_USER, PUBSUB, READONLY, SCRIPT, Argv, lookup
from respkv.data.keyspace.command_stats import CommandStats
from respkv.data.keyspace.cross_slot import NAME_BYTES_MAX, ScriptFinding
from respkv.data.keyspace.local import Change, NodeEnvironment
from respkv.data.keyspace.positions.requests import unwrapped
from respkv.data.scripts.as_user import AsUser
from respkv.data.wire.reply import EncodedReply, Reply, encode, is_error
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import encode_command
from respkv.replication.replica.batch import (
    LOCAL,
    Batch,
    Handler,
    select_in_transaction,
    time_in_pipeline,
)
from respkv.replication.replica.client import Item
from respkv.replication.replica.execution.client_handlers import (
    Publication,
    Track,
    TrackedRead,
    tracking_of,
)
from respkv.replication.replica.execution.effects_log import (
    CONDITIONS_COMMAND,
    encode_watched,
    logged_conditions,
    read_conditions,
    read_watched,
)
from respkv.replication.replica.execution.speculation import Outcome
from respkv.replication.replica.execution.transaction import (
    TICKET_COMMAND,
    DeferredReply,
    Transaction,
)
from respkv.replication.replica.principal import NODE, read_principal

_ITEM: Final = b"RESPKV.ITEM"
_TRANSACTION: Final = b"RESPKV.TRANSACTION"
# The optional last words of an item's header, in this order.
_TRACKING: Final = b"TRACKING"
_SAME_CLIENT: Final = b"SAME"  # as that of the previous item
RESULTS_BYTES_MAX: Final = 256 << 20  # of one entry, which takes no other client after 1 MiB
TOO_LONG: Final = (
    b"ERR the script has run, but its reply is longer than 256 MiB and cannot be forwarded: "
    b"connect to the leader for replies of this size"
)

RELAYED: Final = 2  # in place of a reply's flag 1; every release reads both as an error

BLOCKED: Final = 0  # kinds of results
REPLIES: Final = 1
QUEUED: Final = 2  # replies to a transaction's commands, except its connection-local ones
CHANGES: Final = 3  # precedes the item's other result
# Kind u8, number of replies or position u32, timeout or `Transaction.is_repeat` u64, database i32
_RESULT_BYTES: Final = 17
_REPLY_BYTES: Final = 5  # whether it is an error u8, its size u32

ONE_KEY: Final = 0  # kinds of changes
ALL_KEYS: Final = 1
READ_BY: Final = 2
READ_KEY: Final = 3  # by the script that the last `READ_BY` names
_CHANGE: Final = struct.Struct("<BI")  # kind, length of the key or number of the reading command


class _Read:
    """On the leader: marks a forwarded command's read among the changes."""

    def __init__(self, argv: Argv, key: bytes | None) -> None:
        self.argv = argv
        self.key = key  # None: the declared keys

    def __call__(self) -> None:
        """Do nothing: the follower tracks the keys."""


def encode_items(items: list[Item], numbers: dict[bytes, bytes]) -> bytes:
    """Encode a batch's items for the leader, omitting connection-local ones.

    The source of each script is replaced by its number, counted from 0, and is added to `numbers`.
    """
    parts: list[bytes] = []
    previous: Item | None = None
    header, encoded_as = b"", -1  # most items have the same header as the one before
    for item in items:
        client, handler, argvs = item.client, item.handler, item.argvs
        db, kind, principal = item.db, item.kind, item.principal
        if kind == LOCAL:
            continue
        resp = 2 if client is None else client.resp
        name = _ITEM
        watches: list[bytes] = []
        if isinstance(handler, Transaction):
            name, resp = _TRANSACTION, _version_after(handler, resp)
            watches += map(encode_watched, handler.watches)
            if handler.conditions is not None:
                watches.append(encode_command(logged_conditions(handler.conditions)))
            if handler.ticket is not None:
                watches.append(encode_command(handler.ticket))
            argvs = [argv for _, argv, local in handler.commands if not local]
        is_tracking = client is not None and client.is_tracking
        is_same = previous is not None and client is not None and client is previous.client
        fields = db << 9 | kind << 5 | resp << 3 | (name is _ITEM) << 2 | is_tracking << 1 | is_same
        if previous is None or fields != encoded_as or not principal.equals(previous.principal):
            words = [name, b"%d" % db, b"%d" % kind, b"%d" % resp, *principal.words()]
            words += [_TRACKING] * is_tracking + [_SAME_CLIENT] * is_same
            header, encoded_as = encode_command(words), fields
        previous = item
        parts.append(header)
        parts += watches
        for argv in argvs:
            parts.append(encode_command(_numbered(argv, numbers)))
    return b"".join(parts)


def _numbered(argv: Argv, numbers: dict[bytes, bytes]) -> Argv:
    at = _source_at(argv)
    if not at:
        return argv
    numbered = argv.copy()  # the batch may be sent again, or run here
    numbered[at] = numbers.get(argv[at]) or numbers.setdefault(argv[at], b"%d" % len(numbers))
    return numbered


def _source_at(argv: Argv) -> int:
    """Return the position of a script's source among a command's words, or 0."""
    if argv[0] == b"EVAL" and len(argv) >= 3:
        return 1
    call = unwrapped(argv)
    if len(call) < 3 or len(call[0]) not in (4, 7) or call[0].upper() not in (b"EVAL", b"EVAL_RO"):
        return 0
    return len(argv) - len(call) + 1


def _version_after(transaction: Transaction, resp: int) -> int:
    """Return the RESP version of the reply to EXEC: a queued HELLO changes it."""
    for _, argv, local in transaction.commands:
        if local and argv[0].upper() == b"HELLO" and argv[1:2] in ([b"2"], [b"3"]):
            resp = int(argv[1])
    return resp


def read_items(payload: bytes, batch: Batch, sources: list[bytes] | None) -> None:
    """Decode `encode_items` into a batch; `sources` are the keys of its `numbers`."""
    parser = RequestParser(len(payload))
    items, batch.versions, batch.continues = batch.items, [], []
    transaction: Transaction | None = None
    principal = NODE
    is_tracking = False
    user = version = b""  # as last decoded
    for argvs, _ in parser.feed_logged(payload):
        for argv in argvs:
            if sources is not None and (at := _source_at(argv)):
                argv[at] = sources[parse_int64(argv[at])]
            name = argv[0]
            if name in (_ITEM, _TRANSACTION):
                db, kind = parse_int64(argv[1]), parse_int64(argv[2])
                if argv[4] != user or argv[5] != version:
                    user, version, principal = argv[4], argv[5], read_principal(argv[4:])
                is_tracking = len(argv) > 6 and argv[6] == _TRACKING
                batch.reports_changes |= is_tracking
                batch.versions.append(parse_int64(argv[3]))
                batch.continues.append(len(argv) > 6 and _SAME_CLIENT in argv[6:])
                transaction = Transaction() if name == _TRANSACTION else None
                handler: Handler | None = transaction
                called = [[b"EXEC"]] if transaction else []
                items.append(Item(None, handler or _unknown, called, db, kind, principal))
            elif transaction is not None and name == b"RESPKV.WATCHED":
                transaction.watches.append(read_watched(argv))
            elif transaction is not None and name == CONDITIONS_COMMAND:
                transaction.conditions = read_conditions(argv)
            elif transaction is not None and name == TICKET_COMMAND:
                transaction.ticket = argv
            elif transaction is not None:
                handler = _handler(argv, principal.name, is_tracking)
                transaction.commands.append((handler, argv, False))
            else:
                items[-1].argvs.append(argv)
                items[-1].handler = _handler(argv, principal.name, is_tracking)


def _unknown(_: object, argv: Argv) -> Reply:
    raise InvariantViolation(f"a forwarded item without commands: {argv!r}")


def _no_receivers(*_: object) -> int:
    return 0  # the follower counts them


def _handler(argv: Argv, user: bytes, is_tracking: bool) -> Handler:
    command = lookup(argv[0])
    if command is None:
        raise InvariantViolation(f"unknown command in a forwarded batch: {argv[0]!r}")
    if command.name == b"SELECT":
        return select_in_transaction
    if command.name == b"TIME":
        return time_in_pipeline
    if command.flags & PUBSUB:
        return Publication(command.name == b"SPUBLISH", _no_receivers)
    if command.subcommands and len(argv) > 1:
        flags = command.subcommands.get(argv[1].upper(), command).flags
    else:
        call = unwrapped(argv)
        flags = (command if call is argv else lookup(call[0]) or command).flags
    handler: Handler = command.handler
    if is_tracking and flags & (READONLY | SCRIPT):
        handler = TrackedRead(handler, flags & SCRIPT != 0, _Read)
    return AsUser(user, handler) if user and flags & AS_USER else handler


def _calls_of(item: Item) -> list[tuple[Handler, Argv]]:
    """Return the commands of an item that the leader runs."""
    handler = item.handler
    if isinstance(handler, Transaction):
        return [(each, argv) for each, argv, local in handler.commands if not local]
    return [(handler, argv) for argv in item.argvs]


def tracked_reads(items: list[Item]) -> list[Track]:
    """Return the calls that track the keys of every tracked command among the items."""
    found = [
        tracking_of(handler, argv)
        for item in items
        if item.client is not None and item.client.is_tracking
        for handler, argv in _calls_of(item)
    ]
    return [track for track in found if track is not None]


def _write_result(out: BytesWriter, kind: int, count: int, timeout_ms: int, db: int) -> None:
    out.append(kind)
    write_u32_le(out, count)
    write_u64_le(out, timeout_ms)
    write_i32_le(out, db)


def _write_changes(out: BytesWriter, outcome: Outcome) -> None:
    numbers = {id(argv): number for number, (_, argv) in enumerate(_calls_of(outcome.item))}
    parts: list[bytes] = []
    listed: set[bytes] = set()  # the keys since the last read
    for change in outcome.changed or ():
        if change is None:
            parts.append(_CHANGE.pack(ALL_KEYS, 0))
        elif isinstance(change, _Read):
            if change.key is None:
                parts.append(_CHANGE.pack(READ_BY, numbers[id(change.argv)]))
            else:
                parts.append(_CHANGE.pack(READ_KEY, len(change.key)) + change.key)
            listed.clear()
        elif isinstance(change, bytes) and change not in listed:
            parts.append(_CHANGE.pack(ONE_KEY, len(change)) + change)
            listed.add(change)
    _write_result(out, CHANGES, len(parts), 0, 0)
    out.write(b"".join(parts))


def encode_results(outcomes: list[Outcome], batch: Batch, stats: CommandStats) -> bytes:
    """Encode the replies of a forwarded batch, each in its client's RESP version."""
    out = BytesWriter()
    parts: list[bytes] = []  # what precedes `out`; a large reply is copied only once
    bytes_left = RESULTS_BYTES_MAX
    for outcome, resp in zip(outcomes, batch.versions, strict=False):
        if batch.reports_changes:
            _write_changes(out, outcome)
        handler = outcome.item.handler
        replies = outcome.replies
        if outcome.blocked is not None:
            position, blocked = outcome.blocked
            _write_result(out, BLOCKED, position, blocked.timeout_ms, 0)
            continue
        if isinstance(handler, Transaction) and type(replies[0]) is DeferredReply:
            replies = handler.replies
            _write_result(out, QUEUED, len(replies), int(handler.is_repeat), handler.last_db)
        else:
            _write_result(out, REPLIES, len(replies), 0, 0)
        for reply in replies:
            if bytes_left <= 0:
                reply = CommandError(TOO_LONG)
            has_failed = is_error(reply)
            encoded = reply.text if has_failed else encode(reply, resp)
            bytes_left -= len(encoded)
            if bytes_left < 0 and not has_failed:
                has_failed, encoded = True, TOO_LONG
            out.append(
                RELAYED if has_failed and isinstance(reply, RelayedError) else int(has_failed)
            )
            write_u32_le(out, len(encoded))
            if len(encoded) <= COPIED_BYTES_MAX:
                out.write(encoded)
            else:
                parts += (out.getvalue(), encoded)
                out.truncate(0)
    if len(outcomes) == len(batch.items):
        for outcome in outcomes:
            _write_times(out, outcome, stats)
        for position, outcome in enumerate(outcomes):
            if outcome.cross_slot is not None:
                _write_cross_slot(out, position, outcome.cross_slot)
    return b"".join([*parts, out.getvalue()])


def _write_times(out: BytesWriter, outcome: Outcome, stats: CommandStats) -> None:
    """Write the mean time of an item's calls, how many were timed one by one, and their times."""
    item, began, ends = outcome.item, outcome.began, outcome.ends
    seconds = (outcome.ended - began) / float(len(item.argvs))
    write_u32_le(out, int(min(seconds * 1e6, 4e9)))
    if ends is None:
        write_u32_le(out, 0)
        stats.note_run_for_peer(item.argvs[0], seconds)
        return
    calls = _calls_of(item)
    write_u32_le(out, len(ends))
    for position, end in enumerate(ends):
        write_u32_le(out, int(min((end - began) * 1e6, 4e9)))
        stats.note_run_for_peer(calls[position][1], end - began)
        began = end


def _write_cross_slot(out: BytesWriter, position: int, findings: list[ScriptFinding]) -> None:
    for name, script, keys in findings:
        shown = [key[:NAME_BYTES_MAX] for key in keys]
        out.write(encode_command([b"%d" % position, name.encode(), script, *shown]))


class Results:
    """Decodes the output of `encode_results`, one item at a time."""

    def __init__(self, encoded: bytes) -> None:
        self._payload = encoded
        self._at = 0
        self.has_changes = len(encoded) > 0 and encoded[0] == CHANGES

    def __bool__(self) -> bool:
        return self._at < len(self._payload)

    def pop_changes(self, item: Item) -> list[Change]:
        """Return the next item's changes and tracked reads; call it before `pop` if `has_changes`."""
        count = int(read_u32_le(self._payload, self._at + 1))
        self._at += _RESULT_BYTES
        calls = _calls_of(item)
        changes: list[Change] = []
        reader = 0
        for _ in range(count):
            kind, number = _CHANGE.unpack_from(self._payload, self._at)
            self._at += _CHANGE.size
            if kind == ONE_KEY:
                changes.append(self._payload[self._at : self._at + number])
                self._at += number
            elif kind == ALL_KEYS:
                changes.append(None)
            else:
                key: bytes | None = None
                if kind == READ_BY:
                    reader = number
                else:
                    key = self._payload[self._at : self._at + number]
                    self._at += number
                track = tracking_of(calls[reader][0], calls[reader][1], key)
                if track is not None:
                    changes.append(track)
        return changes

    def pop(self, item: Item) -> tuple[list[Reply], tuple[int, BlockedReply] | None]:
        """Return the next item's replies, and the position of its last call if that blocked."""
        handler = item.handler
        payload, at = self._payload, self._at
        kind, count = payload[at], int(read_u32_le(payload, at + 1))
        timeout_ms, db = int(read_u64_le(payload, at + 5)), int(read_i32_le(payload, at + 13))
        self._at += _RESULT_BYTES
        if kind == BLOCKED:
            return [], (count, BlockedReply(timeout_ms))
        replies = [self._reply() for _ in range(count)]
        if kind == QUEUED and isinstance(handler, Transaction):
            handler.is_repeat = timeout_ms != 0
            return [handler.finish_with(replies, db)], None
        if isinstance(handler, Publication) and not isinstance(replies[0], CommandError):
            return [handler.reply(item.argvs[0])], None
        return replies, None

    def pop_times(self, item: Item, replies: list[Reply], stats: CommandStats) -> None:
        """Record the next item's times, which follow the results of all items."""
        seconds, count = self._number() / 1e6, self._number()
        is_transaction = isinstance(item.handler, Transaction)
        if count:
            for at, (handler, argv) in enumerate(_calls_of(item)[:count]):
                reply = None if is_transaction or at >= len(replies) else replies[at]
                stats.record_forwarded(handler, argv, self._number() / 1e6, item.client, reply)
        if is_transaction or not count:
            for at, argv in enumerate(item.argvs):
                reply = replies[at] if at < len(replies) else None
                stats.record_forwarded(item.handler, argv, seconds, item.client, reply, not replies)

    def pop_cross_slot(self, items: list[Item], node: NodeEnvironment) -> None:
        """Name the clients of the scripts that follow the times. The leader has counted them."""
        rest, self._at = self._payload[self._at :], len(self._payload)
        for argvs, _ in RequestParser(len(rest)).feed_logged(rest):
            for words in argvs:
                item = items[parse_int64(words[0])]
                if item.client is not None:
                    kind = words[1].decode(), words[2], item.principal.name
                    node.count_cross_slot(kind, item.client.describe(), words[3:], 0)

    def _number(self) -> int:
        self._at += 4
        return int(read_u32_le(self._payload, self._at - 4))

    def _reply(self) -> Reply:
        has_failed, size = self._payload[self._at], int(read_u32_le(self._payload, self._at + 1))
        start = self._at + _REPLY_BYTES
        self._at = start + size
        encoded = self._payload[start : self._at]
        if has_failed == RELAYED:
            return RelayedError(encoded)
        return CommandError(encoded) if has_failed else EncodedReply(encoded)
