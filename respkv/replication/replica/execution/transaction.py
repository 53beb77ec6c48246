"""Executes MULTI ... EXEC as one atomic item of a batch."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.clock import TimeSlice
from respkv.base.errors import (
    CommandError,
    Discarded,
    drop_frames,
)
from respkv.base.semantics import PARTS_SEMANTICS
from respkv.data.commands.common.lost_values import (
    first_loss,
    lost_error,
    refusal_for_loss,
    spread_loss,
)
from respkv.data.commands.generic.once import bounded, kept, remember, revived
from respkv.data.commands.generic.once_replies import settled
from respkv.data.commands.table import (
    PUBSUB,
    SCRIPT,
    SPECULATIVE,
    Command,
    Handler,
    keys_of,
    lookup,
    resolve,
    resolve_logged,
)
from respkv.data.commands.transactions import failed_condition
from respkv.data.keyspace.command_stats import CommandStats
from respkv.data.keyspace.context import FINISHING, IN_TRANSACTION, READING, WRITING
from respkv.data.keyspace.keyspace import Keyspace, Watched
from respkv.data.keyspace.local import Change
from respkv.data.keyspace.positions.requests import MISMATCH
from respkv.data.scripts.queued import CachingScript
from respkv.data.storage.damage import RecordLost
from respkv.data.wire.reply import NULL_ARRAY, Replies, Reply, frozen, is_error
from respkv.data.wire.streamed_reply import joined
from respkv.replication.replica.batch import select_in_transaction
from respkv.replication.replica.client import Client
from respkv.replication.replica.execution.call import execute
from respkv.replication.replica.execution.client_handlers import (
    KnownReply,
    Publication,
    track_in_order,
)
from respkv.replication.replica.execution.effects_log import EntryEffects, logged_conditions
from respkv.replication.replica.principal import NODE, NOT_CURRENT, Principal

# In a logged transaction that runs at most once. Arguments: client, ticket, checksum.
TICKET_COMMAND: Final = b"RESPKV.TICKET"

PUBLISHES: Final = frozenset((b"PUBLISH", b"SPUBLISH"))

UNKNOWN_OUTCOME: Final = (
    b"DAMAGED The outcome depended on a value that is lost; see the server's log"
)


class DeferredReply:
    """A deferred reply: `finish` computes it when it is next in the client's reply order."""

    def __init__(self, finish: Callable[[], Reply]) -> None:
        self.finish = finish


