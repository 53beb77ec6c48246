"""MULTI ... EXEC on one connection: queues the commands, and submits them as one transaction."""

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final
from zlib import crc32

from respkv.base.errors import CommandError, CrossSlot, Discarded, copy_of
from respkv.data.commands.generic.sort_store import is_logged
from respkv.data.commands.routing import is_routed, slot_of_command, spanning_keys
from respkv.data.commands.table import (
    AFTER_REPLIES,
    ALLOW_BUSY,
    CONNECTION,
    DENYOOM,
    DIVIDES,
    INDEXED,
    MAY_STORE,
    NO_MULTI,
    READONLY,
    SCRIPT,
    WRITE,
    Command,
    keys_of,
    lookup,
    resolve_logged,
)
from respkv.data.commands.transactions import condition_keys
from respkv.data.keyspace.cross_slot import offences_in
from respkv.data.keyspace.keyspace import Watched
from respkv.data.keyspace.slots import slot_of
from respkv.data.scripts.cache import is_evalsha, is_function
from respkv.data.scripts.queued import CachingScript, QueuedScripts
from respkv.data.wire.reply import QUEUED, Reply
from respkv.data.wire.run import Argv, encode_command
from respkv.replication.replica.batch import database_number, select_in_transaction
from respkv.replication.replica.execution.call import execute
from respkv.replication.replica.execution.client_handlers import KnownReply
from respkv.replication.replica.execution.transaction import PUBLISHES, TICKET_COMMAND, Transaction
from respkv.replication.replica.execution.watch import WatchList
from respkv.server.frontend import held_messages
from respkv.server.frontend.buffers.name_sizes import NameSizes
from respkv.server.frontend.loading import run_without_data
from respkv.server.frontend.once import record_name
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter, covers_all_slots
from respkv.server.node.waiting import reasons

# These commands are answered asynchronously, so MULTI cannot queue them.
NOT_QUEUED: Final = frozenset(
    b"ACL|DELUSER ACL|LOAD ACL|SAVE ACL|SETUSER MIGRATE CLUSTER|FORGET CLUSTER|MEET RESPKV.MEMBERS "
    b"RESPKV.REPLACE".split()
)
# These commands read or change the options by which the reads behind them are tracked.
ON_TRACKING: Final = frozenset(
    b"CLIENT|CACHING CLIENT|GETREDIR CLIENT|TRACKING CLIENT|TRACKINGINFO".split()
)
ABORTED: Final = b"EXECABORT Transaction discarded because of previous errors."
ALWAYS_CHANGED: Final[Watched] = (0, b"", -1, -1)  # no modification counter is negative


