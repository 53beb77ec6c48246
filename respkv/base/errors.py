"""Error replies to clients, and the exceptions that stop a replica or close a peer connection.

Where Valkey or Redis has the same error, the text is theirs. Raise a new instance each
time: an instance stored in a module constant would grow its traceback on every raise.
"""

from typing import ClassVar, Final

# The only way out once a majority of some Raft group has lost its data; follows a comma or colon.
RESTORE_ADVICE: Final = (
    "stop the surviving nodes, start a new deployment with empty directories, and run "
    "'respkv restore --from-dir DIR...' against it with the survivors' directories, or restore a "
    "backup; see docs/backup.md#lost-quorum"
)
LOST_QUORUM_ADVICE: Final = (
    "run 'respkv cluster takeover' if half of the voters survive (docs/sites.md). With fewer, "
    + RESTORE_ADVICE
)

# A TRYAGAIN reply promises that the command had no effect if, and only if, it has one of these.
NOT_EXECUTED: Final = b"the command was not executed"
NOT_RUN: Final = b"the command was not run"
NOTHING_CHANGED: Final = b"nothing was changed"
_PHRASES_OF_0_2: Final = (b"nothing was done", b"nothing of it was done")
NO_EFFECT_PHRASES: Final = (NOT_EXECUTED, NOT_RUN, NOTHING_CHANGED, *_PHRASES_OF_0_2)
DISCARDED: Final = b"EXECABORT Transaction discarded because of: "
# The refusals that health checks report.
REFUSAL_PREFIXES: Final = (b"OOM ", b"MISCONF ", b"BUSY ", b"READONLY ")


def drop_frames[Error: BaseException](error: Error) -> Error:
    """Drop the traceback and the chained exceptions of an error that is kept, and return it.

    Their frames would form a reference cycle with whatever keeps the error, and may hold files.
    """
    error.__traceback__ = error.__context__ = error.__cause__ = None
    return error


def copy_of[Error: BaseException](error: Error) -> Error:
    """Copy an error that a variable holds, to raise it: its own traceback would form a cycle."""
    copy = type(error).__new__(type(error), *error.args)
    copy.args = error.args
    copy.__dict__.update(error.__dict__)
    return copy


class CommandError(Exception):
    """An error reply, identical on every replica; `text` is the error line without its '-'."""

    default_text: ClassVar[bytes] = b"ERR"

    def __init__(self, text: bytes | None = None) -> None:
        self.text: bytes = self.default_text if text is None else text
        super().__init__(self.text)

    def without_frames(self) -> CommandError:
        """Return this error for use as a reply; see `drop_frames`."""
        return drop_frames(self)


class InvariantViolation(Exception):
    """An internal invariant does not hold: the replica stops rather than guess."""


class CommittedEntryConflict(InvariantViolation):
    """The leader's log lacks an entry that this replica knows to be committed."""

    def __init__(self, leader_id: int, index: int) -> None:
        super().__init__(
            f"the leader (node number {leader_id}) lacks committed entry {index}: other nodes were "
            "restored from older copies, or lost unsynced writes. This node is stopping to preserve "
            "its log, which may be the only copy of acknowledged writes; list them with: respkv "
            "wal dump DIR. To keep them, restore this directory into a new deployment with "
            "'respkv restore --from-dir DIR'; see docs/backup.md#damaged-or-copied-directory. "
            "To rejoin without them, first add --cluster-join HOST:PORT of a running member to "
            "this node's options, then move the directory away, restart the node, and "
            "run the 'respkv cluster replace' command that it then logs. If the other nodes use "
            "appendfsync everysec or no, a restart with the same policy is enough"
        )


class LogFailed(Exception):
    """A write or sync failed: the node stops, as it can no longer guarantee durability."""


class FrameError(Exception):
    """A peer sent invalid framing, so the rest of the connection's data cannot be trusted."""


class WrongFrameVersion(FrameError):
    """The peer uses a different version of the frame format."""


class WrongChecksum(FrameError):
    """A frame was corrupted in transit."""


