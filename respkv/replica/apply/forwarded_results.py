"""Forwarded batches that contain scripts: what the leader runs, and what its scripts have returned.

Only the leader runs a script, so only the leader knows the replies. They travel inside the entry.
So the node of the clients has them as soon as the entry is applied there, also if the leader is
lost by then.
"""

import struct
from typing import Final

from respkv.commands.common.blocking import Parked
from respkv.commands.table import SCRIPT, Argv, lookup
from respkv.errors import CommandError, InvariantViolation
from respkv.replica.apply.effects_log import encode_watched, read_watched
from respkv.replica.apply.speculative_run import Outcome
from respkv.replica.apply.transaction import LaterReply, Transaction
from respkv.replica.batch import LOCAL, Handler, Item, select_in_transaction
from respkv.replica.principal import NODE, read_author
from respkv.scripts.as_user import AsUser
from respkv.wire.reply import EncodedReply, Reply, encode
from respkv.wire.request import RequestParser
from respkv.wire.run import encode_command

_ITEM: Final = b"RESPKV.ITEM"
_TRANSACTION: Final = b"RESPKV.TRANSACTION"
RESULTS_BYTES_MAX: Final = 64 << 20  # of one batch
TOO_LONG: Final = (
    b"ERR the script has run, but its reply is longer than 64 MiB: only a client of the leader can "
    b"get it"
)

PARKED: Final = 0  # kinds of results
REPLIES: Final = 1
QUEUED: Final = 2  # replies to a transaction's commands, without those that run on the connection
_RESULT: Final = struct.Struct("<BIQi")  # kind, number of replies or position, timeout, database
_REPLY: Final = struct.Struct("<?I")  # whether it is an error, bytes


def encode_items(items: list[Item]) -> bytes:
    """Return what the leader has to run: the items of a batch, without those of connections."""
    parts: list[bytes] = []
    for client, handler, argvs, db, kind, author in items:
        if kind == LOCAL:
            continue
        resp = 2 if client is None else client.resp
        name = _TRANSACTION if isinstance(handler, Transaction) else _ITEM
        words = [b"%d" % db, b"%d" % kind, b"%d" % resp, *author.words()]
        parts.append(encode_command([name, *words]))
        if isinstance(handler, Transaction):
            parts += map(encode_watched, handler.watches)
            argvs = [argv for _, argv, local in handler.commands if not local]
        parts += map(encode_command, argvs)
    return b"".join(parts)


def read_items(text: bytes) -> tuple[list[Item], list[int]]:
    """Return the items that `encode_items` wrote, and the protocol version of each one's client."""
    parser = RequestParser(len(text))
    items: list[Item] = []
    versions: list[int] = []
    transaction: Transaction | None = None
    author = NODE
    for argvs, _ in parser.feed(text):
        for argv in argvs:
            name = argv[0]
            if name in (_ITEM, _TRANSACTION):
                db, kind, resp = map(int, argv[1:4])
                author = read_author(argv[4:])
                versions.append(resp)
                transaction = Transaction() if name == _TRANSACTION else None
                handler: Handler | None = transaction
                called = [[b"EXEC"]] if transaction else []
                items.append((None, handler or _unknown, called, db, kind, author))
            elif transaction is not None and name == b"RESPKV.WATCHED":
                transaction.watches.append(read_watched(argv))
            elif transaction is not None:
                transaction.commands.append((_handler(argv, author.name), argv, False))
            else:
                _, _, called, db, kind, _ = items[-1]
                called.append(argv)
                items[-1] = None, _handler(argv, author.name), called, db, kind, author
    return items, versions


def _unknown(_: object, argv: Argv) -> Reply:
    raise InvariantViolation(f"a forwarded item without commands: {argv!r}")


def _handler(argv: Argv, user: bytes) -> Handler:
    if argv[0].upper() == b"SELECT":
        return select_in_transaction
    command = lookup(argv[0])
    if command is None:
        raise InvariantViolation(f"a forwarded command that is not known here: {argv[0]!r}")
    return AsUser(user, command.handler) if user and command.flags & SCRIPT else command.handler


def encode_results(outcomes: list[Outcome], versions: list[int]) -> bytes:
    """Return what the items of a forwarded batch have returned, for clients of these versions."""
    parts: list[bytes] = []
    left = RESULTS_BYTES_MAX
    for outcome, resp in zip(outcomes, versions, strict=False):
        handler = outcome.item[1]
        replies = outcome.replies
        if outcome.parked is not None:
            position, parked = outcome.parked
            parts.append(_RESULT.pack(PARKED, position, parked.timeout_ms, 0))
            continue
        if isinstance(handler, Transaction) and type(replies[0]) is LaterReply:
            replies = handler.replies
            parts.append(_RESULT.pack(QUEUED, len(replies), 0, handler.last_db))
        else:
            parts.append(_RESULT.pack(REPLIES, len(replies), 0, 0))
        for reply in replies:
            if left <= 0:
                reply = CommandError(TOO_LONG)
            is_error = isinstance(reply, CommandError)
            text = reply.text if is_error else encode(reply, resp)
            left -= len(text)
            if left < 0 and not is_error:
                is_error, text = True, TOO_LONG
            parts += (_REPLY.pack(is_error, len(text)), text)
    return b"".join(parts)


class Results:
    """Reads, item by item, what `encode_results` wrote."""

    def __init__(self, text: bytes) -> None:
        self._text = text
        self._at = 0

    def __bool__(self) -> bool:
        return self._at < len(self._text)

    def take(self, item: Item) -> tuple[list[Reply], tuple[int, Parked] | None]:
        """Return the replies to an item, and the position of its last call if that waits."""
        handler = item[1]
        kind, count, timeout_ms, db = _RESULT.unpack_from(self._text, self._at)
        self._at += _RESULT.size
        if kind == PARKED:
            return [], (count, Parked(timeout_ms))
        replies = [self._reply() for _ in range(count)]
        if kind == QUEUED and isinstance(handler, Transaction):
            return [handler.finish_with(replies, db)], None
        return replies, None

    def _reply(self) -> Reply:
        is_error, size = _REPLY.unpack_from(self._text, self._at)
        start = self._at + _REPLY.size
        self._at = start + size
        text = self._text[start : self._at]
        return CommandError(text) if is_error else EncodedReply(text)
