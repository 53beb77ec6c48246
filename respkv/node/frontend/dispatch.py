"""Command dispatch for one client: a fast path, and a path that makes every check."""

from functools import partial
from time import perf_counter
from typing import Final

from respkv.acl.prepared import PreparedPermissions
from respkv.acl.user import DEFAULT, User
from respkv.acl.without_quorum import allowed_without_quorum, needs_current_acl
from respkv.commands.common.blocking import may_wait
from respkv.commands.generic.sort import is_logged
from respkv.commands.table import (
    ADMIN,
    AS_USER,
    CONNECTION,
    INDEXED,
    MAY_REPLICATE,
    NO_AUTH,
    NOT_ORDINARY,
    READONLY,
    SCRIPT,
    TABLE,
    WRITE,
    Command,
    Handler,
    lookup,
    resolve,
)
from respkv.errors import CommandError, Discarded, HugeCommand, NeedsUpgrade, NotForSubscribers
from respkv.keyspace.positions.requests import unwrapped
from respkv.node.acl.conditional import is_checked_by_replica, may_outlast_pause
from respkv.node.clients.no_touch import without_touch
from respkv.node.clients.script_calls import READS_KEYSPACES
from respkv.node.clients.session import CURRENT, UNKNOWN, ClientTracking, Session
from respkv.node.frontend import held_messages, once
from respkv.node.frontend.loading import run_without_data
from respkv.node.frontend.lookahead import (
    NEVER_FAST,
    asks_peers,
    describe,
    has_publishing_script,
    needs_confirmed_acl,
    written_slots,
)
from respkv.node.frontend.multi import Multi, runs_alone
from respkv.node.frontend.oversized import CHECKED_BYTES_MIN, size_refusal
from respkv.node.frontend.subscription_order import CHANGES_SUBSCRIPTIONS, awaits_messages
from respkv.node.node import Node
from respkv.node.pubsub.broker import Subscriptions
from respkv.node.routing.router import ClusterRouter
from respkv.node.runtime.loop import Timer
from respkv.replica.apply.transaction import PUBLISHES, execute
from respkv.replica.batch import database_number, time_in_pipeline
from respkv.replica.client import BlockedCallHandle
from respkv.replica.core.late_writes import is_late_anywhere
from respkv.replica.outages import TOO_LATE
from respkv.replica.pipeline import Pipeline
from respkv.replica.principal import Principal
from respkv.scripts.cache import is_evalsha
from respkv.semantics import LOG_TIME_SEMANTICS
from respkv.wire.reply import OK, Reply, is_error
from respkv.wire.run import Argv, Run, encode_command
from respkv.wire.streamed_reply import LONG_ITEMS

ECHOES: Final = frozenset((b"PING", b"ECHO"))  # their replies depend only on their arguments
# RESP2 cannot distinguish a message from a reply, so a subscriber may send only these commands.
ALLOWED_TO_SUBSCRIBERS: Final = frozenset(
    b"SUBSCRIBE UNSUBSCRIBE PSUBSCRIBE PUNSUBSCRIBE SSUBSCRIBE SUNSUBSCRIBE PING QUIT RESET".split()
)
# The start of an HTTP request. Any web page can make a browser send one to a port on localhost.
FROM_BROWSERS: Final = frozenset((b"POST", b"HOST:"))
RETRY_SECONDS: Final = 0.001  # see `_retry_soon`
# They wait for the client's earlier replies, but no later command depends on them before its reply.
RUN_IN_ORDER: Final = PUBLISHES | frozenset(
    b"CLIENT|REPLY PUBSUB|CHANNELS PUBSUB|HELP PUBSUB|NUMPAT PUBSUB|NUMSUB PUBSUB|SHARDCHANNELS "
    b"PUBSUB|SHARDNUMSUB".split()
)
# Connection commands that change replicated state through a client of their own.
INDIRECT_WRITES: Final = frozenset(b"ACL|DELUSER ACL|LOAD ACL|SETUSER CONFIG|SET MIGRATE".split())
LATER: Final = object()  # returned by a handler that replies later, and then calls `resume`
LATER_UNTIMED: Final = object()  # likewise, and the handler records its own duration
_ONCE: Final = once.ONCE
_CHECKED_BYTES_MIN: Final = CHECKED_BYTES_MIN
_clock: Final = perf_counter  # compiled code would look it up each time


