"""MULTI ... EXEC as one item of a batch: it applies as a whole, at one position of the log."""

import logging
from collections.abc import Callable
from typing import Any, Final

from respkv.commands.table import PUBSUB, RUNS_FIRST, Handler, lookup, resolve
from respkv.errors import CommandError, InvariantViolation, LogTimeBehind, TakesLong
from respkv.keyspace.command_stats import Usage
from respkv.keyspace.keyspace import Keyspace, Watched
from respkv.replica.apply.effects_log import EntryEffects
from respkv.replica.client import Client
from respkv.replica.principal import NODE, Author
from respkv.wire.reply import NULL_ARRAY, Reply, frozen
from respkv.wire.streamed_reply import joined

logger = logging.getLogger(__name__)

_NO_ANSWER: Final = (
    *(MemoryError, RecursionError, OSError, InvariantViolation),
    *(LogTimeBehind, TakesLong),
)

internal_errors = 0  # handlers that failed in a way no client can cause; CI fails when not 0


def answer_to(error: Exception, argv: list[bytes]) -> CommandError:
    """Return the reply for what a handler raised; a client's mistake and a bug both get one.

    Raises:
        MemoryError, RecursionError, OSError, InvariantViolation: may differ between replicas, so
            this one stops.
        LogTimeBehind, TakesLong: a read that only a batch can answer.
    """
    global internal_errors
    if isinstance(error, CommandError):
        error.__traceback__ = None  # it refers to the frame that keeps the replies: a cycle
        return error
    if isinstance(error, _NO_ANSWER):
        raise error
    internal_errors += 1
    name = argv[0][:64].decode(errors="replace") if argv else "?"
    logger.error("internal error in %s", name, exc_info=error)
    return CommandError(b"ERR internal error")


def execute(
    handler: Callable[[Any, list[bytes]], Reply], subject: object, argv: list[bytes]
) -> Reply:
    """Run one handler; raises what `answer_to` raises."""
    try:
        return handler(subject, argv)
    except Exception as error:
        reply = answer_to(error, argv)
        if isinstance(subject, Keyspace):
            subject.usage.fail(handler, argv)
        return reply


class LaterReply:
    """A reply that `finish` completes when its turn among the client's replies has come."""

    def __init__(self, finish: Callable[[], Reply]) -> None:
        self.finish = finish