class PeerCodecError(Exception):
    """A peer message is malformed, or unknown to this version."""


class NotLeader(Exception):
    """This replica does not lead its partition; `leader_id` is 0 when the leader is unknown."""

    def __init__(self, leader_id: int = 0) -> None:
        super().__init__(f"not the leader (leader: {leader_id or 'unknown'})")
        self.leader_id = leader_id


class NotReady(Exception):
    """The leader has not yet committed an entry of its own term, so it cannot serve reads."""


class ScriptUndone(Exception):
    """A script has reached a limit after it had an effect. Its batch ends, and runs again later."""

    def __init__(self, db: int, argv: list[bytes], cause: bytes) -> None:
        super().__init__()
        self.db, self.argv, self.cause = db, argv, cause


class ScriptTooSlow(Exception):
    """A read-only script has exceeded its time slice and must let other clients run.

    It has changed nothing, so it is restarted in a batch, where it can be preempted.
    """


class WrongType(CommandError):
    """The key holds another type."""

    default_text = b"WRONGTYPE Operation against a key holding the wrong kind of value"


class NotAnInteger(CommandError):
    """A malformed or out-of-range integer."""

    default_text = b"ERR value is not an integer or out of range"


class NotAFloat(CommandError):
    """A malformed or out-of-range number."""

    default_text = b"ERR value is not a valid float"


class BadSyntax(CommandError):
    """Unknown or incompatible command options."""

    default_text = b"ERR syntax error"


class NoScript(CommandError):
    """EVALSHA of a script that this node does not know."""

    default_text = b"NOSCRIPT No matching script. Please use EVAL."


class InvalidStreamId(CommandError):
    """A stream ID that is malformed, or of a form that the command does not allow."""

    default_text = b"ERR Invalid stream ID specified as stream command argument"


class NoSuchGroup(CommandError):
    """The consumer group or its key does not exist; `where` names the command."""

    def __init__(self, key: bytes, group: bytes, where: bytes = b"") -> None:
        super().__init__(
            b"NOGROUP No such key '%b' or consumer group '%b'%b"
            % (quoted(key), quoted(group), where)
        )


class NoSuchGroupOfKey(CommandError):
    """The stream exists, but the consumer group does not."""

    def __init__(self, key: bytes, group: bytes) -> None:
        super().__init__(
            b"NOGROUP No such consumer group '%b' for key name '%b'" % (quoted(group), quoted(key))
        )


class BadSubcommand(CommandError):
    """An unknown subcommand, or one with the wrong number of arguments."""

    def __init__(self, container: bytes, subcommand: bytes) -> None:
        super().__init__(
            b"ERR unknown subcommand or wrong number of arguments for '%b'. Try %b HELP."
            % (quoted(subcommand[:128]), container)
        )


class NoSuchKey(CommandError):
    """The command requires a key that does not exist."""

    default_text = b"ERR no such key"


class StringTooLong(CommandError):
    """A string would grow beyond proto-max-bulk-len."""

    default_text = b"ERR string exceeds maximum allowed size (proto-max-bulk-len)"


class WouldOverflow(CommandError):
    """An increment would overflow a signed 64-bit integer."""

    default_text = b"ERR increment or decrement would overflow"


class InvalidExpireTime(CommandError):
    """An expiry time that is not positive or beyond 64 bits."""

    def __init__(self, command: bytes) -> None:
        super().__init__(b"ERR invalid expire time in '%b' command" % command)


class WrongArity(CommandError):
    """A wrong number of arguments; `command` is the lower-case name, container|subcommand."""

    def __init__(self, command: bytes) -> None:
        super().__init__(b"ERR wrong number of arguments for '%b' command" % command)


class WrongPassword(CommandError):
    """The credentials in AUTH or HELLO are wrong."""

    default_text = b"WRONGPASS invalid username-password pair or user is disabled."


