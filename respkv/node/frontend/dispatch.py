"""Command dispatch for one client: a fast path, a fully checked path, and MULTI/EXEC."""

from time import perf_counter
from typing import Final

from respkv.acl.user import DEFAULT, User
from respkv.acl.without_quorum import allowed_without_quorum, needs_current_acl
from respkv.commands.common.blocking import may_wait
from respkv.commands.generic.sort import is_logged
from respkv.commands.routing import is_routed
from respkv.commands.table import (
    ADMIN,
    BLOCKING,
    CONNECTION,
    DENYOOM,
    INTERNAL,
    MAY_REPLICATE,
    MAY_STORE,
    NO_AUTH,
    NO_MULTI,
    PUBSUB,
    READONLY,
    SCRIPT,
    SPECULATIVE,
    TABLE,
    WRITE,
    Command,
    Handler,
    lookup,
    resolve,
)
from respkv.errors import CommandError, Discarded, HugeCommand, NotForSubscribers
from respkv.keyspace.keyspace import Watched
from respkv.node.clients.session import UNKNOWN, ClientTracking, Session
from respkv.node.node import LOADING_ERROR, Node
from respkv.node.pubsub.broker import Subscriptions
from respkv.node.routing.router import ClusterRouter
from respkv.node.runtime.loop import Timer
from respkv.replica.admission import OUT_OF_MEMORY
from respkv.replica.apply.transaction import Transaction, execute
from respkv.replica.batch import database_number, select_in_transaction
from respkv.replica.client import BlockedCallHandle
from respkv.replica.principal import Principal
from respkv.scripts.as_user import AsUser
from respkv.scripts.cache import is_evalsha, is_function
from respkv.scripts.queued import QueuedScripts
from respkv.wire.reply import OK, Reply
from respkv.wire.run import Argv, encode_command
from respkv.wire.streamed_reply import LONG_ITEMS

# These commands change the encoding of replies, or the permissions of commands in flight. They
# therefore run only after all earlier commands have been answered.
CHANGES_REPLIES: Final = frozenset(
    b"AUTH HELLO RESET CLIENT|REPLY ACL|DELUSER ACL|LOAD ACL|SETUSER".split()
)
ECHOES: Final = frozenset((b"PING", b"ECHO"))  # their replies depend only on their arguments
# RESP2 cannot distinguish a message from a reply, so a subscriber may send only these commands.
ALLOWED_TO_SUBSCRIBERS: Final = frozenset(
    b"SUBSCRIBE UNSUBSCRIBE PSUBSCRIBE PUNSUBSCRIBE SSUBSCRIBE SUNSUBSCRIBE PING QUIT RESET".split()
)
# The start of an HTTP request. Any web page can make a browser send one to a port on localhost.
FROM_BROWSERS: Final = frozenset((b"POST", b"HOST:"))
# These commands read keyspaces directly, so they wait while a keyspace holds uncommitted writes.
READS_KEYSPACES: Final = frozenset((b"DEBUG", b"CLUSTER|COUNTKEYSINSLOT", b"CLUSTER|GETKEYSINSLOT"))
AHEAD_SECONDS: Final = 0.001  # retry interval of READS_KEYSPACES commands
# These commands are answered asynchronously, so MULTI cannot queue them.
NOT_QUEUED: Final = frozenset(
    b"ACL|DELUSER ACL|LOAD ACL|SAVE ACL|SETUSER MIGRATE CLUSTER|FORGET CLUSTER|MEET RESPKV.MEMBERS "
    b"RESPKV.REPLACE".split()
)
LATER: Final = object()  # returned by a handler that replies later, and then calls `resume`


