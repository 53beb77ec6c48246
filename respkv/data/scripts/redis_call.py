"""redis.call: checks and runs a command on behalf of a script."""

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from respkv.base.errors import (
    CommandError,
    CrossSlot,
    HugeCommand,
    InvalidDatabase,
    NeedsUpgrade,
    NotAllowedInScript,
    WrongArity,
    copy_of,
)
from respkv.data.acl.feed_access import check_feed_access
from respkv.data.acl.sort_patterns import sort_denial
from respkv.data.acl.user import User
from respkv.data.commands.arguments import INT32_MAX, INT32_MIN, parse_int64, parse_range
from respkv.data.commands.common.blocking import check_timeout, parse_timeout_ms
from respkv.data.commands.common.import_guard import IMPORTING, is_read_only, write_refusal
from respkv.data.commands.common.lost_values import first_loss, refusal_for_loss, spread_loss
from respkv.data.commands.common.scan_options import tagged_slot
from respkv.data.commands.estimates import check_fits, estimate_elements
from respkv.data.commands.generic.sort_store import is_logged
from respkv.data.commands.routing import slot_of_command, spanning_keys
from respkv.data.commands.table import (
    BLOCKING,
    CONNECTION,
    DENYOOM,
    FAST,
    HOST_DEPENDENT,
    INTERNAL,
    MAY_REPLICATE,
    MAY_STORE,
    MOVABLE_KEYS,
    NOSCRIPT,
    READONLY,
    TABLE,
    WRITE,
    Argv,
    Command,
    keys_of,
)
from respkv.data.keyspace.context import FINISHING, WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.as_user import permissions_in
from respkv.data.storage.damage import RecordLost
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.streamed_reply import LONG_ITEMS, is_long

NOT_LOCAL: Final = b"ERR Script attempted to access a non local key in a cluster node"
NEEDS_TAG: Final = (
    b"ERR in cluster mode, a script can use %b only with a pattern that begins with the hash tag "
    b"of its declared keys, such as {tag}*"
)
READ_ONLY: Final = b"ERR Write commands are not allowed from read-only scripts."
UNKNOWN: Final = b"ERR Unknown Redis command called from script"
WRONG_ARITY: Final = b"ERR Wrong number of args calling Redis command from script"
DENIED: Final = b"ERR ACL failure in script: "

_SPECIAL: Final = (
    HOST_DEPENDENT
    | NOSCRIPT
    | CONNECTION
    | INTERNAL
    | BLOCKING
    | MAY_STORE
    | MAY_REPLICATE
    | MOVABLE_KEYS
)
_plain: Final[dict[bytes, Command]] = {}  # callable by any script, by the name as sent


def find(argv: Argv) -> Command:
    """Look up the command that a script calls.

    Raises:
        CommandError: the command is unknown, or has the wrong number of arguments.
    """
    command = TABLE.get(argv[0]) or TABLE.get(argv[0].upper())
    if command is None or command.flags & (INTERNAL | CONNECTION) == INTERNAL:
        raise CommandError(UNKNOWN)
    if command.subcommands and len(argv) > 1:
        subcommand = command.subcommands.get(argv[1].upper())
        if subcommand is None:
            raise CommandError(UNKNOWN)
        command = subcommand
    if not command.accepts(len(argv)):
        raise CommandError(WRONG_ARITY)
    return command


