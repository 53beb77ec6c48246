"""The scripts that are running on a node: the BUSY error, SCRIPT KILL and FUNCTION KILL."""

from collections.abc import Callable
from typing import Any, Final

from respkv.base.errors import CommandError
from respkv.data.keyspace.cluster_wide.functions import Function
from respkv.data.scripts.preemption import Task
from respkv.replication.replica.refusals import busy_error_line
from respkv.replication.replica.replica import Replica
from respkv.replication.replica.runtime import Runtime
from respkv.server.node.routing.keyless_scripts import KeylessScripts

UNKILLABLE: Final = (
    b"UNKILLABLE Sorry the script already executed write commands against the dataset. You can "
    b"either wait the script termination or kill the server in a hard way using the SHUTDOWN "
    b"NOSAVE command."
)


class ScriptControl:
    """Finds and kills long-running scripts, on any local replica or without keys."""

    def __init__(
        self, runtime: Runtime, replicas: Callable[[], list[Replica]], keyless: KeylessScripts
    ) -> None:
        self.keyless = keyless
        self._runtime = runtime
        self._replicas = replicas

    def running(self) -> list[Task[Any]]:
        """Return the long-running scripts and functions, which are preempted between slices."""
        tasks = [replica.paused_task() for replica in self._replicas()]
        return [*self.keyless.running, *[task for task in tasks if task is not None]]

    def busy_error(self) -> CommandError | None:
        """Return the BUSY error while a local replica refuses commands because of a script."""
        if self._runtime.may_be_busy:
            for replica in self._replicas():
                if replica.refusals.busy and replica.is_script_running():
                    return CommandError(replica.refusals.busy)
            self._runtime.may_be_busy = False
        return None

    def kill(self, functions: bool = False) -> None:
        """Kill this node's running scripts (SCRIPT KILL) or functions (FUNCTION KILL).

        Raises:
            CommandError: nothing is running, only the other kind is, or the script has written.
        """
        running = self.running()
        if not running:
            raise CommandError(b"NOTBUSY No scripts in execution right now.")
        if any([replica.script_has_written for replica in self._replicas()]):
            raise CommandError(UNKILLABLE)
        chosen = [task for task in running if isinstance(task.program, Function) == functions]
        if not chosen:
            raise CommandError(busy_error_line(running[0].program))
        for task in chosen:
            task.must_abort = True
