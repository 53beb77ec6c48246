"""One run of a scenario, and what it gets to see of its simulation."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

import redis.asyncio

from respkv.simulation import patches
from respkv.simulation.stage import ANY_NODE, Stage
from respkv.simulation.world import SECOND, World

OVERTIME_SECONDS: Final = 300  # after the last trouble; then a scenario is taken to hang
LOOK_SECONDS: Final = 0.02


class Simulation:
    """What `simulate` hands to a scenario: a new, empty cluster, and the troubles of one seed."""

    def __init__(self, stage: Stage, one_server: bool) -> None:
        self.seed = stage.world.seed
        self.url = f"redis://127.0.0.1:{ANY_NODE}"  # each connection gets a node that runs
        self._stage = stage
        self._kind: Any = redis.asyncio.Redis if one_server else redis.asyncio.RedisCluster
        self._clients: list[Any] = []

    def client(self, **settings: Any) -> Any:
        """Return a new `redis.asyncio.Redis`, or `RedisCluster`; `settings` are redis-py's."""
        self._clients.append(self._kind(host="127.0.0.1", port=ANY_NODE, **settings))
        return self._clients[-1]

    @property
    def troubled(self) -> bool:
        """Whether troubles may still come: `while simulation.troubled` is a worker's loop."""
        return self._stage.world.now < self._stage.troubles_end

    async def calm(self) -> None:
        """Wait until the troubles are over, and the cluster is whole again."""
        while self.troubled or not self._stage.is_whole():
            await asyncio.sleep(LOOK_SECONDS)

    def note(self, event: str) -> None:
        """Add a line of your own to the troubles that a failure lists."""
        self._stage.note(event)


@dataclass(frozen=True)
class Setting:
    """All that the runs of one `simulate` have in common."""

    scenario: Callable[[Simulation], Awaitable[object]]
    seconds: float
    nodes: int
    troubles: Sequence[str]
    options: dict[str, str]

    def run(self, seed: int) -> tuple[BaseException | None, list[str]]:
        """Run one seed; return what it has raised, if anything, and the events until then."""
        world = World(seed)
        with patches.following(world), _nodes_silenced():
            stage = Stage(world, self.nodes, self.options)
            simulation = Simulation(stage, self.options["cluster-enabled"] == "no")
            with contextlib.closing(stage.loop) as loop:
                stage.begin(self.troubles, round(self.seconds * SECOND))
                main = asyncio.ensure_future(self.scenario(simulation), loop=loop)
                error = _failure_of(main, stage, self.seconds + OVERTIME_SECONDS)
                error, events = loop.failed_assertion or error, list(stage.events)
                _failure_of(loop.create_task(_tidy(stage, simulation)), stage, OVERTIME_SECONDS)
        return error, events


def _failure_of(work: "asyncio.Future[Any]", stage: Stage, seconds: float) -> BaseException | None:
    """Run the loop until the work is done, or for so long."""
    loop = stage.loop

    def stop(_: object) -> None:
        loop.stop()

    timer = loop.call_later(seconds, loop.stop)
    work.add_done_callback(stop)
    try:
        loop.run_forever()
    except Exception as error:  # of a node
        return error
    finally:
        timer.cancel()
        work.remove_done_callback(stop)
    if work.done():
        return asyncio.CancelledError() if work.cancelled() else work.exception()
    places = [
        f"\n  {frame.f_code.co_name}() waits in {frame.f_code.co_filename}:{frame.f_lineno}"
        for task in loop.tasks
        for frame in task.get_stack(limit=1)
    ]
    return TimeoutError(f"it has not ended after {seconds:g} virtual seconds:{''.join(places)}")


async def _tidy(stage: Stage, simulation: Simulation) -> None:
    """End what the scenario has left running, so that nothing of it reaches into the next seed."""
    while left := [task for task in stage.loop.tasks if task is not asyncio.current_task()]:
        for task in left:
            task.cancel()
        await asyncio.wait(left, timeout=1)
    for client in simulation._clients:
        with contextlib.suppress(redis.RedisError):
            await client.aclose()
    stage.hang_up()
    await stage.loop.shutdown_asyncgens()


@contextlib.contextmanager
def _nodes_silenced() -> Iterator[None]:
    logger = logging.getLogger("respkv")
    before, logger.disabled = logger.disabled, True
    try:
        yield
    finally:
        logger.disabled = before