class Caller:
    """One script's access to the keyspace.

    In a cluster all keys have to be in `slot`, the slot of the keys that the script was called
    with. It is -1 for a script called without keys, which belongs to no partition and sees no keys.
    """

    def __init__(
        self,
        keyspace: Keyspace,
        argv: Argv,
        read_only: bool,
        growth_refusal: bytes,
        slot: int | None,
    ) -> None:
        self._keyspace = keyspace
        self._argv = argv  # of EVAL or FCALL
        self._effects = keyspace.context.effects
        self._slot = slot
        self.counted_as = ""  # replicated mode: a key outside `slot` is allowed, and counted once
        self.script = b""  # the name under which it is counted
        # Under a memory limit: makes room for so many bytes, or ends the script.
        self.reserve: Callable[[int], None] | None = None
        self._read_only = read_only
        self._growth_refusal = growth_refusal
        self._checked = (WRITE if read_only else 0) | (DENYOOM if growth_refusal else 0)
        self._wrote = False
        self._counted: Argv | None = None  # the last call that was not refused
        self.last_error = b""  # of a call, and not yet counted: it may become the script's reply
        self._time: list[bytes] | None = None
        self._on_read = keyspace.context.on_script_read
        self.on_call: Callable[[int, Argv], None] | None = None  # for MONITOR
        self._user = keyspace.context.user
        self._permissions = permissions_in(keyspace, self._user)
        if self._permissions is not None or keyspace.node.refuses_huge:
            self._checked = -1  # every command takes the checked path

    def call(self, argv: Argv) -> Reply:
        """Run one command.

        Raises:
            CommandError: the error that the script receives.
        """
        if self.on_call is not None:
            self.on_call(self._keyspace.db_index, argv)
        if self._keyspace.has_feed and self._keyspace.feed.name in argv:
            check_feed_access(self._keyspace.feed, self._permissions, find(argv), argv)
        command, stats = _plain.get(argv[0]), self._keyspace.node.command_stats
        # A FAST command is hardly ever slow, and the clock would add to the cost of each call.
        if command is not None and command.flags & FAST and not stats.reports_all:
            return self._run(command, argv)
        began = stats.clock()
        try:
            return self._run(command, argv)
        finally:
            if self._counted is argv:
                stats.note_script_call(self._argv, argv, stats.clock() - began)

    def _run(self, command: Command | None, argv: Argv) -> Reply:
        if command is None or command.flags & self._checked:
            return self._call_checked(argv)
        if not command.accepts(len(argv)):
            raise CommandError(WRONG_ARITY)
        if command.since and len(argv) != command.former_arity:
            self._check_semantics(command, argv)
        if self._slot is not None:
            self._check_slot(command, argv)
        if self.reserve is not None:
            self.reserve(check_fits(self._keyspace, command, argv))
        if self._on_read is not None and command.flags & READONLY:
            self._on_read(keys_of(command, argv))
        self._count(command, argv)
        if command.flags & WRITE:
            return self._write(command, argv)
        return command.handler(self._keyspace, argv)

    def _call_checked(self, argv: Argv) -> Reply:
        command = find(argv)
        flags = command.flags
        if flags & NOSCRIPT and command.name != b"DEBUG":  # the node decides on DEBUG
            raise NotAllowedInScript
        keyspace = self._keyspace
        if self._permissions is not None:
            self._check_permissions(self._permissions, command, argv)
        self._check_semantics(command, argv)
        if flags & MAY_REPLICATE and self._read_only:
            raise CommandError(READ_ONLY)
        if command.name == b"TIME":
            self._count(command, argv)
            if self._time is None:  # as in Redis 7.2, the time is constant within a script
                self._time = keyspace.time_reply()
            return self._time
        local = _LOCAL.get(command.name)
        if local is not None:
            if command.keys[0] and self._slot is not None:
                self._check_slot(command, argv)
            self._count(command, argv)
            return local(keyspace, argv)
        if flags & CONNECTION:
            answer = keyspace.node.services.run_for_script(command, keyspace, argv)
            self._count(command, argv)
            return answer
        if self._slot is not None:
            self._check_slot(command, argv)
        if flags & WRITE and self._read_only:
            raise CommandError(READ_ONLY)
        if self._growth_refusal and flags & DENYOOM and not self._wrote:
            raise CommandError(self._growth_refusal)
        if self.reserve is not None:
            self.reserve(check_fits(keyspace, command, argv))
        refuses_huge = keyspace.node.refuses_huge and not keyspace.context.must_finish
        if (
            refuses_huge
            and estimate_elements(keyspace, keyspace.db_index, command, argv) > LONG_ITEMS
        ):
            raise HugeCommand
        if flags and not flags & _SPECIAL and argv[0] in (command.name, command.name.lower()):
            _plain[argv[0]] = command
        if self._on_read is not None and flags & READONLY:
            self._on_read(keys_of(command, argv))
        self._count(command, argv)
        if is_logged(command, argv):
            if not flags & HOST_DEPENDENT:
                return self._write(command, argv)
            if command.group == "search" and is_read_only(keyspace):
                raise CommandError(IMPORTING)
            self._check_losses(command, argv)
            self._wrote = True
            return command.handler(keyspace, argv)  # it logs what it stores
        reply = command.handler(keyspace, argv)
        if refuses_huge and is_long(reply):  # the entire reply would become a Lua table
            raise HugeCommand
        return reply

    def _check_semantics(self, command: Command, argv: Argv) -> None:
        if command.needs_upgrade(len(argv), self._keyspace.node.semantics):
            raise NeedsUpgrade

    def _check_permissions(self, user: User, command: Command, argv: Argv) -> None:
        if user.prepared.surely_allows(command, argv):
            return
        refusal = user.denial(command, argv)
        if refusal is not None:
            services, client_id = self._keyspace.node.services, self._keyspace.context.client_id
            services.script_denied(client_id, self._user, refusal.kind, refusal.target)
            raise CommandError(DENIED + refusal.reason(self._user))
        sort_error = sort_denial(user, command, argv)
        if sort_error:
            raise CommandError(sort_error)

    def allows(self, argv: Argv) -> bool:
        """Return whether the user may call a command."""
        return self._permissions is None or self._permissions.denial(find(argv), argv) is None

    def _count(self, command: Command, argv: Argv) -> None:
        self._counted = argv
        self._keyspace.context.script_calls += 1
        self._keyspace.node.command_stats.call(command.stats_number)

    def count_error(self, argv: Argv, error_line: bytes) -> None:
        """Count a call that has failed, or was refused."""
        node = self._keyspace.node
        self.count_last_error(None)
        self.last_error = error_line
        with suppress(CommandError):
            handler = find(argv).handler
            if self._counted is argv:
                node.command_stats.fail(handler, argv)
            else:
                node.command_stats.reject(node.command_stats.name_of(handler, argv))

    def count_last_error(self, reply: Reply) -> None:
        """Count `last_error` for INFO errorstats, unless it is counted as the script's `reply`."""
        line = self.last_error
        if line and not (isinstance(reply, CommandError) and reply.text.startswith(line)):
            self._keyspace.node.services.script_call_failed(line)

    def _write(self, command: Command, argv: Argv) -> Reply:
        """Log a write command, and run it at its own position in the entry, as replicas will."""
        keyspace = self._keyspace
        if self._effects is None:
            raise CommandError(READ_ONLY)
        if keyspace.watches_writes and (refused := write_refusal(keyspace, argv)):
            raise copy_of(refused)
        self._check_losses(command, argv)
        self._effects.add(keyspace.db_index, argv)
        self._wrote = True
        keyspace.trim_cache()
        outer = keyspace.context.enter(WRITING)
        try:
            return command.handler(keyspace, argv)
        except RecordLost:
            spread_loss(keyspace, argv, may_block=False)
            raise
        finally:
            keyspace.context.leave(outer)
            keyspace.context.position += 1

    def _check_losses(self, command: Command, argv: Argv) -> None:
        """Refuse a write that needs a lost value, and a first write if a later call may need one.

        A script that begins by replacing a lost value is a repair, and runs.
        """
        database = self._keyspace.database
        if not database.has_lost_keys():
            return
        replaced: set[bytes] = set()
        refusal = refusal_for_loss(database, command, argv, replaced)
        if not (replaced or self._keyspace.context.must_finish):
            declared = self._argv[3 : 3 + int(self._argv[2])]
            refusal = first_loss(database, declared, replaced) or refusal
        if refusal is not None:
            raise copy_of(refusal)

    def _check_slot(self, command: Command, argv: Argv) -> None:
        try:
            slot = slot_of_command(command, argv)
        except CrossSlot:
            slot = -1
        is_listing = slot < 0 and command.name in (b"KEYS", b"SCAN")
        if is_listing:
            slot = _listed_slot(command, argv)
        if slot == self._slot and slot >= 0:
            return
        if self.counted_as:
            keys = (self._argv[3:4] if self._slot != -1 else []) + keys_of(command, argv)
            finding = self.counted_as, self.script, spanning_keys(keys) or keys[:1]
            self._keyspace.context.cross_slot.append(finding)
            self._slot = None
            return
        if is_listing:
            raise CommandError(NEEDS_TAG % command.name)
        if slot < 0 and not command.keys[0] and not command.flags & MOVABLE_KEYS:
            raise NotAllowedInScript  # it would see this partition only
        raise CommandError(NOT_LOCAL)