class Transaction:
    """The queued commands of a MULTI ... EXEC, its watched keys and its conditions.

    `commands` holds (handler, argv, whether it is connection-local). Watched keys and conditions
    are checked when the entry is applied, because other entries may commit after it is proposed.
    """

    def __init__(self, client: Client | None = None) -> None:
        self.client = client
        self.principal = NODE  # see `checked`
        self.commands: list[tuple[Handler, list[bytes], bool]] = []
        self.watches: list[Watched] = []
        self.watch_calls = 0  # that fill `watches`; the last ones may not have run yet
        self.logged_watches = -1  # if not negative, its batch's payload has only so many `watches`
        self.conditions: list[bytes] | None = None  # the call of EXEC, if it has arguments
        self.last_db = -1  # the database selected at the end; -1: not executed yet
        self.writes = False  # whether any of the commands may change the keyspace
        self.has_scripts = False
        # It has commands that only the leader may run, before they are logged
        self.is_speculative = False
        self.may_grow = False  # whether any command may increase memory use
        self.slots: set[int] | None = None  # of its keys and the watched ones; cluster mode
        self.ran = False  # it was neither aborted nor refused
        self.replies: list[Reply] = []  # filled by speculative execution
        self.ticket: list[bytes] | None = None  # a call of `TICKET_COMMAND`
        self.ends: list[float] | None = None  # of its commands, if a follower has forwarded it
        self.is_repeat = False  # its replies are those of an earlier run
        self.time_slice: TimeSlice | None = None  # in a replay: when to pause between two commands
        self.is_paused = False  # its reply is void, and the next call continues it
        self._published_changes = 0  # those whose keyspace events have preceded a message

    def __call__(self, keyspace: Keyspace, argv: list[bytes]) -> Reply:
        """Run all commands, or none: see `_abort_reply`."""
        outer = keyspace.context.enter(IN_TRANSACTION)
        try:
            if self.is_paused:
                return self._stored(keyspace, self._run_commands(keyspace, self.replies))
            if self.principal.fails_condition(keyspace):
                raise Discarded(NOT_CURRENT)
            if self.ticket is not None:
                return self._run_once(keyspace, self.ticket)
            return self._run_all(keyspace)
        finally:
            keyspace.context.leave(outer)

    def _run_once(self, keyspace: Keyspace, ticket: list[bytes]) -> Reply:
        """Run the transaction and store its replies, unless it has been run or aborted before."""
        result = keyspace.requests.find(ticket[1], ticket[2], int(ticket[3]))
        self.is_repeat = result is not None
        if result is not None:
            return self._repeat(keyspace, revived(result.reply))
        return self._stored(keyspace, self._run_all(keyspace))

    def _stored(self, keyspace: Keyspace, reply: Reply) -> Reply:
        """Return the reply, and store it for a repeat if the finished transaction has a ticket."""
        ticket, effects = self.ticket, keyspace.context.effects
        if ticket is None or self.is_paused:
            return reply
        if reply is NULL_ARRAY or is_error(reply):
            stored = kept(keyspace, reply)
            if isinstance(effects, EntryEffects):  # an aborted MULTI would not store the reply
                effects.end(keyspace.db_index)
                keyspace.context.position += 1
                effects.begin(keyspace.db_index)
        else:
            replies = self.replies
            if effects is None:
                replies = reply.items if isinstance(reply, Replies) else reply
            stored = [
                kept(keyspace, replies[at]) for at, each in enumerate(self.commands) if not each[2]
            ]
        remember(keyspace, ticket, int(ticket[3]), bounded(stored), effects is None)
        return reply

    def _repeat(self, keyspace: Keyspace, reply: Reply) -> Reply:
        """Return the first run's reply. Only the commands that act on the connection run again."""
        if not isinstance(reply, list):
            return reply
        if len(reply) != len([each for each in self.commands if not each[2]]):
            raise CommandError(MISMATCH)
        for handler, argv, _ in self.commands:
            if argv[0].upper() == b"SELECT":
                execute(handler, keyspace, argv)
        self.replies, self.last_db = reply, keyspace.db_index
        if keyspace.context.effects is None:
            return self.finish_with(reply, self.last_db)
        return DeferredReply(partial(self.finish_with, reply, self.last_db))

    def _run_all(self, keyspace: Keyspace) -> Reply:
        effects = keyspace.context.effects
        if isinstance(effects, EntryEffects):
            return self._run_speculatively(keyspace, effects)
        if keyspace.unknown_counters and self._has_unknown_outcome(keyspace):
            return self._spread_loss(keyspace)
        if self.may_abort and (aborted := self._abort_reply(keyspace, None)) is not None:
            return aborted
        self.ran = True
        return self._run_commands(keyspace, [])

    def _run_commands(self, keyspace: Keyspace, replies: list[Reply]) -> Reply:
        """Run the commands that have no reply yet; at least one before a pause."""
        began = keyspace.node.command_stats.clock()
        self.is_paused = False
        first, time_slice = len(replies), self.time_slice
        keeps_replies = (
            self.client is not None or self.ticket is not None or not keyspace.context.is_replayed
        )
        for position in range(first, len(self.commands)):
            if time_slice is not None and position > first and time_slice.is_over():
                self.replies, self.is_paused = replies, True
                return None
            handler, command_argv, local = self.commands[position]
            keyspace.trim_cache()
            if local:
                if changes := keyspace.local.changed:
                    self._publish_events(keyspace, command_argv, changes, len(changes))
                reply = self._run_local(keyspace, handler, command_argv)
                handler = _counted_as(handler, command_argv)
            else:
                reply = self._run(keyspace, handler, command_argv)
                # A read-only transaction is not logged, so it must not advance the position.
                if keyspace.context.applying:
                    if self.ticket is not None and keyspace.context.semantics >= PARTS_SEMANTICS:
                        reply = _settled(reply)
                    keyspace.context.position += 1
            replies.append(reply if keeps_replies else None)
            if self.client is not None:  # as outside a transaction, replay is not timed
                began = keyspace.node.command_stats.record_one(
                    handler, command_argv, began, self.client, reply
                )
                if is_error(reply):
                    self.client.count_error(reply)
        self.last_db = keyspace.db_index
        return joined(replies)

    def _publish_events(
        self, keyspace: Keyspace, argv: list[bytes], changes: list[Change], count: int
    ) -> None:
        """If a command publishes, send the keyspace events of the first `count` changes before it."""
        client = self.client
        if client is None or argv[0].upper() not in PUBLISHES:
            return
        if client.is_subscriber:
            if self.slots is not None:  # cluster mode: its message waits for the reply anyway
                return
            client.hold_pushes()
        keyspace.local.publish_events(changes, self._published_changes, count)
        self._published_changes = count

    def _has_unknown_outcome(self, keyspace: Keyspace) -> bool:
        """Return whether a replay cannot tell if the watched keys had changed."""
        return keyspace.context.is_replayed and any(
            [keyspace.is_doubtful(watched) for watched in self.watches]
        )

    def _spread_loss(self, keyspace: Keyspace) -> Reply:
        replies: list[Reply] = []
        for handler, argv, _ in self.commands:
            if handler is select_in_transaction:
                execute(handler, keyspace, argv)
            else:
                spread_loss(keyspace, argv, may_block=False)
            keyspace.context.position += 1
            replies.append(CommandError(UNKNOWN_OUTCOME))
        return replies

    def _run_speculatively(self, keyspace: Keyspace, effects: EntryEffects) -> Reply:
        """Execute the transaction speculatively, logging its writes in `effects`.

        Some commands of the connection are deferred to `_finish`; see `_is_deferred`.
        """
        if effects.is_logged:
            if keyspace.database.has_lost_keys():
                self._check_script_keys(keyspace)
            effects.begin(keyspace.db_index, self.watches)
            keyspace.context.enter(FINISHING)
        self.replies = []
        if self.may_abort:
            outer = keyspace.context.enter(WRITING if effects.is_logged else READING)
            aborted = self._abort_reply(keyspace, effects if effects.is_logged else None)
            keyspace.context.leave(outer)
            if aborted is not None:
                return aborted
        self.ran = True
        began = keyspace.node.command_stats.clock()
        events: dict[int, Callable[[], None]] = {}  # by the position of a deferred command
        for handler, command_argv, local in self.commands:
            keyspace.trim_cache()
            command = lookup(command_argv[0])
            flags = 0 if command is None else command.flags
            reply: Reply = None
            if local:
                if not self._is_deferred(handler, command_argv):
                    reply = self._run_local(keyspace, handler, command_argv)
                    handler = _counted_as(handler, command_argv)
                elif changes := keyspace.local.changed:
                    events[len(self.replies)] = partial(
                        self._publish_events, keyspace, command_argv, changes, len(changes)
                    )
            elif flags & (SPECULATIVE | PUBSUB) or not effects.is_logged:
                reply = self._run(keyspace, handler, command_argv)
            else:
                reply = self._run_logged(keyspace, effects, handler, command_argv)
            if self.ends is not None:
                self.ends.append(keyspace.node.command_stats.clock())
            else:
                began = keyspace.node.command_stats.record_one(
                    handler, command_argv, began, self.client, reply
                )
            self.replies.append(reply)
        self.last_db = keyspace.db_index
        return DeferredReply(partial(self._finish, events))

    def _is_deferred(self, handler: Handler, argv: list[bytes]) -> bool:
        """Return whether a command of the connection must wait for the commit.

        Subscribers may see a message only then. A script may yet be undone, and its transaction
        must then have had no effect at all.
        """
        command = lookup(argv[0])
        if command is None or command.flags & PUBSUB:
            return command is not None
        return self.has_scripts and command.name != b"TIME" and not isinstance(handler, KnownReply)

    def forget_run(self) -> None:
        """Return to the state before a speculative run, which was undone."""
        self.ran, self.replies, self.last_db = False, [], -1

    def _check_script_keys(self, keyspace: Keyspace) -> None:
        """Discard the transaction if a script declares a lost key. EXEC has checked the rest."""
        database = keyspace.database
        replaced: set[bytes] = set()
        for handler, argv, _ in self.commands:
            command = resolve_logged(argv)
            if handler is select_in_transaction or command.name in (b"FLUSHALL", b"FLUSHDB"):
                return
            if not command.flags & SCRIPT:
                refusal_for_loss(database, command, argv, replaced)  # fills `replaced`
            elif loss := first_loss(database, keys_of(command, argv), replaced):
                raise Discarded(loss.text)

    def _run(self, keyspace: Keyspace, handler: Handler, argv: list[bytes]) -> Reply:
        return frozen(execute(checked(handler, self.principal, keyspace), keyspace, argv))

    def _run_local(self, keyspace: Keyspace, handler: Handler, argv: list[bytes]) -> Reply:
        """Run a command of the connection. TIME shows the time at which the others run."""
        if isinstance(handler, KnownReply):
            track_in_order(keyspace, handler.apply)
            return handler.reply
        reply = execute(handler, self.client, argv)
        is_time = type(reply) is list and argv[0].upper() == b"TIME"
        return keyspace.time_reply() if is_time else reply

    def _run_logged(
        self, keyspace: Keyspace, effects: EntryEffects, handler: Handler, argv: list[bytes]
    ) -> Reply:
        refusal = self.principal.refusal(keyspace, argv)
        if refusal is not None:
            return refusal
        effects.add_queued(keyspace.db_index, argv)
        outer = keyspace.context.enter(WRITING)
        reply = frozen(execute(handler, keyspace, argv))
        keyspace.context.leave(outer)
        keyspace.context.position += 1
        effects.selected(keyspace.db_index)
        return reply

    def _finish(self, events: dict[int, Callable[[], None]]) -> Reply:
        for position, (handler, argv, local) in enumerate(self.commands):
            if position in events:
                events[position]()
            if local and self._is_deferred(handler, argv):
                self.replies[position] = execute(handler, self.client, argv)
            elif isinstance(handler, CachingScript):
                handler.cache_source(argv)
            reply = self.replies[position]
            if self.client is not None and is_error(reply):
                self.client.count_error(reply)
        return joined(self.replies)

    def finish_with(self, replies: list[Reply], last_db: int) -> Reply:
        """Merge the replies to a forwarded or repeated transaction with the local commands'."""
        self.ran, self.last_db = True, last_db
        rest = iter(replies)
        self.replies = []
        # The leader has published these before the local commands change any subscription.
        receivers = {
            position: handler.reply(argv)
            for position, (handler, argv, _) in enumerate(self.commands)
            if isinstance(handler, Publication)
        }
        for position, (handler, argv, local) in enumerate(self.commands):
            if local and self.is_repeat and argv[0].upper().endswith(b"PUBLISH"):
                self.replies.append(0)
                continue
            reply = execute(handler, self.client, argv) if local else next(rest)
            if isinstance(handler, CachingScript):
                handler.cache_source(argv)
            elif position in receivers and not is_error(reply):
                reply = receivers[position]
            self.replies.append(reply)
            if self.client is not None and is_error(reply):
                self.client.count_error(reply)
        return joined(self.replies)

    def queued_messages(self) -> list[tuple[int, Command, list[bytes]]]:
        """Return the messages that the connection would publish, without those the ACL refuses."""
        found: list[tuple[int, Command, list[bytes]]] = []
        for position, (handler, argv, is_local) in enumerate(self.commands):
            command = lookup(argv[0]) if is_local else None
            if (
                command is not None
                and command.name in PUBLISHES
                and handler is (command.in_transaction or command.handler)
            ):
                found.append((position, command, argv))
        return found

    @property
    def publishes(self) -> bool:
        """Whether its messages are due: it has run, and for the first time."""
        return self.ran and not self.is_repeat

    def uncount(self, usage: CommandStats) -> None:
        """Subtract the queued commands from the command statistics, as they will not run."""
        for _, argv, _ in self.commands:
            usage.retract(resolve(argv).display_name)

    @property
    def may_abort(self) -> bool:
        """Whether the state of keys decides if it runs."""
        return len(self.watches) > 0 or self.conditions is not None

    def _abort_reply(self, keyspace: Keyspace, effects: EntryEffects | None) -> Reply:
        """Return the reply if a watched key has changed or a condition fails, and otherwise None."""
        db, conditions, watches = keyspace.db_index, self.conditions, self.watches
        if effects is None and self.logged_watches >= 0:
            watches = watches[: self.logged_watches]  # as in a replay: a check may expire a key
        is_broken = any([keyspace.has_changed(watched) for watched in watches])
        keyspace.select(db)
        reply: Reply = NULL_ARRAY if is_broken else None
        if conditions is not None and not is_broken:
            reply = self._check_conditions(keyspace, conditions, effects)
        if reply is not None and self.client is not None:
            self.uncount(keyspace.node.command_stats)
        return reply

    def _check_conditions(
        self, keyspace: Keyspace, conditions: list[bytes], effects: EntryEffects | None
    ) -> Reply:
        refusal = self.principal.refusal(keyspace, conditions)
        if refusal is not None:
            return Discarded(refusal.text)
        if effects is not None:  # the check removes expired keys, so every replica must repeat it
            effects.add_queued(keyspace.db_index, logged_conditions(conditions))
        try:
            return failed_condition(keyspace, conditions)
        except RecordLost as loss:
            if keyspace.context.is_replayed:
                return self._spread_loss(keyspace)
            if keyspace.context.applying:
                keyspace.note_failed_write()
            return Discarded(lost_error(drop_frames(loss)).text)


def _settled(reply: Reply) -> Reply:
    try:
        return settled(reply)
    except RecordLost as loss:
        return lost_error(drop_frames(loss))


def _counted_as(handler: Handler, argv: list[bytes]) -> Handler:
    """Return the handler by which the statistics know a connection command."""
    return resolve(argv).handler if isinstance(handler, KnownReply) else handler


def checked(handler: Handler, principal: Principal, keyspace: Keyspace) -> Handler:
    """Return the handler, wrapped in `Principal.refusal` if that may refuse anything."""
    if principal.version >= keyspace.users.version and not (
        keyspace.has_feed or keyspace.watches_writes
    ):
        return handler
    if isinstance(handler, Transaction):
        handler.principal = principal
        return handler
    return principal.checking(handler)