class Dispatcher(Session):
    """The part of `Connection` that checks parsed requests and submits them to the router."""

    def __init__(self, node: Node) -> None:
        super().__init__(node.next_client_id(), node.turn_time)
        self.node = node
        # True in a transaction, with tracking, with subscriptions or with limited permissions. The
        # fast path is then off.
        self._special = False
        self._raws: list[bytes] = []
        self._transaction_broken = False
        self._transaction_runs_alone = False  # a queued command satisfies `_runs_alone`
        self._watches: list[Watched] = []
        self._blocked_timer: Timer | None = None
        self._is_deferred = False  # the current command will be dispatched again
        # Takes effect once all commands that were allowed under the older ACL are answered.
        self._next_principal = self.principal

    def begin_input(self) -> None:
        """Start a group of commands that are dispatched together."""
        router = self.node.router
        router.begin_input()
        if self.principal is not self._next_principal and router.is_idle(self):
            self.principal = self._next_principal

    def dispatch(self, argvs: list[Argv], raw: bytes) -> None:
        """Run commands that have the same name and argument count. `raw` is their RESP form."""
        node = self.node
        is_refused = len(argvs[0]) > LONG_ITEMS and node.limits.refuses_huge
        command = None if is_refused else TABLE.get(argvs[0][0])
        if (
            command is None
            or command.subcommands
            or command.flags & (CONNECTION | INTERNAL | BLOCKING | MAY_STORE | SCRIPT)
            or self._special
            or not self.authenticated
            or node.guarded
            or not command.accepts(len(argvs[0]))
        ):
            if command is not None and (
                (command.name in ECHOES and self._echo(command, argvs))
                or (command.flags & SCRIPT and self._run_scripts(command, argvs, raw))
            ):
                return
            for position, argv in enumerate(argvs):
                self._dispatch_checked(argv)
                if self.closing:
                    break
                if self.is_waiting:
                    self.wait_with(argvs[position + 1 :])
                    break
            return
        self.last_command = name = command.display_name
        node.command_stats.call(name, len(argvs))
        if command.flags & WRITE:
            node.router.submit_write(self, command, argvs, raw)
        else:
            node.router.submit_read(self, command, argvs)

    def _echo(self, command: Command, argvs: list[Argv]) -> bool:
        """Answer a run of PING or ECHO. Return False if it needs the checked path."""
        node = self.node
        if (
            self._special
            or not self.authenticated
            or node.guarded
            or not command.accepts(len(argvs[0]))
            or not node.router.is_idle(self)
        ):
            return False
        self.last_command = name = command.display_name
        node.command_stats.call(name, len(argvs))
        if not self.replies:
            node.runtime.replies_ready(self)
        began = perf_counter()
        replies = [execute(command.handler, self, argv) for argv in argvs]
        node.command_stats.record(command.handler, argvs, len(argvs), began, self)
        self.reply_all(replies)
        return True

    def _run_scripts(self, command: Command, argvs: list[Argv], raw: bytes) -> bool:
        """Submit a run of EVAL or EVALSHA. Return False if it needs the checked path."""
        node = self.node
        if (
            self._special
            or not self.authenticated
            or node.guarded
            or command.flags & (READONLY | INTERNAL)
            or not command.accepts(len(argvs[0]))
        ):
            return False
        found = command
        calls = []
        for argv in argvs:
            found, call = node.scripts.with_source(command, argv)
            if is_evalsha(found):
                return False
            calls.append(call)
        self.last_command = name = command.display_name
        node.command_stats.call(name, len(argvs))
        node.router.submit_write(self, found, calls, raw)
        return True

    def _dispatch_checked(self, argv: Argv) -> None:
        """Run one command on the checked path: lookup, AUTH, ACL, loading and CLIENT PAUSE."""
        node = self.node
        command = lookup(argv[0])
        if command is None and argv[0].upper() in FROM_BROWSERS:
            node.warn_cross_protocol(self)
            self.abort()
            return
        try:
            command = resolve(argv)
            flags = command.flags
            if not (self.authenticated or flags & NO_AUTH) and node.users.requires_password:
                raise CommandError(b"NOAUTH Authentication required.")
            if (
                self.permissions is not None
                or needs_current_acl(command, argv)
                or (node.users.acl_unverified and not allowed_without_quorum(command, argv))
            ):
                if node.loading:
                    self._check_while_loading(command, argv)
                elif node.users.must_wait(self):
                    self.wait_with([argv])
                    return
                node.users.check(self, command, argv)
            if len(argv) > LONG_ITEMS and node.limits.refuses_huge:
                raise HugeCommand
            if self.is_resp2_subscriber and command.name not in ALLOWED_TO_SUBSCRIBERS:
                raise NotForSubscribers(command.display_name.encode())
            if flags & ADMIN and command.name == b"DEBUG":
                node.check_debug(self)
            if node.guarded and node.must_wait(self, command, self._may_write(command, argv)):
                self.wait_with([argv])
                return
        except CommandError as error:
            self._transaction_broken = True
            if argv[0].upper() == b"EXEC":  # a refused EXEC always discards the transaction
                self.end_transaction()
                error = Discarded(error.text)
            if command is not None and command.subcommands and len(argv) > 1:
                command = command.subcommands.get(argv[1].upper())
            node.count_rejected(command)
            node.router.answer(self, error)
            return
        self.last_command = name = command.display_name
        node.command_stats.call(name)
        if node.monitors:
            self._run_monitored(command, argv)
        else:
            self._run(command, argv)

    def _check_while_loading(self, command: Command, argv: Argv) -> None:
        """Raise LOADING unless the ACL known at startup suffices to authorize this command."""
        may_have_changed = self.node.cluster is not None or self.node.users.acl_unverified
        if may_have_changed and not (
            command.flags & NO_AUTH or allowed_without_quorum(command, argv)
        ):
            raise CommandError(LOADING_ERROR)

    def _run_monitored(self, command: Command, argv: Argv) -> None:
        """Run one command and report it to MONITOR clients. EXEC reports the queued commands."""
        monitors, queued = self.node.monitors, self.transaction
        self._is_deferred = False
        self._run(command, argv)
        if self._is_deferred or (queued is not None and self.transaction is not None):
            return
        if queued is not None and command.name == b"EXEC":
            for _, queued_argv, _ in queued.commands:
                monitors.report(self, resolve(queued_argv), queued_argv)
        monitors.report(self, command, argv)

    def _run(self, command: Command, argv: Argv) -> None:
        node, flags = self.node, command.flags
        if flags & (CONNECTION | SCRIPT) and node.mode.intercept_command(self, command, argv):
            return
        if flags & SCRIPT and self.transaction is None:
            command, argv = node.scripts.with_source(command, argv)
        command = self._with_permissions(command)
        if self._special or flags & (CONNECTION | BLOCKING):
            self._dispatch_special(command, argv)
        elif is_logged(command, argv):
            node.router.submit_write(self, command, [argv], encode_command(argv))
        else:
            node.router.submit_read(self, command, [argv])

    def _with_permissions(self, command: Command) -> Command:
        """Return the command, wrapped so that a script runs with the client's permissions."""
        if not (self.limited_user and command.flags & SCRIPT):
            return command
        return command.with_handler(AsUser(self.limited_user, command.handler))

    def _dispatch_special(self, command: Command, argv: Argv) -> None:
        """Dispatch outside the fast path: transactions, blocking and connection commands.

        Connection commands take effect immediately. Only their replies wait for earlier commands.
        """
        router = self.node.router
        name = command.name
        if name == b"EXEC":
            if self._transaction_runs_alone and not router.is_idle(self):
                self._wait_until_answered(command, argv)
            else:
                self._exec(argv)
        elif self.transaction is not None and name not in (b"DISCARD", b"RESET", b"QUIT"):
            self._queue(command, argv)
        elif name == b"QUIT":
            router.answer(self, OK)
            self.quit()
        elif _runs_alone(command) and not router.is_idle(self):
            self._wait_until_answered(command, argv)
        elif name == b"WATCH":
            router.submit_watch(self, self._watches, argv)
        elif may_wait(command, argv):
            router.submit_write(self, command, [argv], encode_command(argv))
            if not self.is_waiting:  # else it is held for a leader, and is dispatched again
                self.block_when_answered(self.unblocked)
        elif not command.flags & CONNECTION:
            command = self.node.tracking.with_tracking(self, command)
            if is_logged(command, argv):
                router.submit_write(self, command, [argv], encode_command(argv))
            else:
                router.submit_read(self, command, [argv])
        elif name in READS_KEYSPACES and self.node.is_ahead():
            self._defer(command, argv)
            self.node.call_later(AHEAD_SECONDS, self.resume)
        else:
            began = perf_counter()
            reply = execute(command.handler, self, argv)
            self.node.command_stats.record(command.handler, [argv], 1, began, self)
            if type(reply) is not bytes and isinstance(reply, CommandError):
                self.node.command_stats.fail(command.handler, argv)
            if reply is not LATER:
                router.answer(self, reply)
        if self.tracking is not None and self.transaction is None and name[:7] != b"CLIENT|":
            self.tracking.caching = False

    def _wait_until_answered(self, command: Command, argv: Argv) -> None:
        """Defer a command until all earlier commands of the client have been answered.

        For example, a published message must not reach a subscriber before the publisher's earlier
        writes are committed.
        """
        self._defer(command, argv)
        self.call_when_answered(lambda: None)

    def _defer(self, command: Command, argv: Argv) -> None:
        """Put a command back, so that `resume` dispatches it as if it had just arrived."""
        self.node.command_stats.call(command.display_name, -1)
        self.wait_with([argv])
        self._is_deferred = True

    # --- blocking commands -------------------------------------------------------------------

    def block(self, wait: BlockedCallHandle) -> None:
        """Block the client on its last command, and start the command's timeout."""
        if self.has_closed or self.closing:
            wait.end(b"GONE")
            self.node.call_soon(self.close_now)
            return
        if self.blocked is wait:
            return  # the same call blocks again, and its timer continues
        self.blocked = wait
        if wait.timeout_ms:
            self._blocked_timer = self.node.call_later(
                wait.timeout_ms / 1000, lambda: wait.end(b"TIMEOUT")
            )

    def unblocked(self) -> None:
        self.blocked = None
        self.acl_state = UNKNOWN  # the ACL may have changed while the client was blocked
        if self._blocked_timer is not None:
            self._blocked_timer.cancel()
            self._blocked_timer = None
        self.node.call_soon(self.resume)

    # --- transactions ------------------------------------------------------------------------

    def _queue(self, command: Command, argv: Argv) -> None:
        transaction = self.transaction
        message = b""
        if command.name == b"MULTI":
            message = b"ERR MULTI calls can not be nested"
        elif command.name == b"WATCH":
            message = b"ERR WATCH inside MULTI is not allowed"
        elif (
            command.flags & NO_MULTI
            or command.name in NOT_QUEUED
            or (command.name == b"CONFIG|REWRITE" and self.node.config.rewrites_users)
        ):
            message = b"ERR Command not allowed inside a transaction"
            self._transaction_broken = True
        if transaction is None or message:
            self.node.router.answer(self, CommandError(message))
            return
        router = self.node.router
        if isinstance(router, ClusterRouter) and is_routed(command):
            try:
                if router.holds_queued(self, command, argv):
                    return
            except CommandError as error:
                self._transaction_broken = True
                router.answer(self, error)
                return
        if self.node.memory.refuses:  # the queue could otherwise grow without bound
            self._transaction_broken = True
            router.answer(self, CommandError(OUT_OF_MEMORY))
            return
        if command.name == b"SELECT":
            transaction.commands.append((select_in_transaction, argv, False))
            self._raws.append(encode_command(argv))
        else:
            local = command.flags & CONNECTION != 0
            command = self.node.tracking.with_tracking(self, command)
            handler = command.in_transaction or command.handler
            self._transaction_runs_alone |= _runs_alone(command)
            transaction.has_scripts |= command.flags & SCRIPT != 0 or command.name[:7] == b"SCRIPT|"
            transaction.is_speculative |= command.flags & SPECULATIVE != 0
            transaction.commands.append((handler, argv, local))
            if not local:
                self._raws.append(encode_command(argv))
                transaction.writes = transaction.writes or is_logged(command, argv)
                transaction.may_grow = transaction.may_grow or command.flags & DENYOOM != 0
        self.node.router.answer(self, "QUEUED")

    def begin_transaction(self) -> None:
        """Start queueing commands, for MULTI."""
        self._special = True
        self.transaction = Transaction(self)
        self._raws = []
        self._transaction_broken = self._transaction_runs_alone = False

    def end_transaction(self) -> None:
        """Drop the queued commands and the watched keys, for DISCARD or after EXEC."""
        if self.transaction is not None:
            self.transaction.uncount(self.node.command_stats)
        self.transaction = None
        self._raws = []
        self._transaction_broken = self._transaction_runs_alone = False
        self._update_special()
        self.unwatch()

    def unwatch(self) -> None:
        """Drop the watched keys. A WATCH in flight fills the old list, which nothing reads."""
        self._watches = []

    def _exec(self, argv: Argv) -> None:
        transaction = self.transaction
        router = self.node.router
        if transaction is None:
            router.answer(self, CommandError(b"ERR EXEC without MULTI"))
            return
        if self._transaction_broken:
            self.end_transaction()
            message = b"EXECABORT Transaction discarded because of previous errors."
            router.answer(self, CommandError(message))
            return
        transaction.watches = self._watches
        if self.permissions is not None:
            self._refuse_queued(transaction)
        if isinstance(router, ClusterRouter) and router.holds_exec(self, transaction, argv):
            return
        is_awaited = self._transaction_runs_alone
        if transaction.has_scripts:
            is_awaited |= self._find_scripts(transaction)
        raws = self._raws if transaction.writes else []
        self.transaction = None
        self.end_transaction()
        selects = any([handler is select_in_transaction for handler, _, _ in transaction.commands])
        if not selects:
            router.submit_transaction(self, transaction, raws, argv)
            if is_awaited:
                self.call_when_answered(lambda: None)
            return
        # The selected database is known only once the transaction has run, or WATCH has aborted it.
        run = transaction
        router.submit_transaction(self, transaction, raws, argv, changes_db=True)
        self.call_when_answered(lambda: self._select_after(run))

    def _refuse_queued(self, transaction: Transaction) -> None:
        """Replace the queued commands that the user is no longer permitted to run with errors."""
        raws, self._raws = iter(self._raws), []
        for position, (_, argv, local) in enumerate(transaction.commands):
            raw = b"" if local else next(raws)
            error = self.node.users.refusal_in_exec(self, argv)
            if error is not None:
                transaction.commands[position] = _failing_handler(error), argv, True
            elif not local:
                self._raws.append(raw)

    def _find_scripts(self, transaction: Transaction) -> bool:
        """Resolve queued EVALSHAs to EVALs. The script cache may have changed since MULTI.

        Return whether the transaction itself changes the script cache. If so, the client's next
        EVALSHA must wait for the transaction.
        """
        node = self.node
        scripts = QueuedScripts(node.scripts)
        logged = 0
        for position, (handler, argv, local) in enumerate(transaction.commands):
            if local:
                scripts.follow(argv)
                continue
            command = lookup(argv[0])
            if command is not None and command.flags & SCRIPT:
                has_source = not (is_evalsha(command) or is_function(command))
                command, found = scripts.with_source(command, argv)
                handler = self._with_permissions(node.tracking.with_tracking(self, command)).handler
                if has_source:
                    handler = scripts.caching(argv[1], handler)
                transaction.commands[position] = handler, found, False
                self._raws[logged] = encode_command(found)
            logged += 1
        return scripts.changes_cache

    def _select_after(self, transaction: Transaction) -> None:
        if transaction.last_db >= 0:
            self.db = transaction.last_db

    # --- session state -----------------------------------------------------------------------

    def _may_write(self, command: Command, argv: Argv) -> bool:
        if command.flags & SCRIPT:
            return self.node.scripts.may_write(command, argv, self.node.libraries())
        return self.writes_next(command)

    def writes_next(self, command: Command) -> bool:
        """Return whether `command` may change the keyspace. For EXEC, the queue decides."""
        transaction = self.transaction
        if command.name == b"EXEC":
            return transaction is not None and transaction.writes
        return command.flags & (WRITE | MAY_REPLICATE) != 0

    def select(self, argv: Argv) -> None:
        """Select database argv[1] for later commands.

        Raises:
            CommandError: there is no such database.
        """
        self.db = database_number(argv, self.node.config["databases"])

    def set_tracking(self, state: ClientTracking | None) -> None:
        """Set the client's CLIENT TRACKING options. None turns tracking off."""
        self.tracking = state
        self._update_special()

    def set_subscriptions(self, subscriptions: Subscriptions | None) -> None:
        """Enter subscriber mode, or leave it if `subscriptions` is None."""
        self.subscriptions = subscriptions
        self._update_special()

    def switch_user(self, principal: Principal, user: User) -> None:
        """Run later commands as this user, with its permissions."""
        self.user_name = name = principal.name
        self._next_principal = principal
        if name != self.principal.name or principal.version < self.principal.version:
            self.principal = principal
        may_do_all = user.is_unrestricted
        # Any user but `default` can be deleted at any time, so its commands are always checked.
        self.permissions = None if may_do_all and name == DEFAULT else user
        self.limited_user = b"" if may_do_all else name
        self._update_special()

    @property
    def is_resp2_subscriber(self) -> bool:
        """Whether the client has subscribed over RESP2, and so may not send ordinary commands."""
        return self.resp == 2 and self.subscriptions is not None

    def _update_special(self) -> None:
        states = (self.transaction, self.tracking, self.subscriptions, self.permissions)
        self._special = any([state is not None for state in states])


def _runs_alone(command: Command) -> bool:
    """Return whether a command may run only while its client has no other command in flight."""
    return command.name in CHANGES_REPLIES or command.flags & PUBSUB != 0


def _failing_handler(error: CommandError) -> Handler:
    def refuse(_: Session, argv: Argv) -> Reply:
        raise error

    return refuse
