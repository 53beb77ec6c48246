"""The commands that one turn proposes together, and the entry payload made of them."""

from collections.abc import Callable
from typing import Any, Final

from respkv.commands.arguments import INT32_MAX, INT32_MIN, parse_int64
from respkv.commands.table import SCRIPT, lookup
from respkv.errors import CommandError, InvalidDatabase
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.client import Client, SubmittedCall
from respkv.replica.principal import NODE, Author
from respkv.replica.protocol.forward import Forward, Origin
from respkv.wire.reply import OK, Reply

# How an item runs. Only those that are logged are in the payload, so only they may change the keyspace.
READ: Final = 0
LOGGED: Final = 1
LOCAL: Final = 2  # on the connection, not on the keyspace (PING, CLIENT, refusals)
AWAITED_READ: Final = 3  # a read that its client's later commands wait for
COMPOSED: Final = 4  # calls other commands, which are logged in its place

Argv = list[bytes]
Handler = Callable[[Any, Argv], Reply]
# client (None: nobody waits), handler, commands of that one handler, database, one of the above, author
Item = tuple[Client | None, Handler, list[Argv], int, int, Author]


def count_commands(items: list[Item]) -> int:
    """Return how many commands of clients there are."""
    return sum(len(item[2]) for item in items if item[0] is not None)


class Batch:
    """Items in the order they run; `term` and `index` are 0 until the batch is proposed."""

    def __init__(self, serial: int) -> None:
        self.serial = serial
        self.items: list[Item] = []
        self.payload: list[bytes] = []
        self.payload_bytes = 0
        self.since = 0.0  # when the first item came, by the clock of `Usage`
        self.weight = 0  # memory that its commands may need beyond the payload; see weighing.py
        self.payload_db = 0  # database the payload's next command would run in; -1: not known
        self.author = NODE  # whose the payload's next command would be
        self.term = 0
        self.index = 0
        self.runs_first = False  # the batch runs before it is logged; see batch_run.py
        self.is_part = False  # the rest of what was one batch follows
        self.is_abandoned = False  # its clients were told that the outcome is unknown
        self.refusal = b""  # an error line for all its commands: it gets no entry any more
        # The way through another node; see forwarding.py.
        self.number = 0  # sent to the leader of `term` under this number
        self.may_have_ended_leader = False  # the leader was running its scripts when last heard of
        self.results: Origin | None = None  # what its entry says of it
        self.origin: Forward | None = None  # a follower's clients have made it
        self.waits_for_turn = False  # its node is being told that its scripts are about to run
        self.is_announced = False  # its node has been told
        self.versions: list[int] = []  # the protocol version of each item's client there

    def needs_entry(self) -> bool:
        """Return whether the batch holds anything but LOCAL items, and so needs an entry."""
        if self.refusal:
            return False
        return self.origin is not None or any(item[4] != LOCAL for item in self.items)

    def has_reads(self) -> bool:
        """Return whether it has reads that only this node can answer."""
        return any(
            [
                kind in (READ, AWAITED_READ) and not is_script(argvs)
                for _, _, argvs, _, kind, _ in self.items
            ]
        )

    def separated(self) -> list["Batch"]:
        """Return its items in batches that have reads or scripts, but not both."""
        parts: list[Batch] = []
        for item in self.items:
            is_read = item[4] in (READ, AWAITED_READ) and not is_script(item[2])
            if not parts or parts[-1].runs_first == is_read:
                parts.append(Batch(self.serial))
                parts[-1].runs_first = not is_read
                parts[-1].is_part = True
            parts[-1].items.append(item)
        parts[-1].is_part = self.is_part
        return parts

    def may_be_before(self, index: int, term: int) -> bool:
        """Return whether a snapshot up to (index, term) may include the batch's entry."""
        return self.index <= index if self.index else 0 < self.term <= term

    def refuse(self, text: bytes) -> None:
        """Have its commands answered with this error line when their turn comes."""
        self.refusal = text
        self.term = self.number = 0

    def abandon(self) -> None:
        """Close the batch's clients; its logged commands still apply if the entry is committed."""
        self.is_abandoned = True
        for client, *_ in self.items:
            if client is not None:
                client.close_unknown()
        self.items = [(None, *item[1:]) for item in self.items if item[4] in (LOGGED, COMPOSED)]

    def withdraw(self, client: Client, call: SubmittedCall, reply: Reply) -> bool:
        """Take a call out of a batch that has no entry; return whether it was there.

        Its client gets the reply in its turn.
        """
        for position, item in enumerate(self.items):
            if item[2] is call.argvs:
                self.items[position] = (client, lambda _, __: reply, [[]], item[3], LOCAL, item[5])
                self.payload = [raw for raw in self.payload if raw is not call.raw]
                return True
        return False

    def select(self, db: int) -> None:
        """Make the payload continue in `db`."""
        if db != self.payload_db:
            number = b"%d" % db
            self.log(b"*2\r\n$6\r\nSELECT\r\n$%d\r\n%b\r\n" % (len(number), number))
            self.payload_db = db

    def sign(self, author: Author) -> None:
        """Make the payload continue with commands of this author."""
        if author.version != self.author.version or author.name != self.author.name:
            self.log(author.encode())
            self.author = author

    def log(self, raw: bytes) -> None:
        """Append one command's RESP bytes to the payload."""
        self.payload.append(raw)
        self.payload_bytes += len(raw)


def is_script(argvs: list[Argv]) -> bool:
    """Return whether commands are scripts."""
    command = lookup(argvs[0][0]) if argvs[0] else None
    return command is not None and command.flags & SCRIPT != 0


def database_number(argv: Argv, databases: int) -> int:
    """Return the database SELECT asks for.

    Raises:
        CommandError: not a number, or none of the databases.
    """
    number = parse_int64(argv[1])
    if not INT32_MIN <= number <= INT32_MAX:
        raise CommandError(
            b"ERR value is out of range, value must between %d and %d" % (INT32_MIN, INT32_MAX)
        )
    if not 0 <= number < databases:
        raise InvalidDatabase()
    return number


def select_in_transaction(keyspace: Keyspace, argv: Argv) -> Reply:
    """SELECT between MULTI and EXEC: the commands after it run in another database."""
    keyspace.select(database_number(argv, len(keyspace.databases)))
    return OK
