"""What a process keeps in modules of the product; here one process plays many."""

from collections.abc import Callable
from typing import Final

from respkv.replica import recovery
from respkv.scripts import engine
from tests.simulation.model.watched_replica import WatchedReplica

OF_ENGINE: Final = vars(engine)
OF_RECOVER: Final = vars(recovery)


class Process:
    """It has an engine for scripts of its own, once one is run, and replicas that are watched."""

    def __init__(self) -> None:
        self._engine: engine.Engine | None = None

    def run(self, call: Callable[[], object]) -> None:
        """Call something in this process."""
        outer, OF_ENGINE["_engine"] = OF_ENGINE["_engine"], self._engine
        outer_class, OF_RECOVER["Replica"] = OF_RECOVER["Replica"], WatchedReplica
        try:
            call()
        finally:
            OF_RECOVER["Replica"] = outer_class
            self._engine, OF_ENGINE["_engine"] = OF_ENGINE["_engine"], outer
