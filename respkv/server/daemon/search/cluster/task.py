"""Runs a generator that both computes in steps and waits for callbacks."""

from collections.abc import Callable, Generator
from functools import partial
from typing import Any, Final

from respkv.base.errors import DataDamaged
from respkv.base.steps import Prefetch, Steps
from respkv.data.commands.table import Argv
from respkv.data.storage.damage import RecordDamaged
from respkv.replication.replica.execution.call import error_reply
from respkv.replication.replica.runtime import Runtime

INLINE_STEPS: Final = 4  # after each wait; further ones let other clients run

Resume = Callable[..., None]
# It yields steps, as `Steps` does, or a function that begins a wait. That function gets a callback,
# whose argument, if any, becomes the value of the yield.
type Task[Result] = Generator[int | Callable[[Resume], object], Any, Result]


class TaskRunner:
    """`done` gets the task's result, or the error reply for its exception."""

    def __init__(
        self, runtime: Runtime, task: Task[Any], argv: Argv, done: Callable[[Any], None]
    ) -> None:
        self._runtime, self._task, self._argv, self._done = runtime, task, argv, done
        self._value: Any = None
        self._is_waiting = self._is_running = False

    def resume(self, value: Any = None) -> None:
        """Start the task, or end its wait."""
        self._value, self._is_waiting = value, False
        if self._is_running:  # the wait has ended at once
            return
        for _ in range(INLINE_STEPS):
            if not self._advance():
                return
        self._runtime.run_steps(self._steps())

    def _steps(self) -> Steps[None]:
        while self._advance():
            yield 0

    def _advance(self) -> bool:
        """Take a step; return whether another can follow."""
        value, self._value = self._value, None
        try:
            step = self._task.send(value)
        except StopIteration as end:
            result = end.value
        except Exception as error:
            is_damage = type(error) is RecordDamaged
            result = DataDamaged() if is_damage else error_reply(error, self._argv)
        else:
            if isinstance(step, Prefetch):
                step = partial(self._runtime.prefetch, step.probe)
            if not isinstance(step, int):
                self._is_waiting = self._is_running = True
                step(self.resume)
                self._is_running = False
            return not self._is_waiting
        self._done(result)
        return False