class HelloWithoutLogin(CommandError):
    """HELLO came from a client that has yet to authenticate."""

    default_text = (
        b"NOAUTH HELLO must be called with the client already authenticated, otherwise the "
        b"HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and "
        b"select the RESP protocol version at the same time"
    )


class NotForSubscribers(CommandError):
    """A RESP2 client in subscriber mode sent a command that is not allowed in that mode."""

    def __init__(self, command: bytes) -> None:
        super().__init__(
            b"ERR Can't execute '%b': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET "
            b"are allowed in this context" % command
        )


class NeedsUpgrade(CommandError):
    """A command or option that a node of the previous release would not understand."""

    default_text = (
        b"ERR this command or option is not supported by the previous release: upgrade all nodes, "
        b"then run `respkv cluster upgrade`"
    )


class RelayedError(CommandError):
    """An error that the server only passes on: a client has chosen its text, or it is a stored reply.

    It is no refusal, whatever its code.
    """


class Refused(CommandError):
    """A refusal that Redis lacks. It ends a script even inside `pcall`, and undoes its effects."""


class HugeCommand(Refused):
    """A command would block other clients for too long, and `refuse-huge-commands` is on."""

    default_text = (
        b"ERR this would keep other clients waiting, and refuse-huge-commands is on: "
        b"take fewer elements or bytes at a time"
    )


class DoesNotFit(Refused):
    """A command would take the node over its memory limit; `advice` says what to do instead."""

    def __init__(self, name: bytes, need_bytes: int, room_bytes: int, advice: bytes) -> None:
        super().__init__(
            b"OOM %b needs about %d MiB, and the memory limit of the server leaves %d MiB. %b, or "
            b"raise that limit." % (name, (need_bytes >> 20) + 1, room_bytes >> 20, advice)
        )


class Discarded(CommandError):
    """EXEC is refused; `reason` is the error that caused it."""

    def __init__(self, reason: bytes) -> None:
        super().__init__(DISCARDED + reason.removeprefix(b"ERR "))


class InvalidDatabase(CommandError):
    """A database index that is out of range."""

    default_text = b"ERR DB index is out of range"


class InvalidCursor(CommandError):
    """A SCAN cursor that is not an unsigned 64-bit integer."""

    default_text = b"ERR invalid cursor"


class SameObject(CommandError):
    """COPY or MOVE of a key onto itself."""

    default_text = b"ERR source and destination objects are the same"


class IncrementNotFinite(CommandError):
    """INCRBYFLOAT would produce NaN or infinity."""

    default_text = b"ERR increment would produce NaN or Infinity"


class OffsetOutOfRange(CommandError):
    """A negative SETRANGE offset."""

    default_text = b"ERR offset is out of range"


class NotHyperLogLog(CommandError):
    """A string that is not a valid HyperLogLog."""

    default_text = b"WRONGTYPE Key is not a valid HyperLogLog string value."


class CorruptedHyperLogLog(CommandError):
    """A sparse HyperLogLog whose runs do not add up to 16,384 registers."""

    default_text = b"INVALIDOBJ Corrupted HLL object detected"


class BadPayload(CommandError):
    """A RESTORE payload with an unsupported version or a wrong checksum."""

    default_text = b"ERR DUMP payload version or checksum are wrong"


class BadDataFormat(CommandError):
    """A RESTORE payload with a valid checksum but malformed content."""

    default_text = b"ERR Bad data format"


class BusyKey(CommandError):
    """RESTORE without REPLACE of a key that exists."""

    default_text = b"BUSYKEY Target key name already exists."


class ReservedForFeed(CommandError):
    """A write names the change feed."""

    default_text = (
        b"ERR this name is reserved for the change feed, which is read-only: read it with XREAD or "
        b"XREADGROUP, or write to another key"
    )


class Unblocked(CommandError):
    """A blocked call was forcibly unblocked without being served."""

    default_text = (
        b"UNBLOCKED force unblock from blocking operation, instance state changed "
        b"(master -> replica?)"
    )


class SlotMoved(Unblocked):
    """A split has moved the keys of a blocked call to another partition."""


