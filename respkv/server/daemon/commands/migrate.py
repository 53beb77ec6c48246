"""MIGRATE: copies keys to another server, and deletes them once the target has acknowledged them.

Other clients are served meanwhile, so a key may change while it is sent. It is deleted only if its
modification counter is still the one that was read with the value. Each call opens its own
connection; Redis caches connections for ten seconds.
"""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from hiredis import ReplyError

from respkv.base.errors import (
    BadDataFormat,
    BadPayload,
    BadSyntax,
    CommandError,
    CrossSlot,
    Moved,
    copy_of,
)
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.generic.dump_restore import dumped_value
from respkv.data.commands.generic.keys import del_
from respkv.data.commands.key_specs import KeySpec
from respkv.data.commands.routing import spanning_keys
from respkv.data.commands.table import AFTER_REPLIES, CONNECTION, TABLE, VARIES, WRITE, command
from respkv.data.keyspace.keyspace import Keyspace, Watched
from respkv.data.keyspace.slots import slot_of
from respkv.data.keyspace.type_table.table import ambiguous_value_in, safe_payload_of
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.execution.watch import WatchList
from respkv.replication.replica.replica import Replica
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.dispatch import NO_REPLY
from respkv.server.network.reply_reader import ReplyReader, read_reply, send_request
from respkv.server.network.stream_sender import StreamSender, TargetRefused
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.routing.router import RETRY_SECONDS, ClusterRouter
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait

TIMEOUT_MS: Final = 1000  # if the given timeout is not positive
KEYS_PER_READ: Final = 16
REPLY_BYTES_MAX: Final = 64 << 10
_UNREADABLE: Final = (BadPayload.default_text, BadDataFormat.default_text)

# A key to migrate: its name, its DUMP payload, its TTL in milliseconds (0: none), and the WATCH
# state that detects later changes.
DumpedKey = tuple[bytes, bytes, int, Watched]


class MigrateOptions:
    """The parsed arguments of MIGRATE."""

    def __init__(self, argv: Argv) -> None:
        self.host = argv[1]
        self.port = argv[2]
        self.keys: list[bytes] = [argv[3]]
        self.is_copy = False
        self.replaces = False
        self.credentials: list[bytes] = []
        self._parse_options(argv)
        self.timeout_ms = parse_int64(argv[5])
        self.db = parse_int64(argv[4])
        if self.timeout_ms <= 0:
            self.timeout_ms = TIMEOUT_MS

    def _parse_options(self, argv: Argv) -> None:
        position = 6
        while position < len(argv):
            option = argv[position].upper()
            position += 1
            if option == b"COPY":
                self.is_copy = True
            elif option == b"REPLACE":
                self.replaces = True
            elif option == b"AUTH" and position < len(argv):
                self.credentials = argv[position : position + 1]
                position += 1
            elif option == b"AUTH2" and position + 1 < len(argv):
                self.credentials = argv[position : position + 2]
                position += 2
            elif option == b"KEYS":
                if argv[3]:
                    raise CommandError(
                        b"ERR When using MIGRATE KEYS option, the key argument must be set to the "
                        b"empty string"
                    )
                self.keys = argv[position:]
                break
            else:
                raise BadSyntax()


_SKIPPED: Final = {b"AUTH": 1, b"AUTH2": 2}


def single_key(argv: Argv) -> list[int]:
    """Return the position of the key argument, unless the KEYS option is given."""
    return [] if _after_keys(argv) else [3]


def listed_keys(argv: Argv) -> list[int]:
    """Return the positions of the keys after KEYS, which requires an empty key argument."""
    first = _after_keys(argv)
    return list(range(first, len(argv))) if first and not argv[3] else []


def _after_keys(argv: Argv) -> int:
    position = 6
    while position < len(argv):
        option = argv[position].upper()
        position += 1
        if option == b"KEYS":
            return position
        position += _SKIPPED.get(option, 0)
    return 0


@command(arity=-6, flags=CONNECTION | WRITE | AFTER_REPLIES, group="generic",
         specs=(KeySpec("RW access delete", (3, 3, 1), finder=single_key),
                KeySpec("RW access delete incomplete", (-2, -1, 1), keyword="KEYS", finder=listed_keys)),
         categories=("dangerous",), tips=VARIES)  # fmt: skip
def migrate(session: ClientSession, argv: Argv) -> Reply:
    """Start the migration once the client's earlier commands are answered; later ones wait."""
    options = MigrateOptions(argv)
    replica = session.node.router.replica_for(session, argv)
    if replica is None:
        return NO_REPLY  # the router has rejected the command, or holds it for a leader
    task = MigrationTask(session, replica, options)
    wait = session.inbox.begin_wait(reasons.LONG_WRITE)
    session.node.process.spawn(task.run(wait))
    return wait


