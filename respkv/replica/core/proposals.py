"""The batch of this turn: what is put into it, by clients and by the replica itself."""

from respkv.commands.table import Command
from respkv.replica.batch import (
    AWAITED_READ,
    COMPOSED,
    LOGGED,
    READ,
    Argv,
    Batch,
    Handler,
    is_script,
)
from respkv.replica.client import Client
from respkv.replica.core.state import ReplicaState
from respkv.wire.run import encode_command


class Collecting(ReplicaState):
    """Collects a batch; `_propose` gets it into the log."""

    def _join_batch(
        self, client: Client | None, handler: Handler, argvs: list[Argv], kind: int, db: int = -1
    ) -> None:
        batch = self._batch
        if kind in (READ, AWAITED_READ) and argvs[0]:
            runs_first = is_script(argvs)
            if self._leading_term == 0 and runs_first != batch.runs_first and batch.items:
                batch = self._cut_batch()
            batch.runs_first |= runs_first
        if client is not None:
            is_replayed = kind in (LOGGED, COMPOSED) and not batch.runs_first
            author = batch.author if is_replayed else client.author
            batch.items.append((client, handler, argvs, client.db if db < 0 else db, kind, author))
            client.batch_serial = batch.serial
        else:
            batch.items.append((None, handler, argvs, 0, kind, batch.author))
        if len(batch.items) == 1:
            batch.since = self.keyspace.usage.clock()
        self._log_writer.touch(self)

    def _continue_as(self, client: Client) -> None:
        """Make the payload continue in a client's database, and as its user."""
        batch = self._batch
        if client.db != batch.payload_db:
            batch.select(client.db)
        if client.author is not batch.author and self.raft.semantics >= 4:
            batch.sign(client.author)

    def _log(self, command: Command, *arguments: bytes) -> None:
        """Log one of the replica's own commands."""
        argv = [command.name, *arguments]
        self._batch.log(encode_command(argv))
        self._join_batch(None, command.handler, [argv], LOGGED)

    def _cut_batch(self) -> Batch:
        """Propose the collected batch (or let it fail in its turn) and begin the next."""
        batch = self._batch
        self._batch = Batch(batch.serial + 1)
        self._proposed.append(batch)
        self.pending_bytes += batch.payload_bytes
        # A batch of LOCAL items needs no entry, and only waits for its turn.
        if batch.needs_entry() and (self._has_unproposed or not self._propose(batch)):
            self._has_unproposed = True
        self._log_writer.touch(self)
        return self._batch

    @property
    def is_evicting(self) -> bool:
        """Whether keys that `evict` logged have not gone yet."""
        return self._evict_serial > self._done_serial

    def evict(self, victims: list[tuple[int, bytes]]) -> None:
        """Have an entry remove keys, given with their databases, unless they change before it."""
        keyspace = self.keyspace
        by_database: dict[int, list[bytes]] = {}
        for db, key in victims:
            pairs = by_database.setdefault(db, [])
            pairs += (key, b"%d" % keyspace.counter(db, key))
        for db, pairs in by_database.items():
            self._log(self._evict, b"%d" % db, *pairs)
            self._evict_serial = self._batch.serial

    def keep_databases(self, count: int) -> None:
        """Log how many databases there are from here on."""
        self._log(self._databases, b"%d" % count)

    def keep_register(self, version: int, text: str) -> None:
        """Log a new version of the cluster's register; only the metadata group has one."""
        self._log(self._register, b"%d" % version, text.encode())

    def _propose(self, batch: Batch) -> bool:
        """Get a batch into the log; return whether those behind it may follow now."""
        raise NotImplementedError

    def _resolve_unproposed(self) -> None:
        """Answer, in their turn, batches that will have no entry."""
        raise NotImplementedError
