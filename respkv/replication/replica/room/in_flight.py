"""Estimates writes before they are logged, allowing for the results of those in flight."""

from typing import Final

from respkv.data.commands.estimates import LOGGED_COPIES, Need, may_need_memory
from respkv.data.commands.long_reads import FEW
from respkv.data.commands.sizes.values import STRING_BYTES, Size, Sizes
from respkv.data.commands.table import Argv, Command
from respkv.data.keyspace.keyspace import Keyspace

Call = tuple[int, Command, Argv]  # with the number of its database

RECORDED_WRITE_BYTES: Final = 4_096  # larger writes are recorded: later commands may read them


def may_need_much(command: Command, argvs: list[Argv]) -> bool:
    """Return quickly whether a run must be estimated under a memory limit."""
    inner = command.inner or command
    for argv in argvs:
        if may_need_memory(inner, argv[command.inner_at :] if command.inner_at else argv):
            return True
        if inner.size.variant is None:
            break  # the other calls have the same name and length
    return False


def add_calls(need: Need, calls: list[Call]) -> None:
    """Add one write, or all calls of a transaction."""
    for db, command, argv in calls:
        need.sizes.db = db
        call = argv[command.inner_at :] if command.inner_at else argv
        need.add(command.inner or command, call, len(calls) > FEW)


def written_by(argv: Argv, size: int) -> Size:
    """Return what a run of `size` bytes that begins with this call may add to its first key."""
    return Size(len(argv), size + STRING_BYTES * len(argv))


class ResultsInFlight:
    """Remembers the large values that the writes in flight will create or rename."""

    def __init__(self) -> None:
        self.serial = 0  # of the last batch with an estimated write
        self._expected: dict[bytes, Size] = {}
        self._serials: dict[bytes, int] = {}  # of `_expected`, the oldest first
        self._swap_serial = 0

    def estimate(
        self, keyspace: Keyspace, done_serial: int, calls: list[Call], copies_replies: bool
    ) -> Need:
        """Return what these calls need if they run back to back, after the writes in flight."""
        self._forget(done_serial)
        sizes = Sizes(keyspace, 0, self._expected)
        sizes.may_be_swapped = self._swap_serial > done_serial
        need = Need(sizes, LOGGED_COPIES if copies_replies else 0)
        add_calls(need, calls)
        return need

    def record(self, need: Need, serial: int) -> None:
        """Note that the calls have joined this batch."""
        self.serial = serial
        for key, size in need.sizes.expected.items():
            self._expect(
                key, Size(size.count, size.total_bytes), serial
            )  # the value may be dropped
        if need.sizes.has_swap:
            self._swap_serial = serial

    def record_written(self, key: bytes, size: Size, serial: int, done_serial: int) -> None:
        """Note a large write that needs no estimate itself."""
        self._forget(done_serial)
        known = self._expected.get(key)
        if known is None or size.total_bytes >= known.total_bytes:
            self.serial = serial
            self._expect(key, size, serial)

    def _expect(self, key: bytes, size: Size, serial: int) -> None:
        self._serials.pop(key, None)
        self._serials[key], self._expected[key] = serial, size

    def _forget(self, done_serial: int) -> None:
        while self._serials:
            key = next(iter(self._serials))
            if self._serials[key] > done_serial:
                break
            del self._serials[key], self._expected[key]
