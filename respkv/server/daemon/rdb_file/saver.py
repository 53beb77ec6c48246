"""Writes the RDB file for SAVE, BGSAVE and a clean stop. See respkv/tools/migration/DESIGN.md."""

import asyncio
import logging
import os
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import IO, Final

from respkv.base.errors import CommandError
from respkv.base.semantics import CLUSTER_RDB_SEMANTICS
from respkv.server.daemon.rdb_file.record import has_record
from respkv.server.daemon.rdb_file.replacement import UNFINISHED, NotReplaceable, Replacement
from respkv.server.daemon.rdb_transfer import (
    NO_LEADER,
    catches_up,
    write_applied_rdb,
    write_current_rdb,
    write_own_slots,
)
from respkv.server.node.node import Node
from respkv.server.node.process_service import SaveStatus
from respkv.server.node.waiting.drain import DONE

logger = logging.getLogger("respkv")

SAVE_FAILED: Final = "save_failed"
LAST_WRITES_MS: Final = 60_000  # for the writes in flight at SHUTDOWN SAVE
LEADER_SECONDS: Final = 2  # that a stopping node waits for one; all nodes may be stopping
PAUSE_MS: Final = 7 * 24 * 3600 * 1000  # longer than any save


class RdbSaver:
    """Implements `SavedFile`. One save runs at a time."""

    def __init__(self, node: Node) -> None:
        self.status = SaveStatus()
        self.saves_at_stop = True
        self._node = node
        self._config = node.config
        self._directory = str(node.config["dir"])
        self._name_at_start: str = node.config["dbfilename"]
        self._has_record = False
        self._requests = 0
        self._turn = asyncio.Lock()
        self._tasks: set[asyncio.Task[None]] = set()

    @property
    def is_enabled(self) -> bool:
        """Whether requested saves write the file, or one is still doing that."""
        choice = self._config["save-rdb-file"]
        # After a rollback, the record of a save would make 0.9.0 refuse saves in cluster mode.
        is_upgraded = self._node.environment.semantics >= CLUSTER_RDB_SEMANTICS
        is_expected = self._has_record or (self._node.in_cluster_mode and is_upgraded)
        return choice == "yes" or (choice == "auto" and is_expected) or self.status.running

    @property
    def _path(self) -> str:
        return os.path.join(self._directory, self._config["dbfilename"])

    def load(self) -> None:
        """Take the status from the locked directory, so that no restart looks like a save."""
        self._has_record = has_record(self._directory)
        if os.path.isfile(self._path) and (modified := os.path.getmtime(self._path)) <= time.time():
            self.status.last_time = modified
        unfinished = os.path.join(self._directory, UNFINISHED)
        if os.path.lexists(unfinished):
            logger.warning("the last save was interrupted, so %s is older than that", self._path)
            self.status.last_ok = False
            with suppress(OSError):
                os.remove(unfinished)

    def announce(self) -> None:
        """Log what a copy of the file is worth."""
        if not self.is_enabled:
            if self._has_record and os.path.isfile(self._path):
                logger.warning(
                    "%s is stale, and no save updates it, because save-rdb-file is no", self._path
                )
        elif self._node.in_cluster_mode:
            logger.info("SAVE and BGSAVE write the keys of this master to %s", self._path)
        else:
            logger.warning(
                "only SAVE, BGSAVE and a clean stop write %s: a copy without such a requested save "
                "is stale, and so is any AOF that Redis left. Later starts load neither: to restore "
                "a copy, start on an empty directory with only that file",
                self._path,
            )

    def start(self, then: Callable[[bool], None] | None = None, is_last: bool = False) -> None:
        """See `SavedFile`."""
        if not self._requests:
            self.status.began = time.time()
            # From the reply on, a start after a kill must find that a save was interrupted.
            with suppress(OSError):  # the save reports it
                Replacement(self._config, self._name_at_start).create().close()
        self._requests += 1
        self.status.running = True
        self._node.process.spawn(self._serve(then, is_last))

    async def save_at_stop(self) -> None:
        """Write the file once more, where SAVE would. The node must take no more commands.

        A node in cluster mode has handed over its slots by now, so it keeps its last file.
        """
        if not (self.saves_at_stop and self.is_enabled) or self._node.in_cluster_mode:
            return
        await self.close()  # a running save lacks the last writes
        logger.info("saving %s before the stop; SIGINT abandons that", self._path)
        await self._save(self._write_last_state)

    async def _write_last_state(self, node: Node, file: IO[bytes], content: str) -> int:
        """The last node of a deployment to stop has no quorum, and still has to save."""
        if node.loading:
            raise CommandError(b"LOADING the node has not loaded its data yet")
        if any([each.is_script_running() for each in node.replicas()]):
            raise CommandError(b"BUSY a script is still running")
        with suppress(TimeoutError):
            if await asyncio.wait_for(catches_up(node), LEADER_SECONDS):
                return await write_applied_rdb(node, file, content)
        applied = min([each.applied_index for each in node.replicas()], default=0)
        if applied < max(node.recovered_index, self.status.saved_index, 1):
            raise CommandError(NO_LEADER)  # the present file may be more recent
        logger.warning("no leader answers, so %s may lack other nodes' last writes", self._path)
        return await write_applied_rdb(node, file, content)

    async def close(self) -> None:
        """Abandon the saves. On return, nothing writes to the directory for them."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _serve(self, then: Callable[[bool], None] | None, is_last: bool) -> None:
        task, status = asyncio.current_task(), self.status
        if task is not None:
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
        async with self._turn:
            is_ready = not is_last or await self._pause_writes()
            # The last nodes of a cluster have no quorum, and must still be able to stop.
            is_leaving = is_last and self._node.in_cluster_mode
            write = (
                partial(write_own_slots, needs_quorum=False) if is_leaving else write_current_rdb
            )
            status.last_ok = is_ready and await self._save(write)
        now = time.time()
        status.last_seconds, status.began = max(int(now - status.began), 0), now
        self._requests -= 1
        status.running = self._requests > 0
        if is_last and not status.last_ok and not self._node.pauses.stop.remaining()[1]:
            self._node.pauses.stop.end()  # unless a signal is stopping the node
        if then is not None:
            then(status.last_ok)

    async def _pause_writes(self) -> bool:
        """A write that was acknowledged after the last save would be missing from the file."""
        node = self._node
        node.pauses.stop.begin(PAUSE_MS, everything=False)
        drain = node.drain(LAST_WRITES_MS)
        for seconds in drain.waits():
            await asyncio.sleep(seconds)
        if drain.state != DONE:
            logger.error(
                "the save failed, because earlier writes have not finished in %d s. Try again, or "
                "send SHUTDOWN NOSAVE, which keeps all acknowledged writes in the log",
                LAST_WRITES_MS // 1000,
            )
        return drain.state == DONE

    async def _save(self, write: Callable[[Node, IO[bytes], str], Awaitable[int]]) -> bool:
        replacement = Replacement(self._config, self._name_at_start)
        path = self._path
        try:
            with replacement.create() as file:
                await _on_thread(replacement.check)
                content = f"keys-for-{replacement.release}"
                index = await write(self._node, file, content)
            saved_at = await _on_thread(replacement.commit)
        except (OSError, ValueError, NotReplaceable, CommandError) as error:
            logger.error("the save failed, so %s is stale: %s", path, _reason(error))
            self._node.alarms.report(
                SAVE_FAILED, f"{path} is stale: {_reason(error)}. Fix that, and send BGSAVE"
            )
            await _on_thread(replacement.discard)
            return False
        self._node.alarms.clear(SAVE_FAILED)
        self._has_record = True
        self.status.last_time, self.status.saved_index = saved_at, index
        self.status.done += 1
        logger.info("saved %s", path)
        return True


def _reason(error: Exception) -> str:
    if isinstance(error, CommandError):
        return error.text.decode(errors="replace").partition(" ")[2]
    return str(error)


async def _on_thread[T](work: Callable[[], T]) -> T:
    """A cancellation waits for the thread, which must not outlive the lock of the directory."""
    future = asyncio.get_running_loop().run_in_executor(None, work)
    try:
        return await asyncio.shield(future)
    except asyncio.CancelledError:
        await asyncio.gather(future, return_exceptions=True)
        raise