class MigrationTask:
    """One MIGRATE in flight: dumps the keys, restores them on the target, and deletes them."""

    def __init__(self, session: ClientSession, replica: Replica, options: MigrateOptions) -> None:
        self._db = session.db
        self._session = session
        self._replica = replica
        self._options = options
        self._watches = WatchList()  # of the dumped keys
        self._answer: asyncio.Future[Any] | None = None

    def _answered(self, reply: Reply) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(reply)

    def _lost(self) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(OutcomeUnknown())

    async def run(self, wait: Wait) -> None:
        """Migrate the keys, send the reply, and end the client's wait."""
        session = self._session
        try:
            reply = await self._reply()
        except OutcomeUnknown:
            session.close_unknown()
            return
        finally:
            self._watches.release()
        session.finish(wait, reply)

    async def _reply(self) -> Reply:
        try:
            dumped_keys = await self._dump_keys()
            if not dumped_keys:
                return "NOKEY"
            budget = self._session.node.descriptors
            if not budget.room(1):
                raise CommandError(b"IOERR error or timeout connecting to the client")
            budget.add_outgoing()
            try:
                sent, refusal = await self._send(dumped_keys)
            finally:
                budget.outgoing -= 1
            if not self._options.is_copy:
                refusal = await self._delete(sent) or refusal
            return refusal or OK
        except CommandError as error:
            return error.without_frames()

    async def _dump_keys(self) -> list[DumpedKey]:
        dumped_keys: list[DumpedKey] = []
        keys = self._options.keys
        for start in range(0, len(keys), KEYS_PER_READ):
            dumped_keys += await self._read(keys[start : start + KEYS_PER_READ])
        return dumped_keys

    async def _read(self, keys: list[bytes]) -> list[DumpedKey]:
        client = await self._route()
        command = TABLE[b"DUMP"].with_handler(partial(dump_keys, self._watches))
        self._replica.begin_input()
        dumped_keys: list[DumpedKey] = await self._await_reply(
            lambda: self._replica.submit_read(client, command, [[b"DUMP", *keys]])
        )
        return dumped_keys

    async def _send(
        self, dumped_keys: list[DumpedKey]
    ) -> tuple[list[DumpedKey], CommandError | None]:
        """Send the keys; return those that the target acknowledged, and the first error.

        Raises:
            CommandError: the connection to the target failed.
        """
        options = self._options
        seconds = options.timeout_ms / 1000
        node = self._session.node
        context = node.certificates.links.dialing if node.config["tls-cluster"] else None
        try:
            async with asyncio.timeout(seconds):
                reader, writer = await asyncio.open_connection(
                    options.host.decode(errors="replace"), _port(options.port), ssl=context
                )
        except ConnectionRefusedError:  # Redis notices it at the first write
            raise CommandError(b"IOERR error or timeout writing to target instance") from None
        except OSError, ValueError, OverflowError:
            raise CommandError(b"IOERR error or timeout connecting to the client") from None
        try:
            return await self._restore_on_target(reader, writer, dumped_keys, seconds)
        finally:
            writer.transport.abort()

    async def _restore_on_target(
        self,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        dumped_keys: list[DumpedKey],
        seconds: float,
    ) -> tuple[list[DumpedKey], CommandError | None]:
        handshake = self._handshake()
        sent: list[DumpedKey] = []
        refusal: bytes | None = None
        doing = b"writing to"
        try:
            for argv in handshake:
                send_request(writer, encode_command(argv))
            for dumped in dumped_keys:
                send_request(writer, encode_command(self._restore(dumped)))
                async with asyncio.timeout(seconds):
                    await writer.drain()
            doing = b"reading from"
            replies = ReplyReader(REPLY_BYTES_MAX)
            for _ in handshake:
                refused = await _read_error(reader, replies, seconds)
                refusal = refused if refusal is None else refusal
            is_accepted = refusal is None
            streams = []
            for dumped in dumped_keys:
                refused = await _read_error(reader, replies, seconds)
                if refused is None and is_accepted:
                    sent.append(dumped)
                elif (
                    is_accepted
                    and refused in _UNREADABLE
                    and (stream := ambiguous_value_in(dumped[1]))
                ):
                    streams.append((dumped, stream))
                elif refusal is None:
                    refusal = refused
            sender = StreamSender(reader, writer, seconds, self._session.node.in_cluster_mode)
            for dumped, stream in streams:
                await sender.send(dumped[0], stream, dumped[2], self._options.replaces)
                sent.append(dumped)
        except TargetRefused as error:
            refusal = refusal or error.message
        except OSError, EOFError, ValueError:
            return sent, CommandError(b"IOERR error or timeout %b target instance" % doing)
        if refusal is None:
            return sent, None
        return sent, CommandError(b"ERR Target instance replied with error: " + refusal)

    def _handshake(self) -> list[Argv]:
        credentials = self._options.credentials
        select = [b"SELECT", b"%d" % self._options.db]
        return [[b"AUTH", *credentials], select] if credentials else [select]

    def _restore(self, dumped: DumpedKey) -> Argv:
        key, payload, ttl_ms, _ = dumped
        in_cluster = self._session.node.in_cluster_mode
        name = b"RESTORE-ASKING" if in_cluster else b"RESTORE"
        argv = [name, key, b"%d" % ttl_ms, payload]
        return [*argv, b"REPLACE"] if self._options.replaces else argv

    async def _delete(self, dumped_keys: list[DumpedKey]) -> CommandError | None:
        """Delete the keys in one transaction; if any has changed, delete the others one by one."""
        if not dumped_keys or await self._delete_unchanged(dumped_keys):
            return None
        changed = 0
        for dumped in dumped_keys:
            changed += not await self._delete_unchanged([dumped])
        if not changed:
            return None
        return CommandError(
            b"ERR %d of the keys changed while they were migrated and were not deleted" % changed
        )

    async def _delete_unchanged(self, dumped_keys: list[DumpedKey]) -> bool:
        transaction = Transaction()
        argv = [b"DEL", *[key for key, _, _, _ in dumped_keys]]
        transaction.commands.append((del_, argv, False))
        transaction.watches = [watched for *_, watched in dumped_keys]
        transaction.writes = True
        client = await self._route()
        await self._await_reply(
            lambda: self._replica.submit_transaction(
                client, transaction, [encode_command(argv)], [b"EXEC"]
            )
        )
        return transaction.ran

    async def _route(self) -> InternalClient:
        """Find the keys' replica again, as a split may have moved them; return a client for it.

        Raises:
            CommandError: this node no longer leads their slot.
        """
        node, slot = self._session.node, slot_of(self._options.keys[0])
        deadline_ms = node.runtime.monotonic_ms() + node.config["cluster-hold-ms"]
        while isinstance(router := node.router, ClusterRouter):
            if self._db or spanning_keys(self._options.keys):  # it began before `cluster shard`
                raise CrossSlot
            replica = router.replica_of(slot)
            if replica is not None and replica.takes_commands:
                self._replica = replica
                break
            refusal = router.redirection(self._session, slot)
            if isinstance(refusal, Moved) or node.runtime.monotonic_ms() >= deadline_ms:
                raise copy_of(refusal)
            await asyncio.sleep(RETRY_SECONDS)
        return InternalClient(self._db, self._answered, self._lost, self._session.login.user_name)

    async def _await_reply(self, submit: Callable[[], None]) -> Any:
        """Call `submit`, and await the replica's reply.

        Raises:
            CommandError: the reply is an error.
            OutcomeUnknown: the replica does not know whether the command ran.
        """
        self._answer = asyncio.get_running_loop().create_future()
        submit()
        answer = await self._answer
        if isinstance(answer, CommandError):
            raise copy_of(answer)
        return answer


