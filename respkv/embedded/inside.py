"""The process of an embedded node: `respkv server`, and a thread that takes its parent's orders.

Orders and answers are lines of JSON on standard input and output. So they need no password and no
certificate, nobody else can give them, and no process list shows the options, which come first.
When the input ends the parent is gone, and this process ends as if it were killed.
"""

import gc

if __name__ == "__main__":
    gc.disable()  # the imports take less time

import asyncio
import contextlib
import json
import logging
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import CancelledError
from typing import IO, Any, Final

from respkv.cli.server import server
from respkv.commands.table import resolve_logged
from respkv.config import Config
from respkv.config.options import OPTIONS
from respkv.embedded.faults import Faults
from respkv.embedded.full_disk import FullDisk
from respkv.keyspace.slots import slot_of
from respkv.log.filesystem import RealFileSystem
from respkv.node.clients.internal_client import Asker
from respkv.node.node import Node
from respkv.node.serve import serve
from respkv.replica.replica import Replica
from respkv.wire.reply import OK
from respkv.wire.run import encode_command

logger = logging.getLogger("respkv")

ORDER_SECONDS: Final = 5.0  # then the answer is null, and the parent may ask again
FLUSH: Final = [b"FLUSHALL"]


class Orders:
    """Each public coroutine is an order; it runs in the node's loop."""

    def __init__(self, node: Node, faults: Faults) -> None:
        self._node = node
        self._faults = faults
        self._loop = asyncio.get_running_loop()
        self._goes_on = threading.Event()
        self._settings_at_start: object = None

    def obey(self, orders: IO[bytes], answers: IO[bytes]) -> None:
        """Answer until the parent is gone, then end the process. Any order ends a pause."""
        try:
            for line in orders:
                number, verb, *arguments = json.loads(line)
                self._goes_on.set()
                answer = None
                with contextlib.suppress(TimeoutError, RuntimeError, CancelledError):  # or it stops
                    work = getattr(self, verb)(*arguments)
                    answer = asyncio.run_coroutine_threadsafe(work, self._loop).result(
                        ORDER_SECONDS
                    )
                if verb == "pause":
                    self._hold_loop()
                answers.write(json.dumps([number, answer]).encode() + b"\n")
        except Exception:
            logger.exception("an order of the parent has failed")
        finally:
            os._exit(1)

    def _hold_loop(self) -> None:
        """Unlike SIGSTOP this works on every system, and the parent's end is still noticed."""
        is_held = threading.Event()
        goes_on = self._goes_on = threading.Event()

        def hold() -> None:
            is_held.set()
            goes_on.wait()

        self._loop.call_soon_threadsafe(hold)
        is_held.wait(ORDER_SECONDS)

    async def pause(self) -> None:
        """Stand still until the next order."""
        logger.warning("paused on purpose")

    async def suffer(self, faults: dict[str, Any]) -> None:
        """Have these faults, and no others."""
        self._faults.take(self._node, faults)

    async def stop(self) -> None:
        """Finish, sync, exit 0."""
        self._node.stop()

    async def partition_of(self, key_hex: str) -> int:
        """Return a key's partition."""
        cluster = self._node.cluster
        return cluster.view.partition_of_slot[slot_of(bytes.fromhex(key_hex))] if cluster else 0

    async def view(self) -> dict[str, Any] | None:
        """Return what this node knows, with ports for nodes; None while it loads."""
        node = self._node
        if node.loading:
            return None
        self._settings_at_start = self._settings_at_start or self._settings()
        own = node.config["port"]
        partitions = [{"leader": own, "preferred": own, "voters": [own]}]
        reached = []
        if node.cluster is not None:
            view = node.cluster.view
            ports = {number: each.port for number, each in view.nodes.items()}
            reached = [ports[number] for number in view.others_reached()]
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
            "refuses_writes": bool(node.write_refusal),
            "password": node.config["requirepass"],
        }

    async def empty(self) -> list[int] | None:
        """Remove scripts, and the keys of the partitions led here; return those that are empty.

        Return None if more than that has changed since the start.
        """
        node = self._node
        if self._settings() != self._settings_at_start or node.running_scripts():
            return None
        node.pause.end()
        node.scripts.flush()
        node.reset_statistics()
        flushes = {each.partition: self._flush(each) for each in node.replicas() if each.serving}
        return [partition for partition, is_done in flushes.items() if await is_done]

    def _flush(self, replica: Replica) -> Awaitable[bool]:
        outcome: asyncio.Queue[bool] = asyncio.Queue()
        tell: Callable[[bool], None] = outcome.put_nowait
        asker = Asker(0, lambda reply: tell(reply is OK), lambda: tell(False))
        replica.submit_write(asker, resolve_logged(FLUSH), [FLUSH], encode_command(FLUSH))
        return outcome.get()

    def _settings(self) -> object:
        node = self._node
        options = [node.config[name] for name in OPTIONS]
        return options, dict(node.users.rules), node.libraries().pack(), node.sweeps


def main() -> int:
    """Serve with the options and faults of the first line."""
    # Not sys.stdin: the interpreter could not end while the thread waits in it.
    orders, answers = os.fdopen(os.dup(0), "rb"), os.fdopen(os.dup(1), "wb", buffering=0)
    os.dup2(2, 1)  # what the HTTP process prints is for the log
    with open(os.devnull, "rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    arguments, wanted = json.loads(orders.readline())
    for name in list(os.environ):  # meant for other servers, such as those of production
        if name.startswith("RESPKV_") and name != "RESPKV_COMPILED":
            del os.environ[name]
    faults = Faults()

    def begun(node: Node) -> None:
        faults.take(node, wanted)
        obey = Orders(node, faults).obey
        threading.Thread(target=obey, args=(orders, answers), daemon=True).start()

    def serve_with_faults(config: Config) -> None:
        serve(config, FullDisk(RealFileSystem(), lambda: faults.disk_is_full), begun=begun)

    return server(arguments, serve_with_faults)


if __name__ == "__main__":
    sys.exit(main())
