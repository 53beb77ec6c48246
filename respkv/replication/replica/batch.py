"""Batches: the commands that a replica proposes together, and the entry payload they make."""

from collections.abc import Callable, Container
from itertools import groupby
from typing import Any, Final

from mypy_extensions import mypyc_attr

from respkv.base.errors import CommandError, Discarded, InvalidDatabase, Refused
from respkv.data.commands.arguments import INT32_MAX, INT32_MIN, parse_int64
from respkv.data.commands.common.blocking import caller
from respkv.data.commands.table import INDEXED, MAY_STORE, READONLY, SCRIPT, lookup
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import EXEC, MULTI
from respkv.replication.replica.client import Client, Item, SubmittedCall
from respkv.replication.replica.principal import NODE, PRINCIPAL_COMMAND, Principal
from respkv.replication.replica.protocol.forward import Forward, Origin
from respkv.replication.replica.protocol.forwarded_messages import ForwardedMessage, SentMessages

# Item kinds. Only logged items are in the payload, so only they may change the keyspace.
READ: Final = 0
LOGGED: Final = 1
LOCAL: Final = 2  # runs on the connection, not on the keyspace (PING, CLIENT, error replies)
WATCH: Final = 3  # a read that its client's next EXEC waits for
COMPOSED: Final = 4  # a script or transaction: the commands that it calls are logged instead

# Batch states; DESIGN.md has the diagram. A batch ends when it is popped from the proposal queue.
COLLECTING: Final = 0  # the current batch, which new commands join
QUEUED: Final = 1  # sealed, and waiting to be proposed or, if it needs no entry, answered
RUNNING: Final = 2  # executing speculatively on the leader
PROPOSED: Final = 3  # in this node's log, at `term` and `index`
SENT: Final = 4  # forwarded to the leader of `term`, as batch `number`
REFUSED: Final = 5  # will never be applied; its commands get `refusal`

Argv = list[bytes]
Handler = Callable[[Any, Argv], Reply]

# Shared by all batches but those with a follower's scripts, and never changed.
_NO_VERSIONS: Final[list[int]] = []
_NO_CONTINUES: Final[list[bool]] = []


def count_commands(items: list[Item]) -> int:
    """Return the number of client commands in the items."""
    count = 0
    for item in items:
        if item.client is not None:
            count += len(item.argvs)
    return count


