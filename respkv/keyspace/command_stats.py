"""How often each command was called on this node, how many calls failed, and how long they took."""

from collections.abc import Callable, Collection, Mapping
from typing import Any, Final

STEPS: Final = 32  # of durations between a power of two and the next
MICROSECOND: Final = 1_000
SECOND: Final = 1_000_000_000  # the longest duration that is told apart
SLOW_NEVER: Final = 1e9


class Spent:
    """The time spent in calls of one command; a script's time includes the commands it calls."""

    def __init__(self) -> None:
        self.calls: int = 0
        self.seconds: float = 0.0
        self.by_step: list[int] = []  # calls by `step_of` how long each took

    def durations(self) -> dict[int, int]:
        """Return how many calls each step has that has any, the shortest first."""
        return {step: calls for step, calls in enumerate(self.by_step) if calls}


def step_of(nanoseconds: int) -> int:
    """Return the number of the step that a duration lies in; each is 3 % wide at most."""
    shift = (nanoseconds >> 6).bit_length()
    return shift * STEPS + (nanoseconds >> shift)


def longest_of(step: int) -> int:
    """Return the longest duration in a step, in nanoseconds."""
    shift = max(0, step // STEPS - 1)
    return ((step - shift * STEPS + 1) << shift) - 1


class Usage:
    """The data of INFO commandstats, by the names shown there.

    `names` maps handlers to names of commands. A function that replaces a handler is named by the
    command that was called. `clock` returns seconds; without a clock all times are 0. Calls of
    `quick` handlers take about the same time each, so those that run together are timed together.
    """

    def __init__(
        self,
        names: Mapping[Any, str] | None = None,
        clock: Callable[[], float] = float,
        quick: Collection[Any] = (),
    ) -> None:
        self.clock = clock
        self.counts_durations = False
        self.slow_seconds = SLOW_NEVER  # a call that takes as long is told to `tell_slow`
        self.tell_slow: Callable[[Any, list[bytes], float, object], None] = lambda *_: None
        # Told of each call that a script makes; None: nobody listens.
        self.tell_script_call: Callable[[int, list[bytes]], None] | None = None
        self.users_changed: Callable[[], None] = lambda: None
        # Told of what a script may not do: its user, the kind of refusal, and what was refused.
        self.tell_refused: Callable[[bytes, int, bytes], None] = lambda *_: None
        self._names = {} if names is None else names
        self._quick = quick
        self._by_handler: dict[Any, Spent] = {}
        self.calls: dict[str, int] = {}
        self.rejected: dict[str, int] = {}  # calls that were refused before they ran
        self.failed: dict[str, int] = {}
        self.spent: dict[str, Spent] = {}
        self.waits = {
            "read": Spent(),
            "write": Spent(),
        }  # from arrival, for the disk or other nodes

    def call(self, name: str, calls: int = 1) -> None:
        """Count calls; a negative number takes back calls that will be made again."""
        self.calls[name] = self.calls.get(name, 0) + calls

    def reject(self, name: str) -> None:
        """Count a call that is refused before it runs."""
        self.rejected[name] = self.rejected.get(name, 0) + 1

    def fail(self, handler: Any, argv: list[bytes]) -> None:
        """Count a call that ran and returned an error."""
        name = self.name_of(handler, argv)
        self.failed[name] = self.failed.get(name, 0) + 1

    def ends_of(self, handler: Any, argvs: list[list[bytes]]) -> list[float] | None:
        """Return where to put what the clock reads after each of these calls; None: nowhere."""
        return None if len(argvs) == 1 or handler in self._quick else []

    def took(
        self,
        handler: Any,
        argvs: list[list[bytes]],
        calls: int,
        began: float,
        client: object = None,
        ends: list[float] | None = None,
    ) -> float:
        """Add some calls, and the time since the clock read `began`; return what it reads now.

        `ends` is what `ends_of` has returned, filled.
        """
        now = self.clock()
        spent = self._by_handler.get(handler)
        if spent is None:
            spent = self._find(handler, argvs[0])
        spent.calls += calls
        spent.seconds += now - began
        if ends:
            for argv, end in zip(argvs, ends, strict=False):
                self._took_each(spent, handler, [argv], 1, end - began, client)
                began = end
        else:
            self._took_each(spent, handler, argvs, calls, (now - began) / calls, client)
        return now

    def _took_each(
        self,
        spent: Spent,
        handler: Any,
        argvs: list[list[bytes]],
        calls: int,
        seconds: float,
        client: object,
    ) -> None:
        if self.counts_durations:
            step = step_of(int(seconds * 1e9) if seconds < 1.0 else SECOND)
            by_step = spent.by_step
            while len(by_step) <= step:
                by_step.append(0)
            by_step[step] += calls
        if seconds >= self.slow_seconds:
            for argv in argvs[:calls]:
                self.tell_slow(handler, argv, seconds, client)

    def waited(self, kind: str, calls: int, since: float) -> None:
        """Add calls that waited together until now; `clock` read `since` when the first one came."""
        waits = self.waits[kind]
        waits.calls += calls
        waits.seconds += calls * (self.clock() - since)

    def name_of(self, handler: Any, argv: list[bytes]) -> str:
        """Return the name of the command that a handler runs."""
        return self._names.get(handler) or argv[0].decode(errors="replace").lower()

    def reset(self) -> None:
        """Forget all counts and times."""
        for counted in (self.calls, self.rejected, self.failed, self.spent, self._by_handler):
            counted.clear()
        self.waits = {"read": Spent(), "write": Spent()}

    def _find(self, handler: Any, argv: list[bytes]) -> Spent:
        spent = self.spent.setdefault(self.name_of(handler, argv), Spent())
        if handler in self._names:
            self._by_handler[handler] = spent
        return spent