class ProtocolError(CommandError):
    """The client's input cannot be parsed any further: reply, then close the connection."""


class LogTimeBehind(Exception):
    """A read found a key expired by the leader's clock but not by log time: retry in a batch."""


class CrossSlot(CommandError):
    """Keys of one command, or of one transaction, that belong to several slots."""

    default_text = b"CROSSSLOT Keys in request don't hash to the same slot"


class Moved(CommandError):
    """Redirects a cluster client to the leader of the key's partition.

    As in Redis, an empty `host` means the host that the client is connected to.
    """

    def __init__(self, slot: int, host: bytes, port: int) -> None:
        super().__init__(b"MOVED %d %b:%d" % (slot, host, port))


class SlotNotServed(CommandError):
    """The key's partition had no leader before the command's wait timed out."""

    default_text = b"CLUSTERDOWN Hash slot not served"


class NoLeader(CommandError):
    """Replicated mode: no leader was elected before the command's wait timed out."""

    default_text = (
        b"MASTERDOWN no leader: this node cannot reach a majority of the nodes. "
        b"The command was not run"
    )


class LeadersChanged(CommandError):
    """A fan-out command reached a partition whose leader is unresponsive or has stepped down."""

    default_text = (
        b"TRYAGAIN The leader of a partition changed; the command has run on the other partitions"
    )


class SlotsMoved(CommandError):
    """This node has just lost slots, which the client may have missed at their new master.

    For KEYS, the code makes clients reload the slot map, which may lack that master. They also pause,
    and slots that move meanwhile would falsify the sum of DBSIZE, so that command has another code.
    """

    def __init__(self, command: bytes) -> None:
        code = b"TRYAGAIN" if command == b"DBSIZE" else b"CLUSTERDOWN"
        super().__init__(
            b"%b Slots have just moved, so %b: retry on every master" % (code, NOT_RUN)
        )


class StaleSlotMap(CommandError):
    """A master has rejoined that this client's slot map may lack, so its results would be partial.

    CLUSTERDOWN is the prefix that makes most cluster clients refresh the slot map and retry.
    """

    default_text = (
        b"CLUSTERDOWN A master has come back: reload CLUSTER SLOTS and retry on every master"
    )


class KeylessInTransaction(CommandError):
    """A fan-out command inside MULTI, although a transaction runs on a single partition."""

    default_text = (
        b"ERR Commands for all slots are not allowed inside a transaction in cluster mode"
    )


class DataDamaged(CommandError):
    """A command that is not logged has met a damaged record on this node."""

    default_text = b"TRYAGAIN This node's copy of the data is damaged; see the server's log"


class DataUnreadable(CommandError):
    """A command needs a record that this node cannot read now. It has had no effect."""

    default_text = b"TRYAGAIN This node cannot read a data file; see the server's log"


class TryAgain(CommandError):
    """The command was dropped before it reached the log: it did not and will not run.

    Redis sends TRYAGAIN during slot migration; clients wait briefly and retry.
    """

    default_text = b"TRYAGAIN The leader of this slot is changing; " + NOT_EXECUTED


class StillIndexing(CommandError):
    """The index that the call `argv` needs is too far behind the keyspace."""

    def __init__(self, argv: list[bytes], progress: bytes) -> None:
        super().__init__(b"TRYAGAIN this node is still indexing: " + progress)
        self.argv = argv


class ClusterDisabled(CommandError):
    """A cluster command without cluster mode."""

    default_text = b"ERR This instance has cluster support disabled"


class SelectInCluster(CommandError):
    """SELECT of a database other than 0, the only one in cluster mode."""

    default_text = b"ERR SELECT is not allowed in cluster mode"


def quoted(argument: bytes) -> bytes:
    """Return a client's argument as error replies quote it: up to the first NUL, as in C."""
    return argument.partition(b"\0")[0]


class NotAllowedInScript(CommandError):
    """A script has called a command that only a client may send."""

    default_text = b"ERR This Redis command is not allowed from script"
