"""What the declared sizes of commands add up to. See "A command declares its size" in DESIGN.md.

An estimate is made before a command is logged, against the data at that time. None is made when an
entry is applied: replicas may be configured differently, and would diverge.
"""

from typing import Final

from respkv.base.errors import CommandError, DoesNotFit, Refused
from respkv.data.commands.sizes.rules import (
    COUNTED,
    CREATES,
    KEEPS_IDS,
    MULTIPLIES,
    SHARED,
    STEPPED,
    STREAMED,
    SizeRule,
    Work,
)
from respkv.data.commands.sizes.values import UNEVEN_BYTES, Size, Sizes
from respkv.data.commands.table import INTERNAL, WRITE, Argv, Command, keys_of
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.storage.damage import RecordDamaged
from respkv.data.wire.reply import LARGE_BYTES
from respkv.data.wire.streamed_reply import LONG_ITEMS

ALWAYS_FITS_BYTES: Final = 2 << 20
ENCODED_COPIES: Final = 2  # of a reply that is encoded at once: its bytes, and the socket's buffer
SCRIPT_COPIES: Final = 2  # of a reply to a script: its objects, and Lua's
LOGGED_COPIES: Final = 5  # of a reply that goes through the log to a follower
ID_BYTES: Final = 64  # that a reply in parts keeps for a pending entry

# A rule that raises one of these has met a call that will fail, and report the error itself.
CALL_ERRORS: Final = (CommandError, RecordDamaged, IndexError, ValueError)


def may_need_memory(command: Command, argv: Argv, is_one_of_many: bool = False) -> bool:
    """Return quickly whether a call's memory depends on what its keys hold."""
    rule = command.size.of(argv)
    return rule.work is not None or rule.counts_reply(len(argv), is_one_of_many)


class Need:
    """The memory, the disk space and the work of some calls that run back to back.

    `reply_copies` is 0 if the replies go directly to a client.
    """

    def __init__(self, sizes: Sizes, reply_copies: int = 0) -> None:
        self.sizes = sizes
        self.kept_bytes = 0  # the memory of replies and results, which adds up
        self.working_bytes = 0  # the most that one call frees when it ends
        self.largest_bytes = 0  # the memory of one call, whose `name` and `advice` follow
        self.name = b""
        self.advice = b""
        self.cost_bytes = 0  # see `Work`
        self.disk_bytes = 0
        self._reserved: dict[bytes, int] = {}  # the most bytes for each key
        self._reply_copies = reply_copies
        self._results: dict[bytes, Work] = {}  # the largest for each key
        self._has_exempt_call = False  # see `COUNTED`
        self._has_view = False

    @property
    def has_reply_in_parts(self) -> bool:
        """Whether the estimate fails if another client's script takes the replies through the log."""
        if self.sizes.keyspace.node.memory_budget is None:
            return False
        return self._has_view or (not self._reply_copies and self.kept_bytes > 2 * LARGE_BYTES)

    def total_bytes(self) -> int:
        """Return the peak of the memory."""
        return self.kept_bytes + self.working_bytes

    def refusal(self, room_bytes: int) -> DoesNotFit:
        """Return the error for calls that exceed the room."""
        if self.largest_bytes > room_bytes:
            return DoesNotFit(self.name, self.largest_bytes, room_bytes, self.advice)
        advice = b"Send fewer commands in one transaction"
        return DoesNotFit(b"EXEC", self.total_bytes(), room_bytes, advice)

    def reserve_refusal(self) -> Refused | None:
        """Return the error for calls that reserve more memory than later calls could use.

        Reserved memory is not resident yet, so the measured room does not include earlier reserves.
        """
        if not self._reserved:
            return None
        node, size = self.sizes.keyspace.node, sum(self._reserved.values())
        if (budget := node.memory_budget) and size > (room := budget.pinned_room_bytes(size)):
            return DoesNotFit(self.name, size, room, self.advice)
        if 0 < node.maxmemory_bytes < size:  # more than evicting all keys would free
            error = b"OOM %b needs about %d MiB, which exceeds maxmemory. %b, or raise maxmemory."
            return Refused(error % (self.name, (size >> 20) + 1, self.advice))
        return None

    def add(self, command: Command, argv: Argv, is_one_of_many: bool = False) -> None:
        """Add the next call."""
        rule = command.size.of(argv)
        select = rule.reply if rule.counts_reply(len(argv), is_one_of_many) else None
        if select is None and rule.work is None:
            return
        try:
            keys = keys_of(command, argv)
            is_small = not rule.flags & MULTIPLIES and self.sizes.are_small(keys)
            if is_small and not rule.flags & CREATES:
                return
            if select is not None:
                size = select(self.sizes, keys, argv)
                if size.count <= 1 and rule.flags & COUNTED and not self._has_exempt_call:
                    self._has_exempt_call = True
                    return
                if not is_one_of_many and 0 < size.surplus_bytes <= UNEVEN_BYTES:
                    size.total_bytes -= size.surplus_bytes
                self._add_reply(rule, command.name, size)
            if rule.work is not None:
                work = rule.work(self.sizes, keys, argv)
                if is_small:  # only its cost counts
                    work.kept_bytes = work.working_bytes = 0
                self._add_work(rule, command.name, work)
        except CALL_ERRORS:
            return

    def _add_reply(self, rule: SizeRule, name: bytes, size: Size) -> None:
        kept = self._held_bytes(rule, size)
        is_shared = rule.flags & SHARED != 0 and isinstance(size.value, bytes)
        working = 0 if is_shared else rule.copies * size.total_bytes
        if self._reply_copies:  # they are made once the command has freed its own
            working = max(working + size.total_bytes - kept, 0)
        self._count(name, kept, working, rule.advice)

    def _held_bytes(self, rule: SizeRule, size: Size) -> int:
        if self._reply_copies:
            return self._reply_copies * size.total_bytes
        is_long = size.count >= LONG_ITEMS
        # Handlers choose their parts by the mean size.
        if (
            rule.flags & STREAMED
            and not size.is_uneven
            and size.total_bytes > (LARGE_BYTES if is_long else 2 * LARGE_BYTES)
        ):
            self._has_view = True
            return LARGE_BYTES + (ID_BYTES * size.count if rule.flags & KEEPS_IDS else 0)
        encoded = 0 if is_long else size.total_bytes
        if rule.flags & STEPPED and not size.is_uneven:
            encoded = min(encoded, LARGE_BYTES)
        return size.total_bytes + ENCODED_COPIES * encoded

    def _add_work(self, rule: SizeRule, name: bytes, work: Work) -> None:
        self._count(name, work.kept_bytes, work.working_bytes, work.advice or rule.advice)
        self.cost_bytes += work.cost_bytes
        self.disk_bytes += work.disk_bytes
        key = work.key
        if key is None:
            return
        if work.reserved_bytes > self._reserved.get(key, 0):
            self._reserved[key] = work.reserved_bytes
        self.sizes.expect(key, work.result)
        if not work.replaces:
            self._results.clear()  # one of them may have got another name
            return
        earlier = self._results.get(key)
        if earlier is not None:
            self.kept_bytes -= min(work.kept_bytes, earlier.kept_bytes)
            self.disk_bytes -= min(work.disk_bytes, earlier.disk_bytes)
        if earlier is None or work.disk_bytes >= earlier.disk_bytes:
            self._results[key] = work

    def _count(self, name: bytes, kept_bytes: int, working_bytes: int, advice: bytes) -> None:
        self.kept_bytes += kept_bytes
        self.working_bytes = max(self.working_bytes, working_bytes)
        if kept_bytes + working_bytes > self.largest_bytes:
            self.largest_bytes, self.name, self.advice = kept_bytes + working_bytes, name, advice


