"""Decides whether a client's requests wait in the admission queue, and what they count as."""

from typing import Final

from respkv.data.commands.table import SCRIPT, lookup
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.frontend.once import ONCE, wrapped_calls
from respkv.server.frontend.stretch import first_write, written_slots
from respkv.server.node.node import Node
from respkv.server.node.routing.router import UNROUTED, ClusterRouter
from respkv.server.node.waiting.inbox import Wait

COMMAND_BYTES: Final = 1_024  # a longer command counts as several


def await_admission(node: Node, client: ClientSession) -> Wait | None:
    """Queue the client if its parsed requests write, and the current round is full."""
    runs = client.inbox.runs
    write = first_write(client, runs)
    if write is None:
        return None
    work = [(_kind_of(argvs[0]), len(argvs) + len(raw) // COMMAND_BYTES) for argvs, raw in runs]
    if client.transaction is not None:
        work += [(_kind_of(queued[1]), 1) for queued in client.transaction.commands]
    router = node.router
    if not isinstance(router, ClusterRouter):
        return node.admission.hold(client, work, router)
    slot = (written_slots([([write], b"")]) or [UNROUTED])[0]
    replica = None if slot == UNROUTED else router.replica_of(slot)
    if replica is None and slot != UNROUTED:
        return None  # it is due a redirect
    return node.admission.hold(client, work, replica)


def _kind_of(argv: Argv) -> int:
    """Return a hash of the script that a call runs, or else of its command's name."""
    command = lookup(argv[0])
    if command is ONCE and (calls := wrapped_calls([argv])):
        argv = calls[0]
        command = lookup(argv[0])
    if command is None:
        return 0
    return hash(argv[1] if command.flags & SCRIPT and len(argv) > 1 else command.name)
