"""Pauses a long script so that the node can serve other clients, and ends it on request.

A script cannot be cut into steps like our own long work. So it runs on a stack of its own (a
greenlet), which can be left at any point and entered again later.
"""

from collections.abc import Callable
from typing import Any, Final, Generic, TypeVar

from greenlet import GreenletExit, getcurrent, greenlet

from respkv.scripts.shebang import Program

Result = TypeVar("Result")
IDLE_MAX: Final = 8  # stacks kept for the next run; making one takes longer than a short script


class Run(Generic[Result]):
    """Work that may call `look` while it runs; `result` is there once `go_on` has returned True."""

    def __init__(self, work: Callable[[], Result], is_time_up: Callable[[], bool]) -> None:
        """`is_time_up` tells whether the work has to pause now."""
        self.work: Callable[[], Result] | None = work
        self.is_time_up = is_time_up
        self.must_end = False  # the script in it is to end at the next `look`
        self.result: Result
        self.error: BaseException | None = None
        self.is_done = False
        self.is_dropped = False
        self.program: Program | None = None  # the script or function that began last,
        self.argv: list[bytes] = []  # the command that called it,
        self.since = 0.0  # and when that was, by the clock of `Usage`
        self.caller: Any = None  # the stack that waits for it
        self._stack: Any = None

    def go_on(self) -> bool:
        """Run until the work is done (True), or has to pause (False).

        Raises:
            BaseException: what the work raised.
        """
        global _current
        if self._stack is None:
            self._stack = _idle.pop() if _idle else greenlet(_serve)
        self.caller = getcurrent()
        outer, _current = _current, self
        try:
            self._stack.switch(self)
        finally:
            _current = outer
        if not self.is_done:
            return False
        if len(_idle) < IDLE_MAX:
            _idle.append(self._stack)
        # The work usually refers to this object: the two would keep each other in memory.
        self._stack = self.caller = self.work = None
        if self.error is not None:
            raise self.error
        return True


def look() -> bool:
    """Pause if the time is up; return whether the script has to end here."""
    run = _current
    if run is None:
        return False
    if not run.must_end and run.is_time_up():
        try:
            run.caller.switch()
        except GreenletExit:  # the run has been dropped, and is not resumed
            run.must_end = run.is_dropped = True
    return run.must_end


def begin(program: Program | None, argv: list[bytes], since: float) -> None:
    """Another script begins in this run: an order to end the one before does not apply to it."""
    run = _current
    if run is not None:
        run.must_end = run.is_dropped
        run.program, run.argv, run.since = program, argv, since


def is_running() -> bool:
    """Return whether this is called from within a `Run`, so that `look` may pause."""
    return _current is not None


def _serve(first: Run[Any]) -> None:
    """Do the work of one run after the other on this stack, without keeping a run in memory."""
    runs = [first]
    del first
    while True:
        caller = _do(runs.pop())
        if caller is None:
            return
        runs.append(caller.switch())


def _do(run: Run[Any]) -> Any:
    """Do a run's work and return the stack that waits for it, None if none does."""
    try:
        if run.work is not None:
            run.result = run.work()
    except BaseException as error:
        run.error = error
    run.is_done = True
    return None if run.is_dropped else run.caller


_idle: Final[list[Any]] = []
_current: Run[Any] | None = None  # the run whose stack is active
