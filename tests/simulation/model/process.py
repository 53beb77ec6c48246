"""Swaps the product's module-level state, so that one process can simulate many."""

from collections.abc import Callable
from typing import Final

from respkv.data.scripts import engine
from respkv.replication.replica import recovery
from tests.simulation.model.watched_replica import WatchedReplica

ENGINE_GLOBALS: Final = vars(engine)
RECOVERY_GLOBALS: Final = vars(recovery)


class Process:
    """A simulated process: it has its own script engine, and builds `WatchedReplica`s."""

    def __init__(self) -> None:
        self._engine: engine.Engine | None = None

    def run(self, call: Callable[[], object]) -> None:
        """Run a call with this process's module-level state."""
        outer, ENGINE_GLOBALS["_engine"] = ENGINE_GLOBALS["_engine"], self._engine
        outer_class, RECOVERY_GLOBALS["Replica"] = RECOVERY_GLOBALS["Replica"], WatchedReplica
        try:
            call()
        finally:
            RECOVERY_GLOBALS["Replica"] = outer_class
            self._engine, ENGINE_GLOBALS["_engine"] = ENGINE_GLOBALS["_engine"], outer