class Dispatcher(Session):
    """The part of `Connection` that checks parsed requests and submits them to the router."""

    def __init__(self, node: Node) -> None:
        super().__init__(node.next_client_id(), node.turn_time)
        self.node = node
        self.multi = Multi(node)
        self._prepared: PreparedPermissions | None = None  # those of `permissions`
        self._blocked_timer: Timer | None = None
        self._once = once.FastPath()
        self._is_deferred = False  # the current command will be dispatched again
        self._confirms_first = False  # the current pipeline has no conditional commands
        # Takes effect once all commands that were allowed under the older ACL are answered.
        self._next_principal = self.principal
        self._conditional_principal = self.principal  # the conditional form of `_next_principal`

    def begin_input(self) -> None:
        """Start a group of commands that are dispatched together."""
        router = self.node.router
        router.begin_input()
        if self.principal is not self._next_principal and router.is_idle(self):
            self.principal = self._next_principal

    def look_ahead(self, runs: list[Run]) -> Pipeline | None:
        """Prepare for requests that are dispatched together; return None for a single command."""
        if len(runs) == 1 and len(runs[0][0]) == 1:
            return None
        node, pipeline, prepared = self.node, describe(runs), self._prepared
        router = node.router
        if pipeline.reads_before_write and isinstance(router, ClusterRouter):
            router.expect_writes(self, written_slots(runs))
        if prepared is not None and self.acl_state == UNKNOWN and pipeline.is_short:
            if node.has_current_acl():
                self.acl_state = CURRENT
            else:  # waiting for a confirmation midway would divide the pipeline
                self._confirms_first = needs_confirmed_acl(self, prepared, runs)
        return pipeline

    def will_ask_peers(self, runs: list[Run]) -> bool:
        """Return whether a command of the current pipeline will wait for the other nodes."""
        node, pipeline = self.node, self.pipeline
        return (
            pipeline is not None
            and (pipeline.has_scripts or pipeline.has_node_commands)
            and node.cluster is not None
            and not isinstance(node.router, ClusterRouter)
            and any([asks_peers(node.mode, argvs) for argvs, _ in runs])
        )

    def waits_for_messages(self, argvs: list[Argv]) -> bool:
        """Defer a run if the messages of a script could overtake one that this node holds."""
        pipeline = self.pipeline
        if self.node.router.is_idle(self):
            self.has_held_message = False
        elif (pipeline is not None and pipeline.scripts_may_publish) or has_publishing_script(
            argvs
        ):
            self.wait_with(argvs)
            self.call_when_answered(lambda: None)
            return True
        return False

    def dispatch(self, argvs: list[Argv], raw: bytes) -> None:
        """Run commands that have the same name and argument count. `raw` is their RESP form."""
        if len(raw) > _CHECKED_BYTES_MIN and self._refuses_oversized(argvs):
            return
        command = TABLE.get(argvs[0][0])
        if command is not None and self.passes_checks(command, argvs):
            if not command.flags & NOT_ORDINARY:
                if self._submit_ordinary(command, argvs, raw):
                    return
            elif self._submit_special(command, argvs, raw):
                return
            if len(argvs) == 1:
                self._count(command, 1)
                self._run(command, argvs[0], argvs[0])
                return
            if self._prepared is not None and self.acl_state == UNKNOWN:
                self._dispatch_each(argvs)  # the checked path would wait for a confirmation
                return
        elif command is _ONCE:
            if once.is_mixed(argvs):
                self._dispatch_each(argvs)
                return
            if self._once.submit(self.node, self, argvs, raw):
                return
        for position, argv in enumerate(argvs):
            self._dispatch_checked(argv)
            if self.closing:
                break
            if self.is_waiting:
                self.wait_with(argvs[position + 1 :])
                break

    def _refuses_oversized(self, argvs: list[Argv]) -> bool:
        # A large call has its own run.
        refusal = size_refusal(unwrapped(argvs[0])) if len(argvs) == 1 else b""
        if refusal:
            self._dispatch_checked(argvs[0], refusal)
        return bool(refusal)

    def record_large_requests(self, runs: list[Run]) -> None:
        """Pass the requests of large runs to the command log."""
        if not self.authenticated:
            return
        for argvs, raw in runs:
            if len(raw) >= self.node.config["commandlog-request-larger-than"]:
                for argv in argvs:
                    size = len(raw if len(argvs) == 1 else encode_command(argv))
                    self.node.slow_calls.record_request(self, unwrapped(argv), size)

    # --- the fast path -----------------------------------------------------------------------

    def passes_checks(self, command: Command, argvs: list[Argv]) -> bool:
        """Return whether `_dispatch_checked` would certainly let every command of a run pass."""
        node = self.node
        count = len(argvs[0])
        if (
            node.guarded
            or self.is_late
            or not self.authenticated
            or command.flags & NEVER_FAST
            or command.subcommands
            or (command.since != 0 and command.needs_upgrade(count, node.semantics_in_use()))
            or not command.accepts(count)
            or (count > LONG_ITEMS and node.environment.refuses_huge)
            or (self.subscriptions is not None and self.resp == 2)
            or self.no_touch
        ):
            return False
        prepared = self._prepared
        if prepared is None:
            return True
        if self.acl_state == UNKNOWN and node.has_current_acl():
            self.acl_state = CURRENT
        if not all(prepared.surely_allows(command, argv) for argv in argvs):
            return False
        if self.acl_state == UNKNOWN:
            return self._make_conditional(command, argvs)
        return self.acl_state == CURRENT and self._principal_suits(command, argvs)

    def _make_conditional(self, command: Command, argvs: list[Argv]) -> bool:
        """Switch to the conditional principal; return False if the run needs a confirmed ACL."""
        node = self.node
        if self._confirms_first:
            return False
        if not (node.conditional.are_allowed() and is_checked_by_replica(self, command, argvs)):
            return False
        if self.principal is self._next_principal and self.login <= node.users.logins_confirmed:
            self.principal = self._conditional_principal
        return self.principal is self._conditional_principal

    def _principal_suits(self, command: Command, argvs: list[Argv]) -> bool:
        """Return False if a run must wait until the client's conditional commands are answered."""
        return not self.principal.is_conditional or (
            self.acl_state == CURRENT
            and self.principal is self._conditional_principal
            and self.node.conditional.are_allowed()
            and not may_outlast_pause(self, command, argvs)
        )

    def _count(self, command: Command, calls: int) -> None:
        self.last_command = command.display_name
        self.node.command_stats.call(command.display_name, calls)

    def _submit_ordinary(self, command: Command, argvs: list[Argv], raw: bytes) -> bool:
        """Submit or queue a run of an ordinary command. Return False if each call needs `_run`."""
        node = self.node
        if self.tracking is not None:
            if self.tracking.caching:
                return False
            if len(argvs) > 1 and command.flags & WRITE and self.tracking.hears_own_writes:
                return False  # each invalidation follows the reply to its write
            command = node.tracking.with_tracking(self, command)
        if self.transaction is not None:
            if not self.multi.queue_run(self, self.transaction, command, argvs, raw):
                return False
            self._count(command, len(argvs))
            return True
        self._count(command, len(argvs))
        if command.flags & WRITE:
            node.router.submit_write(self, command, argvs, raw)
        else:
            node.router.submit_read(self, command, argvs)
        return True

    def _dispatch_each(self, argvs: list[Argv]) -> None:
        for position, argv in enumerate(argvs):
            self.dispatch([argv], encode_command(argv))
            if self.closing:
                break
            if self.is_waiting:
                self.wait_with(argvs[position + 1 :])
                break

    def _submit_special(self, command: Command, argvs: list[Argv], raw: bytes) -> bool:
        """Handle a run of PING, ECHO, EVAL or FCALL. Return False if each call needs `_run`."""
        if self.transaction is not None or self.tracking is not None:
            return False
        if command.flags & SCRIPT:
            return not command.flags & READONLY and self._submit_scripts(command, argvs, raw)
        if command.name not in ECHOES or not self.node.router.is_idle(self):
            return False
        if self.node.runtime.may_be_busy:
            return False
        self._count(command, len(argvs))
        if not self.replies:
            self.node.runtime.replies_ready(self)
        began = _clock()
        replies = [execute(command.handler, self, argv) for argv in argvs]
        self.node.command_stats.record(
            command.handler, argvs, len(argvs), began, self, None, replies
        )
        self.reply_all(replies)
        return True

    def _submit_scripts(self, command: Command, argvs: list[Argv], raw: bytes) -> bool:
        found = command
        calls = []
        for argv in argvs:
            found, call = self.node.scripts.with_source(command, argv)
            if is_evalsha(found):
                return False
            calls.append(call)
        self._count(command, len(argvs))
        self.node.router.submit_write(self, self.as_user(found), calls, raw)
        return True

    # --- the checked path --------------------------------------------------------------------

    def _dispatch_checked(self, argv: Argv, refusal: bytes = b"") -> None:
        """Run one command on the checked path: lookup, AUTH, ACL, loading and CLIENT PAUSE."""
        node = self.node
        if self.is_late:
            node.router.answer(self, CommandError(TOO_LATE))
            return
        command = lookup(argv[0])
        if command is None and argv[0].upper() in FROM_BROWSERS:
            node.warn_cross_protocol(self)
            self.abort()
            return
        sent = argv  # differs from `argv` for RESPKV.ONCE, whose wrapped call is checked
        try:
            if command is _ONCE:
                argv = once.wrapped_call(sent)
                command = once.resolve_wrapped(argv)
            else:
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
                    self.wait_with([sent])
                    return
                if not self._principal_suits(command, [argv]):
                    self.wait_with([sent])
                    self.call_when_answered(lambda: None)
                    return
                node.users.check(self, command, argv)
            if sent is not argv:
                once.check(node, self, command, sent)
            if command.needs_upgrade(len(argv), node.semantics_in_use()) and not node.loading:
                raise NeedsUpgrade
            if len(argv) > LONG_ITEMS and node.environment.refuses_huge:
                raise HugeCommand
            if refusal:
                raise CommandError(refusal)
            if self.is_resp2_subscriber and command.name not in ALLOWED_TO_SUBSCRIBERS:
                raise NotForSubscribers(command.display_name.encode())
            if flags & ADMIN and command.name == b"DEBUG":
                node.check_debug(self)
            if flags & ADMIN and command.check is not None:
                command.check(node.environment, argv)
            if node.guarded and node.must_wait(
                self, command, argv, sent is not argv or self._may_write(command, argv)
            ):
                self.wait_with([sent])
                return
        except CommandError as error:
            self.multi.is_broken = True
            if argv[0].upper() == b"EXEC":  # a refused EXEC always discards the transaction
                self.multi.end(self)
                error = Discarded(error.text)
            if command is not None and command.subcommands and len(argv) > 1:
                command = command.subcommands.get(argv[1].upper())
            node.count_rejected(command)
            self._end_caching(b"" if command is None else command.name)
            node.router.answer(self, error)
            return
        self._count(command, 1)
        if self.no_touch:
            command = without_touch(command)
        self.multi.needs_recheck = True
        if node.monitors:
            self._run_monitored(command, argv, sent)
        else:
            self._run(command, argv, sent)

    def _check_while_loading(self, command: Command, argv: Argv) -> None:
        """Raise LOADING unless the ACL known at startup suffices to authorize this command."""
        may_have_changed = self.node.cluster is not None or self.node.users.acl_unverified
        if may_have_changed and not (
            command.flags & NO_AUTH or allowed_without_quorum(command, argv)
        ):
            raise CommandError(self.node.readiness.loading_error)

    def _run_monitored(self, command: Command, argv: Argv, sent: Argv) -> None:
        """Run one command and report it to MONITOR clients. EXEC reports the queued commands."""
        monitors, queued = self.node.monitors, self.transaction
        self._run(command, argv, sent)
        if self._is_deferred or (queued is not None and self.transaction is not None):
            return
        if queued is not None and command.name == b"EXEC":
            for _, queued_argv, _ in queued.commands:
                monitors.report(self, resolve(queued_argv), queued_argv)
        monitors.report(self, command, unwrapped(sent))  # `argv` has EXEC for a wrapped DISCARD

    def _run(self, command: Command, argv: Argv, sent: Argv) -> None:
        """Run or queue one command that has passed all checks; `sent` is `argv` with any ticket."""
        node, name, transaction = self.node, command.name, self.transaction
        self._is_deferred = False
        if command.flags & INDEXED and sent is argv:
            command = node.search.for_client(self, command)
        if name == b"EXEC":
            if self.multi.runs_alone and not node.router.is_idle(self):
                self._wait_until_answered(command, sent)
            elif self.multi.runs_alone and awaits_messages(node, self, argv):
                self._defer(command, sent)
            else:
                self.multi.execute(self, sent)
        elif self.awaited_message and name.endswith(b"SUBSCRIBE"):
            # Its earlier messages must find the subscriptions that it had when it sent them.
            self._retry_soon(command, argv)
        elif command.flags & (CONNECTION | AS_USER) and self._is_intercepted(command, argv, sent):
            return
        elif transaction is not None and name not in (b"DISCARD", b"RESET", b"QUIT"):
            self.multi.queue(self, transaction, command, argv)
        elif command.flags & CONNECTION:
            self._run_on_connection(command, argv)
        elif sent is not argv:
            once.submit(node, self, command, sent)
        elif node.loading:  # such as OBJECT HELP
            node.router.answer(self, run_without_data(node, command.handler, argv))
        else:
            self._submit(command, argv)
        if not self._is_deferred:
            self._end_caching(name)

    def _is_intercepted(self, command: Command, argv: Argv, sent: Argv) -> bool:
        """Return whether a service of the node has answered, deferred or taken over a command."""
        node = self.node
        if command.flags & INDEXED:
            return node.search.intercept(self, command, argv, sent)
        return command.name != b"MULTI" and node.mode.intercept_command(self, command, argv, sent)

    def _end_caching(self, name: bytes) -> None:
        """End CLIENT CACHING after a command has run or was refused, unless that is CLIENT too."""
        if self.tracking is not None and self.transaction is None and name[:7] != b"CLIENT|":
            self.tracking.caching = False

    def _submit(self, command: Command, argv: Argv) -> None:
        """Submit one data command."""
        node = self.node
        if may_wait(command, argv):
            node.router.submit_write(self, command, [argv], encode_command(argv))
            if not self.is_waiting:  # else it is held for a leader, and is dispatched again
                self.block_when_answered(self.unblocked)
            return
        if command.flags & SCRIPT:
            command, argv = node.scripts.with_source(command, argv)
        if self.tracking is not None:
            command = node.tracking.with_tracking(self, command)
        if is_logged(command, argv):
            node.router.submit_write(self, self.as_user(command), [argv], encode_command(argv))
        else:
            node.router.submit_read(self, self.as_user(command), [argv])

    def _run_on_connection(self, command: Command, argv: Argv) -> None:
        """Run a connection command. It takes effect at once; only its reply waits its turn."""
        node, name = self.node, command.name
        if (
            name in CHANGES_SUBSCRIPTIONS
            and node.router.is_idle(self)
            and awaits_messages(node, self, argv)
        ):
            self._defer(command, argv)
        elif name == b"QUIT":
            node.router.answer(self, OK)
            self.quit()
        elif name in PUBLISHES and held_messages.precedes_write(self):
            self._run_in_order(command, argv)
        elif runs_alone(command) and not node.router.is_idle(self):
            if name in RUN_IN_ORDER:
                self._run_in_order(command, argv)
            else:
                self._wait_until_answered(command, argv)
        elif name in INDIRECT_WRITES and is_late_anywhere(node.runtime, node.replicas(), self):
            node.router.answer(self, CommandError(TOO_LATE))
        elif name == b"WATCH":
            self.multi.watch(self, argv)
        elif name == b"CLIENT|TRACKING":
            self._change_tracking(command, argv)
        elif name == b"TIME" and not node.router.is_idle(self):
            self._submit_time(command, argv)
        elif name in READS_KEYSPACES and node.is_ahead():
            self._retry_soon(command, argv)
        elif (
            name == b"PING"
            and (busy := node.script_control.busy_error())
            and node.router.is_idle(self)
        ):
            node.router.answer(self, busy)  # health checks rely on it
        else:
            if self.pipeline is not None and runs_alone(command):
                self.keep_replies()  # a repeated read would be encoded differently
            reply = _run_timed(command.handler, self, argv)
            if reply is not LATER and reply is not LATER_UNTIMED:
                node.router.answer(self, reply)

    def _change_tracking(self, command: Command, argv: Argv) -> None:
        """Run CLIENT TRACKING. The invalidations of earlier commands follow the old options."""
        node = self.node
        handler = node.tracking.replying(self, _run_timed(command.handler, self, argv))
        if node.in_cluster_mode and self.tracking is not None:
            handler.apply()  # a later read may run in another partition before this reply is due
        node.router.answer_in_order(self, handler, argv)

    def _submit_time(self, command: Command, argv: Argv) -> None:
        """Read the time after the client's earlier commands, and if possible before its later ones."""
        node = self.node
        if node.in_cluster_mode or node.environment.semantics < LOG_TIME_SEMANTICS:
            self._run_in_order(command, argv)
        else:
            node.router.submit_read(self, command.with_handler(time_in_pipeline), [argv])

    def _run_in_order(self, command: Command, argv: Argv) -> None:
        """Run a connection command when its reply is due. Later commands are submitted meanwhile."""
        if command.name in PUBLISHES:
            run = partial(_run_timed, command.in_transaction or command.handler)
            held_messages.hold(self.node, self, command, argv, run)
        else:
            self.node.router.answer_in_order(self, partial(_run_timed, command.handler), argv)

    def _wait_until_answered(self, command: Command, argv: Argv) -> None:
        """Defer a command, and all later ones, until the earlier ones have been answered."""
        self._defer(command, argv)
        self.call_when_answered(lambda: None)

    def _retry_soon(self, command: Command, argv: Argv) -> None:
        """Defer a command that waits for a state which ends shortly, and without a notification."""
        self._defer(command, argv)
        self.node.call_later(RETRY_SECONDS, self.resume)

    def _defer(self, command: Command, argv: Argv) -> None:
        """Put a command back, so that `resume` dispatches it as if it had just arrived."""
        self.node.command_stats.retract(command.display_name)
        self.wait_with([argv])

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
            self._blocked_timer = self.node.call_later(wait.timer_ms / 1000, wait.time_out)

    @property
    def is_reported_blocked(self) -> bool:
        node = self.node
        is_paused = any([pause.holds(self) for pause in node.pauses])
        return self.blocked is not None or is_paused or node.replication_waits.has(self)

    def unblocked(self) -> None:
        self.blocked = None
        self.acl_state = UNKNOWN  # the ACL may have changed while the client was blocked
        if self._blocked_timer is not None:
            self._blocked_timer.cancel()
            self._blocked_timer = None
        self.node.call_soon(self.resume)

    # --- session state -----------------------------------------------------------------------

    def _may_write(self, command: Command, argv: Argv) -> bool:
        """Return whether CLIENT PAUSE WRITE holds a command. For EXEC, the queue decides."""
        if command.flags & SCRIPT:
            return self.node.scripts.may_write(command, argv, self.node.libraries())
        if command.name != b"EXEC":
            return command.flags & (WRITE | MAY_REPLICATE) != 0
        transaction = self.transaction
        if transaction is None or not transaction.writes:
            return False
        return any([self._may_write(resolve(each), each) for _, each, _ in transaction.commands])

    def select(self, argv: Argv) -> None:
        """Select database argv[1] for later commands.

        Raises:
            CommandError: there is no such database.
        """
        self.db = database_number(argv, self.node.config["databases"])
        self.multi.keep_db(self.db)

    def set_tracking(self, state: ClientTracking | None) -> None:
        self.tracking = state
        self._as_user.clear()  # it has wrappers of the old options' commands

    def set_subscriptions(self, subscriptions: Subscriptions | None) -> None:
        self.subscriptions = subscriptions

    def switch_user(self, principal: Principal, user: User) -> None:
        self.user_name = name = principal.name
        self._next_principal = principal
        self._conditional_principal = Principal(name, principal.version, True)
        if name != self.principal.name or principal.version < self.principal.version:
            self.principal = principal
        may_do_all = user.is_unrestricted
        # Any user but `default` can be deleted at any time, so its commands are always checked.
        self.permissions = None if may_do_all and name == DEFAULT else user
        if self.permissions is None and self.principal.is_conditional:
            self.principal = principal
        self._prepared = None if self.permissions is None else user.prepared
        self.limited_user = b"" if may_do_all else name
        self._as_user.clear()
        self.multi.needs_recheck = True

    @property
    def is_resp2_subscriber(self) -> bool:
        """Whether the client has subscribed over RESP2, and so may not send ordinary commands."""
        return self.resp == 2 and self.subscriptions is not None


def _run_timed(handler: Handler, client: Dispatcher, argv: Argv) -> Reply:
    """Run the handler of a connection command, and record its statistics."""
    stats = client.node.command_stats
    began = _clock()
    reply = execute(handler, client, argv)
    if reply is not LATER_UNTIMED:
        stats.record_one(handler, argv, began, client)
        if is_error(reply):
            stats.fail(handler, argv)
        if reply is not LATER and stats.on_replies is not None:
            stats.on_replies([argv], [reply], client)
    return reply
