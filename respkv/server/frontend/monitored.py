"""Tells MONITOR of scripts and transactions before they are submitted, since they may run at once."""

from contextlib import suppress

from respkv.base.errors import CommandError
from respkv.data.commands.table import SCRIPT, Argv, Command, resolve
from respkv.replication.replica.batch import database_number
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.stats.monitor import Place


def announce(session: ClientSession, command: Command, argv: Argv) -> list[Place]:
    """Return the places of a script, or of the commands that an EXEC runs."""
    node, queued = session.node, session.transaction
    if queued is None:
        calls = [(command, argv)] if command.flags & SCRIPT else []
    elif command.name == b"EXEC" and not session.multi.is_broken:
        calls = [(resolve(each), each) for _, each, _ in queued.commands]
    else:
        calls = []
    if calls:
        node.monitors.flush()  # only now can it see that the client's last script is answered
    places, db = [], session.db
    for called, each in calls:
        if called.name == b"SELECT":
            with suppress(CommandError):
                db = database_number(each, 1 if node.in_cluster_mode else node.config["databases"])
        if place := node.monitors.announce(session, db, called, each):
            places.append(place)
    return places
