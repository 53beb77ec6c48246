"""Batching: collects this turn's client commands and internal commands into one proposal."""

from typing import Final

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

PRINCIPAL_SEMANTICS: Final = 4  # payloads name their principal with RESPKV.AUTHOR


class Proposals(ReplicaState):
    """Collects the current batch; `_propose` appends it to the log."""

    def _join_batch(
        self, client: Client | None, handler: Handler, argvs: list[Argv], kind: int, db: int = -1
    ) -> None:
        batch = self.proposals.current
        if kind in (READ, AWAITED_READ) and argvs[0]:
            runs_first = is_script(argvs)
            if self._leading_term == 0 and runs_first != batch.runs_first and batch.items:
                batch = self._seal_batch()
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

    def _log_client_context(self, client: Client) -> None:
        """Log SELECT and RESPKV.AUTHOR if the database or the principal has changed."""
        batch = self.proposals.current
        if client.db != batch.payload_db:
            batch.select(client.db)
        if client.author is not batch.author and self.raft.semantics >= PRINCIPAL_SEMANTICS:
            batch.log_principal(client.author)

    def _log(self, command: Command, *arguments: bytes) -> None:
        """Add an internal command (RESPKV.*) to the current batch."""
        argv = [command.name, *arguments]
        self.proposals.current.log(encode_command(argv))
        self._join_batch(None, command.handler, [argv], LOGGED)

    def _seal_batch(self) -> Batch:
        """Queue the current batch, propose it if possible, and return the new current batch."""
        batch = self.proposals.seal()
        # A batch of LOCAL items needs no entry: it only waits for the batches before it.
        if batch.needs_entry():
            self._propose_in_order(batch)
        self._log_writer.touch(self)
        return self.proposals.current

    def _propose_in_order(self, batch: Batch) -> None:
        """Propose the newest sealed batch, unless an earlier one still needs an entry."""
        if self.proposals.has_unproposed or not self._propose(batch):
            self.proposals.has_unproposed = True

    @property
    def is_evicting(self) -> bool:
        """Whether an eviction that `evict` logged is not applied yet."""
        return self._evict_serial > self.proposals.done_serial

    def evict(self, victims: list[tuple[int, bytes]]) -> None:
        """Log the eviction of (database, key) pairs; a key that changes before then stays."""
        keyspace = self.keyspace
        by_database: dict[int, list[bytes]] = {}
        for db, key in victims:
            pairs = by_database.setdefault(db, [])
            pairs += (key, b"%d" % keyspace.counter(db, key))
        for db, pairs in by_database.items():
            self._log(self._evict_command, b"%d" % db, *pairs)
            self._evict_serial = self.proposals.current.serial

    def keep_databases(self, count: int) -> None:
        """Log the number of databases, which holds from this entry on."""
        self._log(self._databases_command, b"%d" % count)

    def keep_register(self, version: int, document: str) -> None:
        """Log a new version of the cluster topology; only the metadata group stores one."""
        self._log(self._topology_command, b"%d" % version, document.encode())

    def _propose(self, batch: Batch) -> bool:
        """Propose or forward a batch; return whether the batches behind it may follow now."""
        raise NotImplementedError

    def _resolve_unproposed(self) -> None:
        """Answer the batches at the head of the queue that will never get an entry."""
        raise NotImplementedError
