"""The process of an embedded node: `respkv server` plus a thread for control requests.

Requests and replies are JSON lines on standard input and output. They therefore need no password
or certificate, and only the parent can send them. The first line holds the options, which keeps
them out of the process list. End of input means that the parent is gone: the process then exits
immediately, as if it were killed.
"""

import gc

if __name__ == "__main__":
    gc.disable()  # speeds up the imports

import asyncio
import contextlib
import json
import logging
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import CancelledError
from functools import partial
from typing import IO, Any, Final

from respkv.base.compiled import BUILD_VARIABLES
from respkv.base.config.options import OPTIONS
from respkv.cli.server import server
from respkv.data.commands.table import resolve_logged
from respkv.data.keyspace.positions.forgotten import TIMESTAMP_MIN
from respkv.data.keyspace.slots import slot_of
from respkv.data.log.filesystem import RealFileSystem
from respkv.data.wire.reply import OK
from respkv.data.wire.run import encode_command
from respkv.embedded.faults import Faults
from respkv.embedded.full_disk import FullDisk
from respkv.embedded.node_time import NodeTime, WallClock
from respkv.embedded.time_shift import TimeShift
from respkv.replication.cluster.health import INDEXING, SERVE, VOTE, condition_of
from respkv.replication.cluster.meeting import ALL_SLOTS
from respkv.replication.replica.replica import Replica
from respkv.server.daemon.serve import serve
from respkv.server.member.membership.discovery import Discovery
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.node import Node

logger = logging.getLogger("respkv")

REQUEST_TIMEOUT_SECONDS: Final = 5.0  # after this the reply is null, and the parent may retry
FLUSH: Final = [b"FLUSHALL"]


