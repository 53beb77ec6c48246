"""An asyncio event loop on virtual time: instead of blocking, it advances the simulation."""

import asyncio
import math
import selectors
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any, Final

from respkv.testing.simulation.world import MILLISECOND, SECOND, World

TURN: Final = 10  # microseconds per iteration, so that time passes even in a busy loop

Connect = Callable[[str, int, Any], asyncio.Transport]


class NumberedTask(asyncio.Task[Any]):
    """A task with a deterministic hash, since asyncio keeps tasks in sets."""

    def __init__(self, number: int, work: Coroutine[Any, Any, Any], **settings: Any) -> None:
        self.number = number
        super().__init__(work, **settings)

    def __hash__(self) -> int:
        return self.number


class WorldSelector(selectors.SelectSelector):
    """A selector that runs simulated events and never reports a real socket."""

    def __init__(self, world: World) -> None:
        super().__init__()
        self.is_woken = False
        self._world = world

    def select(self, timeout: float | None = None) -> list[Any]:
        """Advance virtual time until the timeout, or until a callback is scheduled."""
        world = self._world
        until = world.now + (SECOND if timeout is None else max(TURN, math.ceil(timeout * SECOND)))
        self.is_woken = False
        while world.now < until and not self.is_woken:
            world.run_until(min(until, world.next_time()))
        return []


class VirtualLoop(asyncio.SelectorEventLoop):
    """The virtual-time loop. All connections go through `connect`, never to a real server."""

    def __init__(self, world: World, connect: Connect) -> None:
        self.tasks: dict[NumberedTask, None] = {}  # unfinished, oldest first
        self.failed_assertion: AssertionError | None = None  # the first one raised by any task
        self._world = world
        self._connect = connect
        self._waiting = WorldSelector(world)
        self._tasks_made = 0
        self._paused_until: dict[object, float] = {}
        super().__init__(self._waiting)
        self.set_debug(False)
        self.set_task_factory(self._new_task)

    def _new_task(self, loop: Any, work: Any, **settings: Any) -> NumberedTask:
        self._tasks_made += 1
        task = NumberedTask(self._tasks_made, work, loop=loop, **settings)
        self.tasks[task] = None
        task.add_done_callback(self._task_done)
        return task

    def _task_done(self, task: NumberedTask) -> None:
        del self.tasks[task]
        error = None if task.cancelled() else task.exception()
        if isinstance(error, AssertionError):
            self.failed_assertion = self.failed_assertion or error

    def time(self) -> float:
        """Return virtual seconds."""
        return self._world.now / SECOND

    def pause(self, task: NumberedTask, microseconds: int) -> None:
        """Delay a task's next step by `microseconds`, wherever it is waiting."""
        self._paused_until[task] = self.time() + microseconds / SECOND

    def call_soon(  # type: ignore[override]
        self, callback: Callable[..., object], *args: Any, context: Context | None = None
    ) -> asyncio.Handle:
        """Schedule a callback; the next step of a paused task is deferred."""
        self._waiting.is_woken = True
        owner = getattr(callback, "__self__", None)
        if isinstance(owner, NumberedTask) and owner in self._paused_until:
            return self.call_at(self._paused_until.pop(owner), callback, *args, context=context)
        return super().call_soon(callback, *args, context=context)

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:  # type: ignore[override]
        """Run the function on the loop, since a thread would be nondeterministic."""

        async def call() -> Any:
            return func(*args)

        return self.create_task(call())

    async def create_connection(  # type: ignore[override]
        self, protocol_factory: Callable[[], Any], host: str = "", port: int = 0, **_: Any
    ) -> tuple[asyncio.Transport, Any]:
        """Connect to a simulated node."""
        await asyncio.sleep(MILLISECOND / SECOND)
        protocol = protocol_factory()
        return self._connect(host, int(port), protocol), protocol
