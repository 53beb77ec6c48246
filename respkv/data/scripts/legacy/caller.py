"""redis.call for legacy scripts: checks and runs a command on behalf of a script."""

from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import CommandError, CrossSlot, InvalidDatabase
from respkv.base.semantics import DEFAULT_SEMANTICS
from respkv.data.commands.arguments import INT32_MAX, INT32_MIN, parse_int64
from respkv.data.commands.common.blocking import is_blocking
from respkv.data.commands.common.released import RELEASED_NAMES
from respkv.data.commands.generic.sort_store import is_logged
from respkv.data.commands.routing import slot_of_command
from respkv.data.commands.table import (
    BLOCKING,
    CONNECTION,
    DENYOOM,
    INTERNAL,
    MAY_REPLICATE,
    MOVABLE_KEYS,
    NOSCRIPT,
    TABLE,
    WRITE,
    Argv,
    Command,
)
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.scripts.legacy import reads
from respkv.data.wire.reply import OK, Reply, SteppedReply, frozen

NOT_ALLOWED: Final = b"ERR This Redis command is not allowed from script"
NOT_LOCAL: Final = b"ERR Script attempted to access a non local key in a cluster node"
READ_ONLY: Final = b"ERR Write commands are not allowed from read-only scripts."
OUT_OF_MEMORY: Final = b"OOM command not allowed when used memory > 'maxmemory'."
UNKNOWN: Final = b"ERR Unknown Redis command called from script"
# That release declared these NOSCRIPT.
_BLOCKING_POPS: Final = frozenset(b"BLMOVE BLPOP BRPOP BRPOPLPUSH BZPOPMAX BZPOPMIN".split())
_WORDS_OF_READS: Final = {b"COUNT": 2, b"GROUP": 3, b"NOACK": 1}  # words each option takes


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
    if command.name not in RELEASED_NAMES and not command.flags & INTERNAL:
        raise CommandError(UNKNOWN)
    if not command.accepts(len(argv)) or command.needs_upgrade(len(argv), DEFAULT_SEMANTICS):
        raise CommandError(b"ERR Wrong number of args calling Redis command from script")
    return command


def _blocks_or_writes(command: Command, argv: Argv) -> bool:
    return command.flags & WRITE != 0 or is_blocking(command, argv)


def has_block_option(_: Command, argv: Argv) -> bool:
    """Return whether XREAD or XREADGROUP has BLOCK; other commands never block in a script."""
    at = 1
    while at < len(argv) - 1:
        word = argv[at].upper()
        if word == b"BLOCK":
            return True
        if word not in _WORDS_OF_READS:
            return False
        at += _WORDS_OF_READS[word]
    return False


class Caller:
    """One script's access to the keyspace.

    In a cluster all keys must be in `slot`, the slot of the script's declared keys. It is -1 for a
    script without keys, which belongs to no partition and sees no keys.
    """

    def __init__(
        self, keyspace: Keyspace, read_only: bool, refuses_growth: bool, slot: int | None
    ) -> None:
        self._keyspace = keyspace
        self._slot = slot
        self._read_only = read_only
        self._refuses_growth = refuses_growth
        self.wrote = False
        self.semantics = keyspace.context.semantics

    def call(self, argv: Argv) -> Reply:
        """Run one command.

        Raises:
            CommandError: the error that the script receives.
        """
        command = find(argv)
        flags = command.flags
        if flags & NOSCRIPT or command.name in _BLOCKING_POPS:
            raise CommandError(NOT_ALLOWED)
        keyspace = self._keyspace
        if flags & MAY_REPLICATE and self._read_only:
            raise CommandError(READ_ONLY)
        local = _LOCAL.get(command.name)
        if local is not None and (local is not _spublish or keyspace.context.semantics >= 3):
            if command.keys[0] and self._slot is not None:
                self._check_slot(command, argv)
            return local(keyspace, argv)
        if flags & CONNECTION:
            raise CommandError(NOT_ALLOWED)
        if command.name in _OF_ONE_NODE and not self._read_only:
            raise CommandError(NOT_ALLOWED)
        waits = _blocks_or_writes if keyspace.context.semantics < 3 else has_block_option
        if flags & BLOCKING and waits(command, argv):
            text = b"ERR %b command is not allowed with BLOCK option from scripts" % argv[0]
            raise CommandError(text)
        if self._slot is not None:
            self._check_slot(command, argv)
        writes = is_logged(command, argv)
        if flags & WRITE and self._read_only:
            raise CommandError(READ_ONLY)
        if self._refuses_growth and flags & DENYOOM and not self.wrote:
            raise CommandError(OUT_OF_MEMORY)
        self.wrote = self.wrote or writes
        reply = reads.HANDLERS.get(command.name, command.handler)(keyspace, argv)
        reply = reply.finish() if isinstance(reply, SteppedReply) else frozen(reply)
        if isinstance(reply, CommandError):  # raised while the reply was computed
            raise reply
        if keyspace.context.applying:  # each command gets its own rng seed, as in a transaction
            keyspace.context.position += 1
        return reply

    def _check_slot(self, command: Command, argv: Argv) -> None:
        try:
            slot = slot_of_command(command, argv)
        except CrossSlot:
            slot = -1
        if slot < 0 and not command.keys[0] and not command.flags & MOVABLE_KEYS:
            raise CommandError(NOT_ALLOWED)  # it would see this partition only
        if slot != self._slot or slot < 0:
            raise CommandError(NOT_LOCAL)


def _ping(_: Keyspace, argv: Argv) -> Reply:
    return argv[1] if len(argv) > 1 else "PONG"


def _echo(_: Keyspace, argv: Argv) -> Reply:
    return argv[1]


def _time(keyspace: Keyspace, _: Argv) -> Reply:
    return [
        b"%d" % (keyspace.context.leader_ms // 1000),
        b"%d" % (keyspace.context.leader_ms % 1000 * 1000),
    ]


def _select(keyspace: Keyspace, argv: Argv) -> Reply:
    number = parse_int64(argv[1])
    if not INT32_MIN <= number <= INT32_MAX or not 0 <= number < len(keyspace.databases):
        raise InvalidDatabase()
    keyspace.select(number)
    return OK


def _publish(keyspace: Keyspace, argv: Argv) -> Reply:
    """Publish only where the script runs for a client; reply 0 on every replica."""
    if keyspace.context.publish is not None:
        keyspace.context.publish(argv[1], argv[2], False)
    return 0


def _spublish(keyspace: Keyspace, argv: Argv) -> Reply:
    if keyspace.context.publish is not None:
        keyspace.context.publish(argv[1], argv[2], True)
    return 0


# Connection-level commands that a script may call.
_LOCAL: Final[dict[bytes, Callable[[Keyspace, Argv], Any]]] = {
    b"PING": _ping,
    b"ECHO": _echo,
    b"PUBLISH": _publish,
    b"SPUBLISH": _spublish,
    b"TIME": _time,
    b"SELECT": _select,
}

# Their replies are not replicated state, so a script's writes must not depend on them.
_OF_ONE_NODE: Final = frozenset((b"MEMORY|USAGE", b"OBJECT|FREQ", b"OBJECT|IDLETIME"))