class Transaction:
    """Queued commands and what WATCH remembers for them.

    `commands` holds (handler, argv, whether it runs on the connection). Whether a watched key has
    changed is checked when the entry is applied, not when it is proposed: other entries may be
    committed in between.
    """

    def __init__(self, client: Client | None = None) -> None:
        self.client = client
        self.author = NODE  # see `checked`
        self.commands: list[tuple[Handler, list[bytes], bool]] = []
        self.watches: list[Watched] = []
        self.last_db = -1  # the database selected at its end; -1: it has not run
        self.writes = False  # whether any of the commands may change the keyspace
        self.has_scripts = False
        self.runs_first = False  # it has commands that only the leader may run
        self.may_grow = False  # whether any of them may need memory
        self.slots: set[int] | None = None  # of its keys and the watched ones; cluster mode
        self.ran = False  # neither stopped by WATCH nor refused
        self.replies: list[Reply] = []  # if it runs before it is logged

    def __call__(self, keyspace: Keyspace, argv: list[bytes]) -> Reply:
        """Run all commands, or none (a null array) when a watched key has changed."""
        effects = keyspace.effects
        if isinstance(effects, EntryEffects):
            return self._run_first(keyspace, effects)
        if self._watch_broken(keyspace):
            return NULL_ARRAY
        self.ran = True
        began = keyspace.usage.clock()
        keyspace.may_park = False
        replies: list[Reply] = []
        for handler, command_argv, local in self.commands:
            if local:
                reply = execute(handler, self.client, command_argv)
            else:
                reply = self._run(keyspace, handler, command_argv)
                # A transaction that only reads is not logged, so no replica counts its commands.
                if keyspace.applying:
                    keyspace.position += 1
            began = keyspace.usage.took(handler, [command_argv], 1, began, self.client)
            replies.append(reply)
            if isinstance(reply, CommandError) and self.client is not None:
                self.client.count_error(reply)
        keyspace.may_park = True
        self.last_db = keyspace.db_index
        return joined(replies)

    def _run_first(self, keyspace: Keyspace, effects: EntryEffects) -> Reply:
        """Do what a call does, but before the entry is logged, and note what to log.

        Pub/sub commands run in `_finish`: others may see a message only once the entry is
        committed.
        """
        if effects.is_logged:
            effects.begin(keyspace.db_index, self.watches)
        keyspace.applying = effects.is_logged
        self.replies = []
        if self._watch_broken(keyspace):
            return NULL_ARRAY
        self.ran = True
        began = keyspace.usage.clock()
        keyspace.may_park = False
        for handler, command_argv, local in self.commands:
            command = lookup(command_argv[0])
            flags = 0 if command is None else command.flags
            reply: Reply = None
            if local:
                if not flags & PUBSUB:
                    reply = execute(handler, self.client, command_argv)
            elif flags & RUNS_FIRST or not effects.is_logged:
                keyspace.applying = False
                reply = self._run(keyspace, handler, command_argv)
            else:
                reply = self._run_logged(keyspace, effects, handler, command_argv)
            began = keyspace.usage.took(handler, [command_argv], 1, began, self.client)
            self.replies.append(reply)
        keyspace.applying = False
        keyspace.may_park = True
        self.last_db = keyspace.db_index
        return LaterReply(self._finish)

    def _run(self, keyspace: Keyspace, handler: Handler, argv: list[bytes]) -> Reply:
        return frozen(execute(checked(handler, self.author, keyspace), keyspace, argv))

    def _run_logged(
        self, keyspace: Keyspace, effects: EntryEffects, handler: Handler, argv: list[bytes]
    ) -> Reply:
        refusal = self.author.refusal(keyspace, argv)
        if refusal is not None:
            return refusal
        try:
            effects.add(keyspace.db_index, argv)
        except CommandError as error:  # there is no room for it
            return error
        keyspace.applying = True
        reply = frozen(execute(handler, keyspace, argv))
        keyspace.position += 1
        effects.selected(keyspace.db_index)
        return reply

    def _finish(self) -> Reply:
        for position, (handler, argv, local) in enumerate(self.commands):
            command = lookup(argv[0])
            if local and command is not None and command.flags & PUBSUB:
                self.replies[position] = execute(handler, self.client, argv)
            reply = self.replies[position]
            if isinstance(reply, CommandError) and self.client is not None:
                self.client.count_error(reply)
        return joined(self.replies)

    def finish_with(self, replies: list[Reply], last_db: int) -> Reply:
        """Return the reply to a transaction whose commands on the keyspace have run elsewhere."""
        self.ran, self.last_db = True, last_db
        rest = iter(replies)
        self.replies = [
            execute(handler, self.client, argv) if local else next(rest)
            for handler, argv, local in self.commands
        ]
        for reply in self.replies:
            if isinstance(reply, CommandError) and self.client is not None:
                self.client.count_error(reply)
        return joined(self.replies)

    def uncount(self, usage: Usage) -> None:
        """Subtract the commands from the statistics, as they do not run."""
        for _, argv, _ in self.commands:
            usage.call(resolve(argv).display_name, -1)

    def _watch_broken(self, keyspace: Keyspace) -> bool:
        db = keyspace.db_index
        broken = any([keyspace.has_changed(watched) for watched in self.watches])
        keyspace.select(db)
        if broken and self.client is not None:
            self.uncount(keyspace.usage)
        return broken


def checked(handler: Handler, author: Author, keyspace: Keyspace) -> Handler:
    """Return the handler, or one that checks each command again if the users have changed."""
    if author.version >= keyspace.users.version:
        return handler
    if isinstance(handler, Transaction):
        handler.author = author
        return handler
    return author.checking(handler)


class Watch:
    """WATCH: a linearizable read that notes each key's version in the client's own list."""

    def __init__(self, watches: list[Watched], db: int) -> None:
        self._watches = watches
        self._db = db

    def run(self, keyspace: Keyspace, argv: list[bytes]) -> Reply:
        """Remember the keys in argv[1:]."""
        for key in argv[1:]:
            keyspace.peek(key)  # LogTimeBehind when log time must move before this can be judged
        for key in argv[1:]:
            if not any(db == self._db and key == known for db, known, *_ in self._watches):
                self._watches.append(keyspace.watched(self._db, key))
        return "OK"
