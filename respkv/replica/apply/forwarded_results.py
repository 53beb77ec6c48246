"""Encodes forwarded batches that contain scripts, and the replies that the leader computes.

Only the leader runs a script, so only the leader knows its reply. The replies are stored in the
entry. The forwarding node therefore has them as soon as it applies the entry, even if the leader
has failed by then.
"""

import struct
from typing import Final

from respkv.commands.common.blocking import BlockedReply
from respkv.commands.table import SCRIPT, Argv, lookup
from respkv.errors import CommandError, InvariantViolation
from respkv.replica.apply.effects_log import encode_watched, read_watched
from respkv.replica.apply.speculative_run import Outcome
from respkv.replica.apply.transaction import DeferredReply, Transaction
from respkv.replica.batch import LOCAL, Handler, Item, select_in_transaction
from respkv.replica.principal import NODE, read_principal
from respkv.scripts.as_user import AsUser
from respkv.wire.reply import EncodedReply, Reply, encode
from respkv.wire.request import RequestParser
from respkv.wire.run import encode_command

_ITEM: Final = b"RESPKV.ITEM"
_TRANSACTION: Final = b"RESPKV.TRANSACTION"
RESULTS_BYTES_MAX: Final = 64 << 20  # of one batch
TOO_LONG: Final = (
    b"ERR the script has run, but its reply is longer than 64 MiB and cannot be forwarded: "
    b"connect to the leader for replies of this size"
)

BLOCKED: Final = 0  # kinds of results
REPLIES: Final = 1
QUEUED: Final = 2  # replies to a transaction's commands, except its connection-local ones
_RESULT: Final = struct.Struct("<BIQi")  # kind, number of replies or position, timeout, database
_REPLY: Final = struct.Struct("<?I")  # whether it is an error, bytes


def encode_items(items: list[Item]) -> bytes:
    """Encode a batch's items for the leader, omitting connection-local ones."""
    parts: list[bytes] = []
    for client, handler, argvs, db, kind, principal in items:
        if kind == LOCAL:
            continue
        resp = 2 if client is None else client.resp
        name = _TRANSACTION if isinstance(handler, Transaction) else _ITEM
        words = [b"%d" % db, b"%d" % kind, b"%d" % resp, *principal.words()]
        parts.append(encode_command([name, *words]))
        if isinstance(handler, Transaction):
            parts += map(encode_watched, handler.watches)
            argvs = [argv for _, argv, local in handler.commands if not local]
        parts += map(encode_command, argvs)
    return b"".join(parts)


def read_items(payload: bytes) -> tuple[list[Item], list[int]]:
    """Decode `encode_items`: return the items, and the RESP version of each item's client."""
    parser = RequestParser(len(payload))
    items: list[Item] = []
    versions: list[int] = []
    transaction: Transaction | None = None
    principal = NODE
    for argvs, _ in parser.feed(payload):
        for argv in argvs:
            name = argv[0]
            if name in (_ITEM, _TRANSACTION):
                db, kind, resp = map(int, argv[1:4])
                principal = read_principal(argv[4:])
                versions.append(resp)
                transaction = Transaction() if name == _TRANSACTION else None
                handler: Handler | None = transaction
                called = [[b"EXEC"]] if transaction else []
                items.append((None, handler or _unknown, called, db, kind, principal))
            elif transaction is not None and name == b"RESPKV.WATCHED":
                transaction.watches.append(read_watched(argv))
            elif transaction is not None:
                transaction.commands.append((_handler(argv, principal.name), argv, False))
            else:
                _, _, called, db, kind, _ = items[-1]
                called.append(argv)
                items[-1] = None, _handler(argv, principal.name), called, db, kind, principal
    return items, versions


def _unknown(_: object, argv: Argv) -> Reply:
    raise InvariantViolation(f"a forwarded item without commands: {argv!r}")


def _handler(argv: Argv, user: bytes) -> Handler:
    if argv[0].upper() == b"SELECT":
        return select_in_transaction
    command = lookup(argv[0])
    if command is None:
        raise InvariantViolation(f"unknown command in a forwarded batch: {argv[0]!r}")
    return AsUser(user, command.handler) if user and command.flags & SCRIPT else command.handler


def encode_results(outcomes: list[Outcome], versions: list[int]) -> bytes:
    """Encode the replies of a forwarded batch, each in its client's RESP version."""
    parts: list[bytes] = []
    bytes_left = RESULTS_BYTES_MAX
    for outcome, resp in zip(outcomes, versions, strict=False):
        handler = outcome.item[1]
        replies = outcome.replies
        if outcome.blocked is not None:
            position, blocked = outcome.blocked
            parts.append(_RESULT.pack(BLOCKED, position, blocked.timeout_ms, 0))
            continue
        if isinstance(handler, Transaction) and type(replies[0]) is DeferredReply:
            replies = handler.replies
            parts.append(_RESULT.pack(QUEUED, len(replies), 0, handler.last_db))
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

    def __bool__(self) -> bool:
        return self._at < len(self._payload)

    def pop(self, item: Item) -> tuple[list[Reply], tuple[int, BlockedReply] | None]:
        """Return the next item's replies, and the position of its last call if that blocked."""
        handler = item[1]
        kind, count, timeout_ms, db = _RESULT.unpack_from(self._payload, self._at)
        self._at += _RESULT.size
        if kind == BLOCKED:
            return [], (count, BlockedReply(timeout_ms))
        replies = [self._reply() for _ in range(count)]
        if kind == QUEUED and isinstance(handler, Transaction):
            return [handler.finish_with(replies, db)], None
        return replies, None

    def _reply(self) -> Reply:
        is_error, size = _REPLY.unpack_from(self._payload, self._at)
        start = self._at + _REPLY.size
        self._at = start + size
        encoded = self._payload[start : self._at]
        return CommandError(encoded) if is_error else EncodedReply(encoded)