@mypyc_attr(free_list_len=1)
class Batch:
    """Items in execution order, their payload, and the batch's `state` on its way into the log.

    `term` is nonzero exactly while the batch `is_in_flight`.
    """

    def __init__(self, serial: int, state: int) -> None:
        self.serial = serial
        self.state = state
        self.items: list[Item] = []
        self.payload: list[bytes] = []
        self.payload_bytes = 0
        self.since = 0.0  # arrival of the first item, by the clock of `CommandStats`
        self.began_ms = 0  # likewise, by `Runtime.awake_ms`
        self.began_work_ms = 0  # likewise, by `Runtime.clients_work_ms`
        self.arrivals: dict[Client, int] | None = None  # of the writes that are much older
        self.has_reply_in_parts = False  # which would be encoded whole in a batch with scripts
        self.memory_bytes = 0  # of its replies and results, under a memory limit
        self.cost = 0  # estimated bytes of its commands' results; see `CostEstimator`
        self.idle_items = 0  # so many of the first items are known to serve no blocked call
        self.payload_db = 0  # the database selected at the end of the payload; -1: unknown
        self.principal = NODE  # the principal in effect at the end of the payload
        self.term = 0
        self.index = 0
        self.is_speculative = False  # executed before it is logged; see apply/speculation.py
        self.is_alone = False  # never executed before its entry is committed
        self.is_part = False  # a split batch: a later part has the same serial
        self.is_rest = False  # of a split batch: an earlier part has an entry
        self.is_abandoned = False  # its clients were closed, as the outcome is unknown
        self.refusal = b""  # the error line for all its commands, once it is refused
        # Write forwarding; see core/forwarding.py.
        self.number = 0  # on a follower: its sequence number at the leader of `term`
        self.may_have_crashed_leader = False  # the leader began its scripts, and did not finish
        self.lost_leaders = 0  # how often that has happened before
        self.results: Origin | None = None  # on a follower: the header of its committed entry
        self.origin: Forward | None = None  # on the leader: the follower's message that carried it
        self.sent_messages: SentMessages | None = None  # on a follower, while it is SENT
        self.messages: list[ForwardedMessage] | None = None  # on the leader, until published
        self.versions = _NO_VERSIONS  # on the leader: the RESP version of each item's client
        self.continues = _NO_CONTINUES  # likewise: whether it is the previous item's client
        self.is_probed = False  # on the leader: for cold records, before its scripts run
        self.reports_changes = False  # on the leader: one of the follower's clients is tracking

    @property
    def is_in_flight(self) -> bool:
        """Whether the batch may commit: it is in this node's log, or was sent to the leader."""
        return self.state in (PROPOSED, SENT)

    def note_arrival(self, client: Client) -> None:
        """Record that a write of the client has waited before it joined."""
        if self.arrivals is None:
            self.arrivals = {}
        self.arrivals.setdefault(client, client.arrived_ms)

    def arrived_ms(self, client: Client) -> int:
        """Return when the client's first write reached the node."""
        return self.began_ms if self.arrivals is None else self.arrivals.get(client, self.began_ms)

    def new_part(self) -> Batch:
        """Return an empty batch for some of this one's items."""
        part = Batch(self.serial, QUEUED)
        part.began_ms, part.arrivals = self.began_ms, self.arrivals
        part.since, part.began_work_ms = self.since, self.began_work_ms
        part.lost_leaders = self.lost_leaders
        return part

    def take_items(self, is_taken: Callable[[Item], bool]) -> Batch:
        """Move some items of a batch that no leader has accepted to a new part, and return that."""
        part, kept = self.new_part(), list[Item]()
        are_kept: list[bool] = []
        items = kept
        for item in self.items:
            # RESPKV.CALLER stays with the blocking command before it.
            if item.handler is not caller:
                items = part.items if is_taken(item) else kept
            items.append(item)
            if item.kind in (LOGGED, COMPOSED):
                are_kept.append(items is kept)
        self.items = kept
        self.keep_writes(are_kept)
        return part

    def divide_item(self, position: int, count: int) -> None:
        """Make two items of one, the first with `count` of its calls."""
        item = self.items[position]
        parts = [item.with_calls(item.argvs[:count]), item.with_calls(item.argvs[count:])]
        self.items[position : position + 1] = parts
        if self.origin is not None:
            self.versions.insert(position, self.versions[position])
            self.continues.insert(position + 1, True)
            for message in self.messages or []:
                message.position += int(message.position > position)

    def fail_call(self, number: int, error_line: bytes) -> None:
        """Make one call of a speculative batch get an error instead of running.

        The calls are numbered from 0 without the LOCAL ones, so a leader and a follower agree.
        """
        position = 0
        while self.items[position].kind == LOCAL or number >= len(self.items[position].argvs):
            number -= 0 if self.items[position].kind == LOCAL else len(self.items[position].argvs)
            position += 1
        if number:
            self.divide_item(position, number)
            position += 1
        if len(self.items[position].argvs) > 1:
            self.divide_item(position, 1)
        item = self.items[position]
        is_exec = item.argvs[0][0].upper() == b"EXEC"
        error = replying(Discarded(error_line) if is_exec else Refused(error_line))
        kind = LOCAL if self.origin is None else item.kind  # a follower awaits a result
        self.items[position] = Item(item.client, error, item.argvs, item.db, kind, item.principal)
        self.drop_unused_payload()

    def drop_unused_payload(self) -> None:
        """After items have left the batch: if the rest needs no entry, it is only answered."""
        if not self.needs_entry():
            self.payload, self.is_speculative = [], False

    def keep_writes(self, are_kept: list[bool]) -> None:
        """Remove some writes from the payload, unless the entry is made from the items.

        A write is one part of the payload, or those from MULTI to EXEC. Context always stays.
        """
        if self.is_speculative:
            return
        parts: list[bytes] = []
        write, in_transaction = 0, False
        for part in self.payload:
            if not in_transaction and part[:32].split(b"\r\n")[2] in (b"SELECT", PRINCIPAL_COMMAND):
                parts.append(part)
                continue
            if are_kept[write]:
                parts.append(part)
            in_transaction = part == MULTI or (in_transaction and part != EXEC)
            if not in_transaction:
                write += 1
        self.payload = parts

    def mark_proposed(self, term: int, index: int) -> None:
        """Record that the batch is in this node's log."""
        self.state, self.term, self.index = PROPOSED, term, index

    def mark_sent(self, term: int, number: int) -> None:
        """Record that the batch is forwarded to the leader of `term`."""
        self.state, self.term, self.number = SENT, term, number

    def requeue(self) -> None:
        """Reset an in-flight batch that can no longer commit, so that it is proposed again."""
        self.state = QUEUED
        self.term = self.index = self.number = 0
        self.results = None
        self.sent_messages = None
        self.messages = None

    def needs_entry(self) -> bool:
        """Return whether the batch needs a log entry: it is not refused, and not all LOCAL."""
        if self.state == REFUSED:
            return False
        for item in self.items:
            if item.kind != LOCAL:
                return True
        return self.origin is not None

    def continues_client(self, position: int) -> bool:
        """Return whether an item is of the same client as the one before it."""
        if self.origin is not None:
            return self.continues[position]
        client = self.items[position].client
        return position > 0 and client is not None and client is self.items[position - 1].client

    def ends_with_watches(self, client: Client, count: int) -> bool:
        """Return whether only a client's reads follow the first of its last `count` WATCHes here."""
        position = len(self.items)
        while count and position:
            position -= 1
            item = self.items[position]
            if item.client is not client or item.kind in (LOGGED, COMPOSED):
                return False
            count -= int(item.kind == WATCH)
        return count == 0

    def has_reads(self) -> bool:
        """Return whether the batch has reads other than scripts."""
        return any([_is_read(item) for item in self.items])

    def split_reads_from_scripts(self) -> list[Batch]:
        """Return the items, in order, as batches that this node answers or the leader runs.

        The leader also runs the reads that are pipelined with a write or a script.
        """
        parts: list[Batch] = []
        for _, adjacent in groupby(self.items, key=lambda item: id(item.client)):
            items = list(adjacent)
            is_mixed = any([item.kind != LOCAL and not _is_read(item) for item in items])
            for item in items:
                is_read = _is_read(item) and not (is_mixed and is_plain_read(item.argvs))
                if not parts or (item.kind != LOCAL and parts[-1].is_speculative == is_read):
                    parts.append(self.new_part())
                    parts[-1].is_speculative = not is_read
                    parts[-1].is_part = True
                parts[-1].items.append(item)
        parts[-1].is_part = self.is_part
        return parts

    def may_be_in_snapshot(self, index: int, term: int) -> bool:
        """Return whether a snapshot up to (index, term) may include the batch's entry."""
        if self.state == PROPOSED:
            return self.index <= index
        return self.state == SENT and self.term <= term

    def refuse(self, error_line: bytes) -> None:
        """Refuse the batch: its commands get this error line when it reaches the queue's head."""
        self.state, self.refusal = REFUSED, error_line
        self.sent_messages = None
        self.messages = None
        self.term = self.index = self.number = 0

    def abandon(self) -> None:
        """Close the batch's clients; its logged commands still apply if the entry is committed."""
        self.is_abandoned = True
        for item in self.items:
            client = item.client
            if client is not None:
                client.close_unknown()
        self.items = [
            item.without_client() for item in self.items if item.kind in (LOGGED, COMPOSED)
        ]

    def has_client_in(self, clients: Container[Client]) -> bool:
        """Return whether one of these clients has a command in the batch."""
        return any([item.client is not None and item.client in clients for item in self.items])

    def abandon_clients(self, excepted: Container[Client]) -> None:
        """Close only some clients. If the batch is sent again, their writes are dropped as late."""
        for item in self.items:
            client = item.client
            if client is not None and client not in excepted and not client.is_late:
                client.mark_late()
                client.close_unknown()

    def withdraw(self, client: Client, call: SubmittedCall, reply: Reply) -> bool:
        """Remove a blocking call from a batch that has no entry; return whether it was there.

        The call is replaced by `reply`, which keeps its place in the client's reply order.
        """
        for position, item in enumerate(self.items):
            if item.argvs is call.argvs:
                self.items[position] = Item(
                    client, replying(reply), [[]], item.db, LOCAL, item.principal
                )
                self.payload = [raw for raw in self.payload if raw is not call.raw]
                return True
        return False

    def select(self, db: int) -> None:
        """Append SELECT to the payload, unless `db` is selected already."""
        if db != self.payload_db:
            number = b"%d" % db
            self.log(b"*2\r\n$6\r\nSELECT\r\n$%d\r\n%b\r\n" % (len(number), number))
            self.payload_db = db

    def log_principal(self, principal: Principal) -> None:
        """Append RESPKV.AUTHOR to the payload, unless this principal is in effect already."""
        if not principal.equals(self.principal):
            self.log(principal.encode())
            self.principal = principal

    def log(self, raw: bytes) -> None:
        """Append one command's RESP bytes to the payload."""
        self.payload.append(raw)
        self.payload_bytes += len(raw)