class Multi:
    """One connection's watched keys, and what is known about `session.transaction` until EXEC.

    The methods take the session as an argument: storing it would make a reference cycle.
    """

    def __init__(self, node: Node) -> None:
        self.watches = WatchList()
        self.queued_bytes = 0  # about the size of the queued commands' arguments
        self.is_broken = False  # a command was refused, so EXEC discards the transaction
        self.runs_alone = False  # a queued command divides pipelines, or changes later replies
        # False while the user's current permissions are known to allow every queued command.
        self.needs_recheck = False
        # The transactions of the last pipeline whose SELECT or CLIENT TRACKING the session already
        # reflects, each with the database to return to if it does not run.
        self.assumed: list[tuple[Transaction, int]] | None = None
        self._node = node
        self._name_sizes: NameSizes | None = None
        self.has_watched = False  # a WATCH was submitted for `watches`, and may be in flight
        self._raws: list[bytes] = []  # the RESP form of the queued commands that are not local
        self._selects = False  # a queued command is SELECT
        self._reads = False  # a queued data command is not a write
        self._publishes = False  # a queued command is PUBLISH or SPUBLISH
        self._uses_index = False  # a queued command is INDEXED
        self._uses_tracking = False  # a queued command is in `ON_TRACKING`
        self._switches_tracking = False  # a queued command is CLIENT TRACKING
        self._uses_script_cache = False  # a queued command is SCRIPT, other than SCRIPT LOAD

    def begin(self, session: Session) -> None:
        """Start queueing commands, for MULTI."""
        session.transaction = Transaction(session)
        self.is_broken = self.runs_alone = self.needs_recheck = self._selects = self._reads = False
        self._uses_index = self._publishes = False
        self._uses_tracking = self._switches_tracking = self._uses_script_cache = False

    def end(self, session: Session) -> None:
        """Drop the queued commands and the watched keys, for DISCARD or after EXEC."""
        if session.transaction is not None:
            session.transaction.uncount(self._node.command_stats)
        session.transaction = None
        self.queued_bytes = 0
        self._raws = []
        self.is_broken = self.runs_alone = False
        self.unwatch()

    def reopen(self, session: Session, transaction: Transaction) -> bool:
        """Make the last transaction, which has not run, await its EXEC again, if nothing is lost."""
        has_local = any([is_local for _, _, is_local in transaction.commands])
        if (
            has_local
            or transaction.watches
            or transaction.watch_calls
            or self.has_watched
            or self._selects
        ):
            return False
        session.transaction, self.needs_recheck = transaction, True
        self._encode_again(transaction)
        self.queued_bytes = sum(map(len, self._raws))
        return True

    def close(self, session: Session) -> None:
        """Drop all references to a closed client."""
        self.assumed = None
        self.end(session)

    def name_bytes(self, session: Session) -> int:
        """Estimate the memory of the watched keys, and of the other names that the client keeps."""
        watched = self.watches.positions
        if not watched and session.subscriptions is None and session.tracking is None:
            return 0
        self._name_sizes = self._name_sizes or NameSizes()
        return self._name_sizes.of(session, watched)

    def watch(self, session: Session, argv: Argv) -> None:
        """Submit WATCH. While the node loads, it has no state of the keys to compare with."""
        if self._node.loading:
            self._node.router.answer(session, CommandError(self._node.readiness.loading_error))
            return
        self.has_watched = True
        self._node.router.submit_watch(session, self.watches, argv)

    def unwatch(self) -> None:
        """Drop the watched keys. A WATCH in flight fills the old list, which nothing reads."""
        watches = self._take_watches()
        if watches is not None:
            watches.release()

    def _take_watches(self) -> WatchList | None:
        if not self.has_watched:
            return None
        watches, self.watches, self.has_watched = self.watches, WatchList(), False
        return watches

    def queue_run(
        self,
        session: Session,
        transaction: Transaction,
        command: Command,
        argvs: list[Argv],
        raw: bytes,
    ) -> bool:
        """Queue a run of an ordinary data command; return False if each call needs `queue`."""
        router = self._node.router
        if isinstance(router, ClusterRouter) or self._node.memory.refusal:
            return False
        if self._node.runtime.may_be_busy:
            return False
        flags = command.flags
        transaction.writes = transaction.writes or flags & WRITE != 0
        transaction.may_grow = transaction.may_grow or flags & DENYOOM != 0
        transaction.is_speculative |= command.is_speculative(self._node.environment, argvs)
        self._reads = self._reads or flags & READONLY != 0
        self._raws.append(raw)
        self.queued_bytes += len(raw)
        for argv in argvs:
            transaction.commands.append((command.handler, argv, False))
            router.answer(session, QUEUED)
        return True

    def queue(
        self, session: Session, transaction: Transaction, command: Command, argv: Argv
    ) -> None:
        """Queue any command, or refuse it."""
        node = self._node
        router = node.router
        if command.name == b"MULTI":
            router.answer(session, CommandError(b"ERR MULTI calls can not be nested"))
            return
        if command.name == b"WATCH":
            router.answer(session, CommandError(b"ERR WATCH inside MULTI is not allowed"))
            return
        try:
            if self._is_held(session, command, argv):
                return
        except CommandError as error:
            self.is_broken = True
            node.command_stats.retract(command.display_name)
            node.count_rejected(command)
            router.answer(session, error)
            return
        for word in argv:
            self.queued_bytes += len(word)
        if command.name == b"SELECT":
            transaction.commands.append((select_in_transaction, argv, False))
            self._raws.append(encode_command(argv))
            self._selects = True
        else:
            flags = command.flags
            local = flags & CONNECTION != 0
            if session.tracking is not None:
                command = node.tracking.with_tracking(session, command)
            if command.name in PUBLISHES:
                self._publishes = True
            elif flags & (AFTER_REPLIES | DIVIDES) or command.name == b"CLIENT|REPLY":
                self.runs_alone = True
            transaction.has_scripts |= flags & SCRIPT != 0
            if local:
                self._note_local(transaction, command.name)
            if flags & INDEXED:
                self._uses_index = True
            else:
                transaction.is_speculative |= command.is_speculative(self._node.environment, [argv])
            transaction.commands.append((command.in_transaction or command.handler, argv, local))
            if not local:
                self._raws.append(encode_command(argv))
                transaction.writes = transaction.writes or is_logged(command, argv)
                self._reads = self._reads or flags & (READONLY | MAY_STORE) != 0
                transaction.may_grow = transaction.may_grow or flags & DENYOOM != 0
        router.answer(session, QUEUED)

    def _note_local(self, transaction: Transaction, name: bytes) -> None:
        if name in ON_TRACKING:
            self._uses_tracking = True
            self._switches_tracking |= name == b"CLIENT|TRACKING"
        elif name.startswith(b"SCRIPT|"):
            transaction.has_scripts = True
            self._uses_script_cache |= name != b"SCRIPT|LOAD"

    def _is_held(self, session: Session, command: Command, argv: Argv) -> bool:
        """Return whether a command waits for its slot's leader, and is then dispatched again.

        Raises:
            CommandError: the command cannot be queued.
        """
        node = self._node
        router = node.router
        if (
            command.flags & NO_MULTI
            or command.name in NOT_QUEUED
            or (command.name == b"CONFIG|REWRITE" and node.config.rewrites_users)
        ):
            raise CommandError(b"ERR Command not allowed inside a transaction")
        if router.holds_queued(session, command, argv):
            return True
        may_grow = command.flags & DENYOOM or command.flags & (SCRIPT | READONLY) == SCRIPT
        if node.memory.refusal and may_grow:  # EXEC runs whatever is queued
            raise CommandError(node.memory.refusal)
        # A client that is not idle may be waiting for its own script.
        if node.runtime.may_be_busy and not command.flags & ALLOW_BUSY and router.is_idle(session):
            error = node.script_control.busy_error()
            if error is not None and router.is_busy_for(command, argv):
                raise copy_of(error)
        return False

    def execute(self, session: Session, argv: Argv, sent: Argv) -> None:
        """Submit the transaction, for EXEC. `sent` is `argv`, or the RESPKV.ONCE that wraps it."""
        transaction = session.transaction
        router = self._node.router
        if transaction is None:
            router.answer(session, CommandError(b"ERR EXEC without MULTI"))
            return
        if self.is_broken:
            self.end(session)
            busy = self._node.script_control.busy_error() if router.is_idle(session) else None
            router.answer(session, CommandError(ABORTED) if busy is None else Discarded(busy.text))
            return
        if self.has_watched:
            transaction.watches, transaction.watch_calls = self.watches.states, self.watches.calls
        if len(argv) > 1:
            transaction.conditions = argv
        if self.needs_recheck and session.permissions is not None:
            self._refuse_queued(session, transaction)
        if router.holds_exec(session, transaction, sent):
            return
        if self._node.environment.cross_slot and not fits_one_slot(
            transaction, transaction.watches
        ):
            self._count_cross_slot(session, transaction)
        if sent is not argv:
            self._add_ticket(session, transaction, sent)
        if self._uses_index:
            _run_indexed_as_user(session, transaction)
            transaction.is_speculative |= transaction.writes  # otherwise nothing is logged
        is_awaited = self.runs_alone
        publish = self._hold_messages(session, transaction) if self._publishes else None
        if transaction.has_scripts or self._uses_tracking:
            is_awaited |= self._bind_handlers(session, transaction)
        if self._publishes and transaction.writes and _publishes_locally(transaction):
            self._node.mode.expect_message(session)
        raws = self._raws if transaction.writes else []
        session.transaction = None
        watches = self._take_watches()
        self.end(session)
        if self._node.loading and router.is_idle(session):
            router.answer(session, self._run_while_loading(transaction, argv))
        else:
            router.submit_transaction(session, transaction, raws, argv, self._selects)
        if watches is not None:  # only now, as the replica looks them up in its table
            watches.release()
        if publish is not None and isinstance(router, ClusterRouter):
            router.call_in_order(session, publish)
        if self._selects or self._switches_tracking:
            databases = 1 if self._node.in_cluster_mode else self._node.config["databases"]
            db = _last_db(transaction, session.db, databases)
            if db != session.db or self._switches_tracking:
                may_abort = watches is not None or transaction.may_abort
                may_abort = may_abort or transaction.ticket is not None
                is_awaited |= may_abort or not self._shares_outcome(session, transaction, argv)
                self.assumed = [*(self.assumed or []), (transaction, session.db)]
                session.db = db
        if is_awaited and not (session.is_waiting or session.closing):
            session.inbox.begin_wait(reasons.TRANSACTION)
            session.when_answered(partial(self._settle_after, session, transaction))

    def _count_cross_slot(self, session: Session, transaction: Transaction) -> None:
        kind = "multi", b"", session.principal.name
        offences = offences_in(self._node.environment.cross_slot[-1], kind)
        offences.count += 1
        if offences.needs_example(session.describe()):
            offences.add_example(session.describe(), _example_keys(transaction))

    def _shares_outcome(self, session: Session, transaction: Transaction, argv: Argv) -> bool:
        """Return whether the rest of the pipeline joins the transaction's batch or read round.

        Whatever may still refuse the transaction, such as a failover, then refuses the rest too.
        """
        pipeline = session.pipeline
        if pipeline is None or not pipeline.is_short:
            return False
        if pipeline.last_run is not None and pipeline.last_run[-1] is argv:
            return False  # there is no rest
        if transaction.last_db >= 0:
            return True
        if self._node.in_cluster_mode:
            return False
        replica = self._node.replica
        items = replica.proposals.current.items
        if items and items[-1].handler is transaction:
            return True
        only_reads = not (transaction.writes or pipeline.reads_before_write)
        return (
            only_reads
            and session.last_read is not None
            and session.last_read.handler is transaction
        )

    def keep_db(self, db: int) -> None:
        """Note a SELECT outside MULTI, which holds even if an earlier transaction does not run."""
        if self.assumed is not None:
            self.assumed = [(transaction, db) for transaction, _ in self.assumed]

    def _settle_after(self, session: Session, transaction: Transaction) -> None:
        self.settle(session)
        if self._selects and transaction.last_db >= 0:  # a new ACL may have denied a SELECT
            session.db = transaction.last_db
        session.inbox.end_wait(reasons.TRANSACTION)

    def settle(self, session: Session) -> None:
        """Undo what was assumed of transactions that have not run; all must be answered."""
        assumed, self.assumed = self.assumed, None
        if assumed is None:
            return
        if assumed[-1][0].last_db < 0:
            self._node.tracking.cancel_requests(session)
        else:
            self._node.tracking.apply_requests(session)
        for transaction, db_before in reversed(assumed):
            if transaction.last_db >= 0:
                break
            session.db = db_before

    def _run_while_loading(self, transaction: Transaction, argv: Argv) -> Reply:
        if transaction.ticket is not None or transaction.conditions is not None:  # they need data
            return Discarded(self._node.readiness.loading_error)
        return run_without_data(self._node, transaction, argv)

    def _add_ticket(self, session: Session, transaction: Transaction, argv: Argv) -> None:
        """Make the transaction run at most once; with DISCARD, not at all unless it has run."""
        if argv[3].upper() == b"DISCARD":
            transaction.watches = [ALWAYS_CHANGED]
        if transaction.slots is not None and not transaction.slots:
            return  # cluster mode, and no partition is involved
        raws = self._raws
        if transaction.conditions is not None:
            raws = [encode_command(transaction.conditions[1:]), *raws]
        checksum = b"%d" % crc32(b"".join(raws))
        transaction.ticket = [TICKET_COMMAND, record_name(session, argv[1]), argv[2], checksum]
        transaction.writes = True
        # Replicas may answer a read differently, so the leader logs the replies.
        transaction.is_speculative |= self._reads or not self._raws

    def _refuse_queued(self, session: Session, transaction: Transaction) -> None:
        """Replace the queued commands that the user is no longer permitted to run with errors."""
        for position, (_, argv, _) in enumerate(transaction.commands):
            error = self._node.users.refusal_in_exec(session, argv)
            if error is not None:
                transaction.commands[position] = partial(_refuse, error), argv, True
        self._encode_again(transaction)

    def _hold_messages(
        self, session: Session, transaction: Transaction
    ) -> Callable[[], None] | None:
        """Keep the queued messages in order with the client's others; see `hold_queued`."""
        node = self._node
        router = node.router
        if transaction.has_scripts and transaction.is_speculative and transaction.writes:
            held_messages.publish_with_scripts(node, session, transaction)
        # A repeat must have the same replies in the log, whatever is pipelined with it.
        elif transaction.ticket is None and held_messages.goes_with_scripts(node, session):
            held_messages.publish_with_scripts(node, session, transaction)
            transaction.is_speculative = True
        elif not isinstance(router, ClusterRouter):
            session.has_held_message = node.has_peers
        if isinstance(router, ClusterRouter):
            return held_messages.hold_queued(node, router, session, transaction)
        return None

    def _bind_handlers(self, session: Session, transaction: Transaction) -> bool:
        """Choose each handler by the script cache and the tracking options at its position.

        Return whether the transaction changes the script cache only when it runs. If so, the
        client's next EVALSHA must wait for the transaction.
        """
        node = self._node
        scripts = QueuedScripts(node.scripts)
        # As outside MULTI, a script is cached even if its command is then refused.
        caches_now = not (self.has_watched or self._uses_script_cache or transaction.may_abort)
        for position, (handler, argv, local) in enumerate(transaction.commands):
            command = resolve_logged(argv)
            if not local and command.flags & SCRIPT:
                has_source = not (is_evalsha(command) or is_function(command))
                if caches_now:
                    command, argv = node.scripts.with_source(command, argv)
                else:
                    command, argv = scripts.with_source(command, argv)
                handler = session.as_user(node.tracking.with_tracking(session, command)).handler
                if has_source and not caches_now:
                    handler = CachingScript(node.scripts, handler)
            elif not local:
                if self._uses_tracking:
                    handler = node.tracking.wrap(session, command, handler)
            elif command.name == b"CLIENT|TRACKING":
                handler = node.tracking.replying(session, execute(handler, session, argv))
            elif command.name in ON_TRACKING or (caches_now and command.name == b"SCRIPT|LOAD"):
                handler = KnownReply(execute(handler, session, argv))
            else:
                scripts.follow(argv)
            transaction.commands[position] = handler, argv, local
        if transaction.has_scripts:
            self._encode_again(transaction)
        return scripts.changes_cache

    def _encode_again(self, transaction: Transaction) -> None:
        self._raws = [encode_command(argv) for _, argv, local in transaction.commands if not local]