def check_fits(keyspace: Keyspace, command: Command, argv: Argv) -> int:
    """Raise DoesNotFit for a call that a script is about to make, unless the script must finish.

    In that case, return the memory for the call, without Lua's copy of its reply. No measurement
    shows reserved memory, so too much of that is refused even then, and the script is undone.
    """
    if not may_need_memory(command, argv):
        return 0
    must_finish = keyspace.context.must_finish
    # After a write it takes an undo to refuse the script's result, which may be this reply.
    is_logged = keyspace.context.logs_replies and command.flags & WRITE != 0
    copies = 1 if must_finish else LOGGED_COPIES if is_logged else SCRIPT_COPIES
    need = Need(Sizes(keyspace, keyspace.db_index, {}), copies)
    need.add(command, argv)
    need_bytes, budget = need.total_bytes(), keyspace.node.memory_budget
    if budget is not None and need_bytes > ALWAYS_FITS_BYTES:
        if not must_finish and need_bytes > (room := budget.command_room_bytes(need_bytes)):
            raise DoesNotFit(need.name, need_bytes, room, need.advice)
        if refusal := need.reserve_refusal():
            raise refusal
    return need_bytes if must_finish else 0


def estimate_elements(keyspace: Keyspace, db: int, command: Command, argv: Argv) -> int:
    """Return roughly the most elements that a call handles without yielding, arguments included.

    `refuse-huge-commands` refuses more than LONG_ITEMS, which would take 50 ms or more.
    """
    if command.inner is not None:
        command, argv = command.inner, argv[command.inner_at :]
    if command.flags & INTERNAL:
        return 0
    count = command.size.of(argv).elements
    if count is None or len(argv) > LONG_ITEMS:
        return len(argv)
    try:
        return max(count(Sizes(keyspace, db, {}), keys_of(command, argv), argv), len(argv))
    except CALL_ERRORS:
        return len(argv)
