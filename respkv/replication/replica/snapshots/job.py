"""Runs background work between the turns of a node."""

from collections.abc import Callable
from functools import partial

from respkv.base.steps import PAUSED, Steps, Work
from respkv.data.storage.damage import RecordDamaged
from respkv.replication.replica.runtime import Runtime


class Job:
    """Runs one piece of work at a time. An error that the work does not handle stops the node."""

    def __init__(self, runtime: Runtime) -> None:
        self.is_running = False
        self.when_ended: list[Callable[[], None]] = []  # called once, after `then`
        self._runtime = runtime
        self._paused: Callable[[], None] | None = None

    def start(
        self, work: Work[None], is_wanted: Callable[[], bool], then: Callable[[], None]
    ) -> None:
        """Run steps while `is_wanted`. Call `then` afterwards, once no thread works for it."""
        assert not self.is_running
        self.is_running = True
        self._resume(work, is_wanted, then, None)

    def wake(self) -> None:
        """Continue work that has yielded PAUSED."""
        paused, self._paused = self._paused, None
        if paused is not None:
            paused()

    def _resume(
        self,
        work: Work[None],
        is_wanted: Callable[[], bool],
        then: Callable[[], None],
        failure: OSError | None,
    ) -> None:
        self._runtime.run_steps(self._steps(work, is_wanted, then, failure))

    def _steps(
        self,
        work: Work[None],
        is_wanted: Callable[[], bool],
        then: Callable[[], None],
        failure: OSError | None,
    ) -> Steps[None]:
        yield 0  # never within the caller
        while is_wanted():
            try:
                step = next(work) if failure is None else work.throw(failure)
            except StopIteration, RecordDamaged:  # the read has begun the recovery
                break
            failure = None
            if not isinstance(step, int):
                self._runtime.run_blocking(step, partial(self._resume, work, is_wanted, then))
                return
            if step == PAUSED:
                self._paused = partial(self._resume, work, is_wanted, then, None)
                return
            yield step
        work.close()
        self.is_running = False
        then()
        calls, self.when_ended = self.when_ended, []
        for call in calls:
            call()
