"""RESPKV.ONCE client ticket RESPKV.PIPELINE commands: many writes with one ticket and one reply.

The commands are in RESP, and run as a transaction. MULTI would not do: if it were refused, as for a
user without that permission, the commands behind it would run without a ticket.
"""

from typing import Final
from zlib import crc32

from respkv.base.errors import CommandError, NeedsUpgrade
from respkv.data.commands.generic.once import REPLY_COMMAND
from respkv.data.commands.table import (
    ADMIN,
    BLOCKING,
    CONNECTION,
    DENYOOM,
    EXPANDS,
    INTERNAL,
    MAY_STORE,
    NO_MULTI,
    TABLE,
    WRITE,
    Argv,
    Command,
    resolve,
)
from respkv.data.keyspace.positions.requests import serialize
from respkv.data.wire.request import parse_batch
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.call import count_cross_slot
from respkv.replication.replica.execution.transaction import TICKET_COMMAND, Transaction
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node

NOT_SIMPLE: Final = ADMIN | BLOCKING | CONNECTION | EXPANDS | INTERNAL | MAY_STORE | NO_MULTI
BYTES_MAX: Final = 1 << 20


def submit_pipeline(node: Node, session: Session, record: bytes, ticket: bytes, raw: bytes) -> None:
    """Submit all commands or none. The reply is null if no attempt has run, and none will."""
    checksum = b"%d" % crc32(raw)
    try:
        runs = parse_batch(raw, checks_crlf=True) if len(raw) <= BYTES_MAX else []
        commands = [_checked(node, session, argvs) for argvs, _ in runs]
    except CommandError:
        runs, commands = [], []
    if not commands or node.memory.refusal:
        refusal = [REPLY_COMMAND, record, ticket, checksum, serialize(None)]
        node.router.submit_write(session, TABLE[REPLY_COMMAND], [refusal], encode_command(refusal))
        return
    transaction = Transaction(session)
    transaction.writes = True
    transaction.ticket = [TICKET_COMMAND, record, ticket, checksum]
    for position, command in enumerate(commands):
        argvs = runs[position][0]
        transaction.may_grow = transaction.may_grow or command.flags & DENYOOM != 0
        node.command_stats.call(command.stats_number, len(argvs))
        session.activity.commands += len(argvs)
        if command.has_several_keys and node.environment.cross_slot:
            count_cross_slot(node.environment, session, command, argvs)
        for argv in argvs:
            transaction.commands.append((command.handler, argv, False))
    if node.monitors:
        for _, argv, _ in transaction.commands:
            node.monitors.report(session, resolve(argv), argv)
    node.router.submit_transaction(session, transaction, [run[1] for run in runs], [b"EXEC"])


def _checked(node: Node, session: Session, argvs: list[Argv]) -> Command:
    command = resolve(argvs[0])
    if (
        command.flags & (NOT_SIMPLE | WRITE) != WRITE
        or command.is_subcommand
        or command.is_speculative(node.environment, argvs)
    ):
        raise CommandError(b"ERR not a simple write")
    if command.since and command.needs_upgrade(len(argvs[0]), node.semantics_in_use()):
        raise NeedsUpgrade
    user = session.permissions
    if user is not None:
        for argv in argvs:
            if not user.prepared.surely_allows(command, argv):
                node.users.check(session, command, argv)
    return command
