"""FT.DROPINDEX DD over a large database, as a series of short log entries."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.table import TABLE, Argv
from respkv.data.keyspace.key_walk import STEP_BYTES
from respkv.data.search.definitions import DROP_STEP_KEYS, FROM_THE_END
from respkv.data.storage.prefetch import Probe
from respkv.data.wire.reply import Reply, encode
from respkv.data.wire.run import encode_command
from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.clients.session import Session
from respkv.server.runtime.loop import Loop

INTERRUPTED: Final = b"ERR the command has stopped, and may have deleted some of the documents: "


def prefetch_step(replica: Replica, cursor: int, then: Callable[[], None]) -> None:
    """Read the records that the step at a cursor examines, and call `then`."""
    database, probe = replica.keyspace.databases[0], Probe()
    end = min(cursor, database.size())
    database.probe_range(max(0, end - DROP_STEP_KEYS), end, 16 * STEP_BYTES, probe)
    if probe.cold:
        replica.runtime.prefetch(probe, then)
    else:
        then()


class SteppedDrop:
    """Submits RESPKV.DROPSTEP for a waiting client until it has a reply, which `done` gets."""

    def __init__(
        self,
        replica: Replica,
        loop: Loop,
        client: Session,
        arguments: Argv,
        done: Callable[[Reply], None],
    ) -> None:
        """`arguments` are those of a step, without the cursor."""
        self._replica = replica
        self._loop = loop
        self._client = client
        self._arguments = arguments
        self._done = done
        self._cursor = FROM_THE_END

    def next_step(self) -> None:
        """Read the records that the next step examines, and then submit it."""
        prefetch_step(self._replica, self._cursor, self._submit)

    def _submit(self) -> None:
        step = self._client.as_user(TABLE[b"RESPKV.DROPSTEP"])
        argv = [step.name, self._arguments[0], b"%d" % self._cursor, *self._arguments[1:]]
        sender = InternalClient(self._client.db, self._answered, self._client.close_unknown)
        sender.principal = self._client.principal
        self._replica.submit_write(sender, step, [argv], encode_command(argv))

    def _answered(self, reply: Reply) -> None:
        encoded = encode(reply, 2)  # on a follower it has arrived in this form
        if encoded.startswith(b":"):
            self._cursor = int(encoded[1:])
            self._loop.call_soon(self.next_step)
            return
        if isinstance(reply, CommandError) and self._cursor != FROM_THE_END:
            reply = CommandError(INTERRUPTED + reply.text)  # a refusal would promise no effect
        self._loop.call_soon(partial(self._done, reply))