def _listed_slot(command: Command, argv: Argv) -> int:
    """Return the slot of all keys that KEYS or SCAN can list; -1 if there are several."""
    pattern = argv[1] if command.name == b"KEYS" else b"*"
    for at in range(2, len(argv) - 1, 2):
        if argv[at].upper() == b"MATCH":  # the last one counts
            pattern = argv[at + 1]
    slot = tagged_slot(pattern)
    return -1 if slot is None else slot


def _ping(_: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 2:
        raise WrongArity(b"ping")
    return argv[1] if len(argv) > 1 else "PONG"


def _wait(keyspace: Keyspace, argv: Argv) -> Reply:
    """Return 0 at once: no other node has the script's writes before it ends."""
    parse_int64(argv[1])
    check_timeout(keyspace, parse_timeout_ms(argv[2]))
    return 0


def _echo(_: Keyspace, argv: Argv) -> Reply:
    return argv[1]


def _select(keyspace: Keyspace, argv: Argv) -> Reply:
    number = parse_range(argv[1], INT32_MIN, INT32_MAX)
    if not 0 <= number < len(keyspace.databases):
        raise InvalidDatabase()
    keyspace.select(number)
    return OK


def _publish(keyspace: Keyspace, argv: Argv) -> Reply:
    command = find(argv)
    keyspace.context.enter(FINISHING)
    if keyspace.context.publish is not None:
        keyspace.context.publish(argv[1], argv[2], command.name == b"SPUBLISH")
    receivers: Reply = keyspace.node.services.run_for_script(command, keyspace, argv)
    return receivers


# Connection-level commands that behave differently in a script.
_LOCAL: Final[dict[bytes, Callable[[Keyspace, Argv], Any]]] = {
    b"PING": _ping,
    b"ECHO": _echo,
    b"PUBLISH": _publish,
    b"SPUBLISH": _publish,
    b"SELECT": _select,
    b"WAIT": _wait,
}