def _example_keys(transaction: Transaction) -> list[bytes]:
    """Return two of a transaction's keys that are in different slots, if it has any."""
    keys = [watched[1] for watched in transaction.watches if watched != ALWAYS_CHANGED]
    keys += condition_keys(transaction.conditions or [])
    for _, argv, _ in transaction.commands:
        keys += keys_of(resolve_logged(argv), argv)
    return spanning_keys(keys)


def fits_one_slot(transaction: Transaction, watches: list[Watched]) -> bool:
    """Return whether a transaction of replicated mode would do the same in cluster mode."""
    slots = {slot_of(watched[1]) for watched in watches if watched != ALWAYS_CHANGED}
    slots.update(map(slot_of, condition_keys(transaction.conditions or [])))
    for _, argv, _ in transaction.commands:
        command = resolve_logged(argv)
        try:
            slot = slot_of_command(command, argv) if is_routed(command) else -1
        except CrossSlot:
            return False
        if slot >= 0:
            slots.add(slot)
        elif covers_all_slots(command) or (command.name == b"SELECT" and argv[1] != b"0"):
            return False
        if len(slots) > 1:
            return False
    return len(slots) <= 1


def _publishes_locally(transaction: Transaction) -> bool:
    names = [argv[0].upper() for _, argv, local in transaction.commands if local]
    return b"PUBLISH" in names or b"SPUBLISH" in names


def _run_indexed_as_user(session: Session, transaction: Transaction) -> None:
    for position, (_, argv, local) in enumerate(transaction.commands):
        command = lookup(argv[0])
        if not local and command is not None and command.flags & INDEXED:
            transaction.commands[position] = session.as_user(command).handler, argv, False


def _last_db(transaction: Transaction, db: int, databases: int) -> int:
    """Return the database that a transaction which begins in `db` leaves selected, if it runs."""
    for handler, argv, _ in transaction.commands:
        if handler is select_in_transaction:
            with suppress(CommandError):
                db = database_number(argv, databases)
    return db


def _refuse(error: CommandError, _: Session, argv: Argv) -> Reply:
    raise copy_of(error)