class ControlHandler:
    """Each public coroutine handles the control request of its name, on the node's event loop."""

    def __init__(self, node: Node, faults: Faults, time: NodeTime) -> None:
        self._time = time
        self._node = node
        self._faults = faults
        self._loop = asyncio.get_running_loop()
        self._resumed = threading.Event()
        self._resumed.set()
        self._settings_at_start: object = None
        self._has_counted_tickets = False

    def run(self, requests: IO[bytes], replies: IO[bytes]) -> None:
        """Handle requests until the parent is gone, then exit."""
        try:
            for line in requests:
                number, name, *arguments = json.loads(line)
                answer = self._handle(name, arguments)
                replies.write(json.dumps([number, answer]).encode() + b"\n")
        except Exception:
            logger.exception("a control request from the parent process failed")
        finally:
            os._exit(1)

    def _handle(self, name: str, arguments: list[Any]) -> object:
        """Run a request. "shift_time" holds the event loop, and any other request resumes it."""
        answer = None
        # Or the node is stopping
        with contextlib.suppress(TimeoutError, RuntimeError, CancelledError):
            if name == "shift_time":
                if self._resumed.is_set():
                    self._hold_loop()
                self._time.wanted = TimeShift(*arguments)
                return None
            self._resumed.set()
            work = asyncio.run_coroutine_threadsafe(getattr(self, name)(*arguments), self._loop)
            answer = work.result(REQUEST_TIMEOUT_SECONDS)
        if name == "pause":
            self._hold_loop()
        return answer

    def _hold_loop(self) -> None:
        """Block the event loop; unlike SIGSTOP, this is portable and notices the parent's exit."""
        is_held = threading.Event()
        resumed = self._resumed = threading.Event()

        def hold() -> None:
            is_held.set()
            resumed.wait()
            self._time.apply()  # before any message of a peer that has the new time

        self._loop.call_soon_threadsafe(hold)
        is_held.wait(REQUEST_TIMEOUT_SECONDS)

    async def pause(self) -> None:
        """Log the pause; `_handle` then blocks the event loop until the next request."""
        logger.warning("paused by the parent process")

    async def set_faults(self, faults: dict[str, Any]) -> None:
        """Replace the active faults."""
        self._faults.apply(self._node, faults)

    async def finish_in_flight(self) -> None:
        """Prepare for "shift_time"."""
        await self._time.finish_in_flight()
        self._note_tickets()  # their records may expire, which leaves tombstones

    async def settle(self) -> dict[str, Any] | None:
        """Return the `view`, with the progress of what "shift_time" has made due."""
        view = await self.view()
        return view and view | self._time.settle()

    async def stop(self) -> None:
        """Shut down gracefully: finish pending work, sync, and exit with status 0."""
        self._node.process.stop()

    async def partition_of(self, key_hex: str) -> int:
        """Return a key's partition."""
        cluster = self._node.cluster
        return cluster.view.partition_of_slot[slot_of(bytes.fromhex(key_hex))] if cluster else 0

    async def view(self) -> dict[str, Any] | None:
        """Return this node's view of the cluster, naming nodes by port; None while loading.

        A `Server` in cluster mode gets all slots here, because `start` waits until it serves.
        """
        node = self._node
        if node.readiness.is_new and isinstance(node.cluster, Discovery):
            node.cluster.formation.add_slots(ALL_SLOTS)
        if node.loading:
            return None
        self._settings_at_start = self._settings_at_start or self._settings()
        own = node.config["port"]
        partitions = [{"leader": own, "preferred": own, "voters": [own]}]
        reached, needed = [], VOTE | SERVE
        working = int(condition_of(*node.readiness.conditions(False)).abilities & needed == needed)
        if node.cluster is not None:
            view = node.cluster.view
            ports = {number: each.port for number, each in view.nodes.items()}
            reached = [ports[number] for number in view.reachable_peers()]
            working = working and len(view.health().can(needed))
            partitions = [
                {
                    "leader": ports.get(view.live_leader(partition)),
                    "preferred": ports.get(view.preferred[partition]),
                    "voters": [ports.get(number) for number in voters],
                }
                for partition, voters in enumerate(view.voters)
            ]
        return {
            "partitions": partitions,
            "serving": [replica.partition for replica in node.replicas() if replica.serving],
            "reached": reached,
            "reclaims": node.cluster is None or node.cluster.view.reclaims_leadership,
            "is_ready": not (node.readiness.reason(False) or node.readiness.is_http_starting()),
            "is_indexing": INDEXING in node.readiness.conditions(False),
            "working_nodes": working,
            "password": node.users.credentials(follows_acl=False).login,
        }

    async def empty(self) -> list[int] | None:
        """Flush scripts and the partitions led here; return the partitions that were flushed.

        Return None if a flush is not enough, because settings have changed or a script is running.
        """
        node = self._node
        if self._settings() != self._settings_at_start or node.script_control.running():
            return None
        self._note_tickets()
        if self._has_counted_tickets:
            return None  # the next test may use the same RESPKV.ONCE ids and sequences
        node.pause.end()
        node.scripts.flush()
        node.reset_statistics()
        flushes = {each.partition: self._flush(each) for each in node.replicas() if each.serving}
        return [partition for partition, is_done in flushes.items() if await is_done]

    def _note_tickets(self) -> None:
        """Note whether RESPKV.ONCE has been used with a sequence that is not a timestamp."""
        for replica in self._node.replicas():
            records = replica.keyspace.requests.records.values()
            self._has_counted_tickets |= any(each.first < TIMESTAMP_MIN for each in records)

    def _flush(self, replica: Replica) -> Awaitable[bool]:
        outcome: asyncio.Queue[bool] = asyncio.Queue()
        report: Callable[[bool], None] = outcome.put_nowait
        client = InternalClient(0, lambda reply: report(reply is OK), lambda: report(False))
        replica.submit_write(client, resolve_logged(FLUSH), [FLUSH], encode_command(FLUSH))
        return outcome.get()

    def _settings(self) -> object:
        node = self._node
        options = [*[node.config[name] for name in OPTIONS], node.config.password_hash]
        return options, dict(node.users.rules), node.libraries().pack(), node.sweeps


def main() -> int:
    """Run the server with the options, faults and time shift from the first line of input."""
    # Not sys.stdin: a thread blocked on it would keep the interpreter from exiting.
    requests, replies = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb", buffering=0)
    os.dup2(2, 1)  # output of the HTTP process goes to the log
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    arguments, wanted, totals = json.loads(requests.readline())
    for name in list(os.environ):  # these variables are meant for other servers, such as production
        if name.startswith("RESPKV_") and name not in BUILD_VARIABLES:
            del os.environ[name]
    wall, shift = WallClock(), TimeShift(*totals)
    wall.move(1_000_000 * shift.wall_ms)
    faults = Faults(wall)

    def begun(node: Node) -> None:
        faults.apply(node, wanted)
        run = ControlHandler(node, faults, NodeTime(node, wall, shift)).run
        threading.Thread(target=run, args=(requests, replies), daemon=True).start()

    disk = FullDisk(RealFileSystem(), lambda: faults.disk_is_full)
    return server(arguments, partial(serve, fs=disk, begun=begun))


if __name__ == "__main__":
    sys.exit(main())
