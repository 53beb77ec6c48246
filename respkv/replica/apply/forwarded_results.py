"""Encodes forwarded batches that contain scripts, and the replies that the leader computes.

Only the leader runs a script, so only the leader knows its reply. The replies are stored in the
entry. The forwarding node therefore has them as soon as it applies the entry, even if the leader
has failed by then.

If a client of the batch uses CLIENT TRACKING, the results also list the keys that each item changed
and the commands that read in between. Replaying the entry shows neither who wrote a key, which
NOLOOP needs, nor whether a read came before or after a write.
"""

import struct
from typing import Final

from respkv.commands.common.blocking import BlockedReply
from respkv.commands.table import AS_USER, PUBSUB, READONLY, SCRIPT, Argv, lookup
from respkv.errors import CommandError, InvariantViolation
from respkv.keyspace.local import Change
from respkv.keyspace.positions.requests import unwrapped
from respkv.replica.apply.client_handlers import Publication, Track, TrackedRead, tracking_of
from respkv.replica.apply.effects_log import encode_watched, read_watched
from respkv.replica.apply.speculation import Outcome
from respkv.replica.apply.transaction import TICKET_COMMAND, DeferredReply, Transaction
from respkv.replica.batch import LOCAL, Batch, Handler, select_in_transaction, time_in_pipeline
from respkv.replica.client import Item
from respkv.replica.principal import NODE, read_principal
from respkv.scripts.as_user import AsUser
from respkv.semantics import SCRIPT_READS_SEMANTICS
from respkv.wire.reply import EncodedReply, Reply, encode
from respkv.wire.request import RequestParser
from respkv.wire.run import encode_command

_ITEM: Final = b"RESPKV.ITEM"
_TRANSACTION: Final = b"RESPKV.TRANSACTION"
# The optional last words of an item's header, in this order. Older leaders ignore the second.
_TRACKING: Final = b"TRACKING"
_SAME_CLIENT: Final = b"SAME"  # as that of the previous item
RESULTS_BYTES_MAX: Final = 256 << 20  # of one entry, which takes no other client after 1 MiB
TOO_LONG: Final = (
    b"ERR the script has run, but its reply is longer than 256 MiB and cannot be forwarded: "
    b"connect to the leader for replies of this size"
)

BLOCKED: Final = 0  # kinds of results
REPLIES: Final = 1
QUEUED: Final = 2  # replies to a transaction's commands, except its connection-local ones
CHANGES: Final = 3  # precedes the item's other result
# Kind, number of replies or position, timeout or `Transaction.is_repeat`, database
_RESULT: Final = struct.Struct("<BIQi")
_REPLY: Final = struct.Struct("<?I")  # whether it is an error, bytes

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


def encode_items(
    items: list[Item], may_track: bool, numbers: dict[bytes, bytes] | None = None
) -> bytes:
    """Encode a batch's items for the leader, omitting connection-local ones.

    `may_track`: the leader can report changes. With `numbers`, the source of each script is
    replaced by its number, counted from 0, and is added there.
    """
    parts: list[bytes] = []
    previous: object = None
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
            if handler.ticket is not None:
                watches.append(encode_command(handler.ticket))
            argvs = [argv for _, argv, local in handler.commands if not local]
        words = [name, b"%d" % db, b"%d" % kind, b"%d" % resp, *principal.words()]
        if may_track and client is not None and client.is_tracking:
            words.append(_TRACKING)
        if client is not None and client is previous:
            words.append(_SAME_CLIENT)
        previous = client
        parts.append(encode_command(words))
        parts += watches
        for argv in argvs:
            parts.append(encode_command(argv if numbers is None else _numbered(argv, numbers)))
    return b"".join(parts)


def _numbered(argv: Argv, numbers: dict[bytes, bytes]) -> Argv:
    at = _source_at(argv)
    if not at:
        return argv
    numbered = argv.copy()  # the batch may be sent again, or run here
    numbered[at] = numbers.setdefault(argv[at], b"%d" % len(numbers))
    return numbered


def _source_at(argv: Argv) -> int:
    """Return the position of a script's source among a command's words, or 0."""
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
    for argvs, _ in parser.feed_logged(payload):
        for argv in argvs:
            if sources is not None and (at := _source_at(argv)):
                argv[at] = sources[int(argv[at])]
            name = argv[0]
            if name in (_ITEM, _TRANSACTION):
                db, kind, resp = map(int, argv[1:4])
                principal = read_principal(argv[4:])
                is_tracking = len(argv) > 6 and argv[6] == _TRACKING
                batch.reports_changes |= is_tracking
                batch.versions.append(resp)
                batch.continues.append(_SAME_CLIENT in argv[6:])
                transaction = Transaction() if name == _TRANSACTION else None
                handler: Handler | None = transaction
                called = [[b"EXEC"]] if transaction else []
                items.append(Item(None, handler or _unknown, called, db, kind, principal))
            elif transaction is not None and name == b"RESPKV.WATCHED":
                transaction.watches.append(read_watched(argv))
            elif transaction is not None and name == TICKET_COMMAND:
                transaction.ticket = argv
            elif transaction is not None:
                handler = _handler(argv, principal.name, is_tracking)
                transaction.commands.append((handler, argv, False))
            else:
                called, db, kind = items[-1].argvs, items[-1].db, items[-1].kind
                called.append(argv)
                handler = _handler(argv, principal.name, is_tracking)
                items[-1] = Item(None, handler, called, db, kind, principal)