def replying(reply: Reply) -> Handler:
    """Return the handler of a LOCAL item whose reply is already known."""
    return lambda _, __: reply


def is_script(argvs: list[Argv]) -> bool:
    """Return whether a run of commands invokes scripts or functions."""
    command = lookup(argvs[0][0]) if argvs[0] else None
    return command is not None and command.flags & SCRIPT != 0


def is_plain_read(argvs: list[Argv]) -> bool:
    """Return whether a run of reads depends only on the keyspace, so that any node can run it."""
    argv = argvs[0]
    command = lookup(argv[0])
    if command is not None and command.subcommands and len(argv) > 1:
        command = command.subcommands.get(argv[1].upper())
    if command is None or command.flags & INDEXED:
        return False
    return command.flags & (READONLY | MAY_STORE) != 0 or command.name in (b"EXEC", b"TIME")


def _is_read(item: Item) -> bool:
    return item.kind in (READ, WATCH) and not is_script(item.argvs)


def database_number(argv: Argv, databases: int) -> int:
    """Return the database number of a SELECT command.

    Raises:
        CommandError: the argument is not an integer, or is out of range.
    """
    number = parse_int64(argv[1])
    if not INT32_MIN <= number <= INT32_MAX:
        raise CommandError(
            b"ERR value is out of range, value must between %d and %d" % (INT32_MIN, INT32_MAX)
        )
    if not 0 <= number < databases:
        raise InvalidDatabase()
    return number


def time_in_pipeline(keyspace: Keyspace, argv: Argv) -> Reply:
    """Answer TIME as a read, so that it lies between the times of the commands around it."""
    return keyspace.time_reply()


def select_in_transaction(keyspace: Keyspace, argv: Argv) -> Reply:
    """Run SELECT inside MULTI: the transaction's later commands use another database."""
    keyspace.select(database_number(argv, len(keyspace.databases)))
    return OK