class OutcomeUnknown(Exception):
    """A transaction that may or may not have run."""


def dump_keys(watches: WatchList, keyspace: Keyspace, argv: Argv) -> Any:
    """Dump the existing keys among argv[1:], with their TTLs and WATCH states."""
    dumped_keys: list[DumpedKey] = []
    for key in dict.fromkeys(argv[1:]):
        value = dumped_value(keyspace, key)
        if value is not None:
            payload = safe_payload_of(value)
            deadline_ms = keyspace.deadline(key)
            ttl_ms = 0 if deadline_ms is None else max(deadline_ms - keyspace.context.leader_ms, 1)
            watched = watches.record(keyspace, keyspace.db_index, key)
            dumped_keys.append((key, payload, ttl_ms, watched))
    return dumped_keys


def _port(value: bytes) -> int:
    """Parse a port and check its range, because sockets accept any number modulo 65,536.

    Raises:
        ValueError: the port is invalid.
    """
    port = int(value) if value.isdigit() else -1
    if not 0 <= port <= 65_535:
        raise ValueError("no port")
    return port


async def _read_error(
    stream: asyncio.StreamReader, replies: ReplyReader, seconds: float
) -> bytes | None:
    """Read the target's next reply; return its error message, or None for OK.

    Raises:
        ValueError: the reply is neither OK nor an error.
    """
    async with asyncio.timeout(seconds):
        reply = await read_reply(stream, replies)
    if isinstance(reply, ReplyError):
        return str(reply).encode()
    if reply != b"OK":
        raise ValueError(reply)
    return None
