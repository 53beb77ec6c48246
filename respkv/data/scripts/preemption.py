"""Cooperative preemption: suspends a long script so that other clients are served, or aborts it.

A script cannot be written as a generator like respkv's own incremental work. It runs in a greenlet
instead, which can be suspended at any checkpoint and resumed later. Long JSON paths and the
indexing of a large document use the same mechanism.
"""

import contextlib
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from greenlet import GreenletExit, getcurrent, greenlet

from respkv.base.steps import Finalizer, Steps
from respkv.data.scripts.shebang import Program

IDLE_MAX: Final = 8  # pooled greenlets; creating one takes longer than a short script
# numpy reads ten frames of the C stack before it reuses a large array. Those beyond the start of a
# greenlet are garbage, and crash the process. Each level of padding adds at least three frames.
PADDING_LEVELS: Final = 4


class Task[Result]:
    """Work that yields at `checkpoint`; `result` is set once `resume` has returned True."""

    def __init__(self, work: Callable[[], Result], is_time_up: Callable[[], bool]) -> None:
        """`is_time_up` returns whether the time slice is used up."""
        self.work: Callable[[], Result] | None = work
        self.is_time_up = is_time_up
        self.must_abort = False  # abort the current script at the next `checkpoint`
        self.result: Result
        self.error: BaseException | None = None
        self.is_done = False
        self.is_dropped = False
        self.is_abandoned = False  # raise GeneratorExit at its `checkpoint`
        self.program: Program | None = None  # the script or function that started last,
        self.argv: list[bytes] = []  # the command that called it,
        self.since = 0.0  # and when, by the clock of `CommandStats`
        self.scripts_begun = 0
        self.caller: Any = None  # the greenlet that resumed this task
        self._stack: Any = None

    def resume(self) -> bool:
        """Run until the work is done (True) or its time slice is used up (False).

        Raises:
            BaseException: any exception that the work raised.
        """
        global _current
        if self._stack is None:
            self._stack = _idle.pop() if _idle else _new_stack()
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
        # Break the reference cycle: the work usually refers to this object.
        self._stack = self.caller = self.work = None
        if self.error is not None:
            try:
                raise self.error
            finally:
                self.error = None  # its traceback refers to this object
        return True


def checkpoint() -> bool:
    """Yield if the time slice is used up; return whether the script must abort."""
    task = _current
    if task is None:
        return False
    if not task.must_abort and task.is_time_up():
        try:
            task.caller.switch()
        except GreenletExit:  # the task has been dropped, and is not resumed
            task.must_abort = task.is_dropped = True
        if task.is_abandoned:
            raise GeneratorExit
    return task.must_abort


def begin(program: Program | None, argv: list[bytes], since: float) -> None:
    """Start another script in this task; a kill request for the previous one does not apply."""
    task = _current
    if task is not None:
        task.must_abort = task.is_dropped
        task.scripts_begun += 1
        task.program, task.argv, task.since = program, argv, since


def is_running() -> bool:
    """Return whether the caller is inside a `Task`, where `checkpoint` may yield."""
    return _current is not None


def _new_stack() -> Any:
    stack = greenlet(_serve)
    stack.switch(PADDING_LEVELS)
    return stack


def _serve(padding: int) -> None:
    """Execute successive tasks in this greenlet, without retaining a finished one."""
    if padding:
        next(map(_serve, [padding - 1]))  # a direct call would add no C frame
        return
    caller: Any = getcurrent().parent
    while caller is not None:
        caller = _do(caller.switch())


def _do(task: Task[Any]) -> Any:
    """Do a task's work; return the greenlet to switch back to, or None if the task was dropped."""
    try:
        if task.work is not None:
            task.result = task.work()
    except BaseException as error:
        task.error = error
    task.is_done = True
    return None if task.is_dropped else task.caller


_idle: Final[list[Any]] = []
_abandoned: Final[list[Task[Any]]] = []
_current: Task[Any] | None = None  # the task whose stack is active


def unwind_abandoned() -> None:
    """Free the work of `in_steps` that was dropped halfway, as when its client has left."""
    while _abandoned:
        task = _abandoned.pop()
        task.is_abandoned = True
        if not task.is_done:
            with contextlib.suppress(GeneratorExit):
                task.resume()


def in_steps[Result](work: Callable[[], Result]) -> Steps[Result]:
    """Run any function as incremental work: each `checkpoint` in it ends a step."""
    task = Task(work, _always)
    # Not even the collector frees a suspended stack, and switching to it during a collection is unsafe.
    finalizer = Finalizer(partial(_abandoned.append, task))
    while not task.resume():
        yield 0
    finalizer.cancel()
    return task.result


def _always() -> bool:
    return True
