"""Estimates the memory of writes before they are logged, while the node has a memory limit."""

from typing import Final

from respkv.commands.long_reads import FEW
from respkv.commands.memory.needs import LOGGED_COPIES, Need, rule_for
from respkv.commands.memory.sizes import Size, Sizes
from respkv.commands.table import Argv, Command
from respkv.keyspace.keyspace import Keyspace
from respkv.replica.admission.cost import Call

# It has no numbers, because each text takes a `recaller`.
ONCE_REFUSAL: Final = (
    b"OOM %b does not fit into the memory limit of the server. %b, or raise that limit."
)


def may_need_much(command: Command, argvs: list[Argv]) -> bool:
    """Return quickly whether a run must be estimated."""
    inner = command.inner or command
    for argv in argvs:
        if rule_for(inner, argv[command.inner_at :] if command.inner_at else argv) is not None:
            return True
        if not (inner.has_variable_access and len(argv) > 3) and inner.group != "json":
            break  # the other calls have the same name and length
    return False


def add_calls(need: Need, calls: list[Call]) -> None:
    """Add one write, or all calls of a transaction."""
    for db, command, argv in calls:
        inner = command.inner or command
        call = argv[command.inner_at :] if command.inner_at else argv
        rule = rule_for(inner, call, len(calls) > FEW)
        if rule is not None:
            need.sizes.db = db
            need.add(rule, inner, call)


class MemoryEstimator:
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
        while self._serials:
            key = next(iter(self._serials))
            if self._serials[key] > done_serial:
                break
            del self._serials[key], self._expected[key]
        sizes = Sizes(keyspace, 0, self._expected)
        sizes.may_be_swapped = self._swap_serial > done_serial
        need = Need(sizes, LOGGED_COPIES if copies_replies else 0)
        add_calls(need, calls)
        return need

    def record(self, need: Need, serial: int) -> None:
        """Note that the calls were admitted to this batch."""
        self.serial = serial
        for key, size in need.sizes.expected.items():
            self._serials.pop(key, None)
            self._serials[key] = serial
            self._expected[key] = Size(size.count, size.total_bytes)  # the value may be dropped
        if need.sizes.has_swap:
            self._swap_serial = serial
