"""Raises the alarms about applying the log: stuck and skipped entries, bugs, outvoted states."""

from typing import Final

from respkv.base.config.tokenizer import to_bytes
from respkv.base.groups import group_name
from respkv.data.log.apply_marks import CRASHES, POISON_INDEX
from respkv.replication.replica.execution import call
from respkv.replication.replica.replica import Replica
from respkv.server.node.node import Node

STUCK: Final = "entry_stuck"
SKIPPED: Final = "entry_skipped"
INTERNAL_ERROR: Final = "internal_error"
OUTVOTED: Final = "state_outvoted"

_STUCK_ERROR: Final = b"LOADING The process has crashed "


class ApplyWatch:
    """Takes a node that is stuck on a poison entry out of service, and says what to do."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._skips: set[tuple[int, int]] = set()  # the partitions and entries that are reported
        self._listed: list[str] = []  # those that the alarm names
        self._internal_errors = call.internal_errors

    def tick(self) -> None:
        """Update the alarms. Called once per heartbeat interval."""
        alarms, managers = self._node.alarms, self._node.snapshot_managers()
        replicas = [manager.replica for manager in managers]
        self._watch_stuck(replicas)
        for replica in replicas:
            for index, commands in replica.poison.skipped.items():
                if (replica.partition, index) not in self._skips:
                    self._skips.add((replica.partition, index))
                    self._report_skip(
                        f"entry {index} of {group_name(replica.partition)}: {commands}"
                    )
        if self._internal_errors != call.internal_errors:
            self._internal_errors = call.internal_errors
            alarms.report(
                INTERNAL_ERROR,
                f"a bug made the command {call.last_failed_command!r} fail, perhaps half "
                "way. Please report it, with the traceback from this node's log",
            )
        paths = [path for manager in managers if (path := manager.outvoted.path())]
        if paths:
            alarms.set(
                OUTVOTED,
                "this node's data differed from that of most voters, which replaces it. Its own is "
                f"kept in {', '.join(paths)}; see docs/troubleshooting.md#replicas-differ",
            )
        else:
            alarms.clear(OUTVOTED)

    def _report_skip(self, skip: str) -> None:
        alarms = self._node.alarms
        self._listed = [*self._listed, skip] if SKIPPED in alarms.active else [skip]
        alarms.report(
            SKIPPED,
            "these commands crashed every node that ran them, and were skipped, so they have no "
            f"effect: {'; '.join(self._listed)}",
        )

    def _watch_stuck(self, replicas: list[Replica]) -> None:
        node, message = self._node, ""
        for replica in replicas:
            refusals = replica.refusals
            if replica.poison.is_stuck and replica.poison.commands:
                message = _describe(replica, node.config["port"])
                refusals.refuse_all(to_bytes(f"LOADING {message}"))
            elif refusals.busy.startswith(_STUCK_ERROR):
                refusals.refuse_all(b"")
        if message:
            node.alarms.set(STUCK, message, blocks_serving=True)
            node.readiness.wait(STUCK, message)
        elif STUCK in node.alarms.active and not any(map(_tries_again, replicas)):
            node.alarms.clear(STUCK)
            node.readiness.end_wait()


def _tries_again(replica: Replica) -> bool:
    index: int = replica.poison.marks[POISON_INDEX]
    return index == replica.applied_index + 1 <= replica.raft.commit_index


def _describe(replica: Replica, port: int) -> str:
    poison, partition = replica.poison, replica.partition
    option = f" --partition {partition}" if partition else ""
    option += f" --port {port}" if port not in (0, 6379) else ""
    return (
        f"The process has crashed {poison.marks[CRASHES]} times in entry {poison.halted_before} of "
        f"{group_name(partition)}: {poison.commands}. A client may have received a success "
        "reply, so the node keeps trying. Give it more memory, or more time to start. To "
        "discard these commands instead, run on its host: "
        f"respkv skip-entry {poison.halted_before}{option}"
    )