def _unknown(_: object, argv: Argv) -> Reply:
    raise InvariantViolation(f"a forwarded item without commands: {argv!r}")


def _handler(argv: Argv, user: bytes, is_tracking: bool) -> Handler:
    if argv[0].upper() == b"SELECT":
        return select_in_transaction
    command = lookup(argv[0])
    if command is None:
        raise InvariantViolation(f"unknown command in a forwarded batch: {argv[0]!r}")
    if command.name == b"TIME":
        return time_in_pipeline
    if command.flags & PUBSUB:
        return Publication(command.name == b"SPUBLISH", lambda *_: 0)  # the follower counts
    if command.subcommands and len(argv) > 1:
        flags = command.subcommands.get(argv[1].upper(), command).flags
    else:
        flags = (lookup(unwrapped(argv)[0]) or command).flags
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


def _encode_changes(outcome: Outcome, semantics: int) -> bytes:
    numbers = {id(argv): number for number, (_, argv) in enumerate(_calls_of(outcome.item))}
    parts: list[bytes] = []
    listed: set[bytes] = set()  # the keys since the last read
    for change in outcome.changed or ():
        if change is None:
            parts.append(_CHANGE.pack(ALL_KEYS, 0))
        elif isinstance(change, _Read):
            if change.key is None:
                parts.append(_CHANGE.pack(READ_BY, numbers[id(change.argv)]))
            elif semantics >= SCRIPT_READS_SEMANTICS:
                parts.append(_CHANGE.pack(READ_KEY, len(change.key)) + change.key)
            listed.clear()
        elif isinstance(change, bytes) and change not in listed:
            parts.append(_CHANGE.pack(ONE_KEY, len(change)) + change)
            listed.add(change)
    header: bytes = _RESULT.pack(CHANGES, len(parts), 0, 0)
    return header + b"".join(parts)


def encode_results(outcomes: list[Outcome], batch: Batch, semantics: int) -> bytes:
    """Encode the replies of a forwarded batch, each in its client's RESP version."""
    parts: list[bytes] = []
    bytes_left = RESULTS_BYTES_MAX
    for outcome, resp in zip(outcomes, batch.versions, strict=False):
        if batch.reports_changes:
            parts.append(_encode_changes(outcome, semantics))
        handler = outcome.item.handler
        replies = outcome.replies
        if outcome.blocked is not None:
            position, blocked = outcome.blocked
            parts.append(_RESULT.pack(BLOCKED, position, blocked.timeout_ms, 0))
            continue
        if isinstance(handler, Transaction) and type(replies[0]) is DeferredReply:
            replies = handler.replies
            parts.append(_RESULT.pack(QUEUED, len(replies), handler.is_repeat, handler.last_db))
        else:
            parts.append(_RESULT.pack(REPLIES, len(replies), 0, 0))
        for reply in replies:
            if bytes_left <= 0:
                reply = CommandError(TOO_LONG)
            is_error = isinstance(reply, CommandError)
            encoded = reply.text if is_error else encode(reply, resp)
            bytes_left -= len(encoded)
            if bytes_left < 0 and not is_error:
                is_error, encoded = True, TOO_LONG
            parts += (_REPLY.pack(is_error, len(encoded)), encoded)
    return b"".join(parts)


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
        count = _RESULT.unpack_from(self._payload, self._at)[1]
        self._at += _RESULT.size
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
        kind, count, timeout_ms, db = _RESULT.unpack_from(self._payload, self._at)
        self._at += _RESULT.size
        if kind == BLOCKED:
            return [], (count, BlockedReply(timeout_ms))
        replies = [self._reply() for _ in range(count)]
        if kind == QUEUED and isinstance(handler, Transaction):
            handler.is_repeat = timeout_ms != 0
            return [handler.finish_with(replies, db)], None
        if isinstance(handler, Publication) and not isinstance(replies[0], CommandError):
            return [handler.reply(item.argvs[0])], None
        return replies, None

    def _reply(self) -> Reply:
        is_error, size = _REPLY.unpack_from(self._payload, self._at)
        start = self._at + _REPLY.size
        self._at = start + size
        encoded = self._payload[start : self._at]
        return CommandError(encoded) if is_error else EncodedReply(encoded)
