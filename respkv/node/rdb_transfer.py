"""Answers the SYNC of `redis-cli --rdb`: takes a checkpoint, converts it, and sends the file."""

import asyncio
import logging
import os
import tempfile
from collections.abc import Callable
from typing import IO, Final

from respkv.errors import CommandError
from respkv.node.frontend.connection import Connection
from respkv.node.runtime.export_process import result_of, start_export_child

logger = logging.getLogger("respkv")

CHUNK_BYTES: Final = 256 << 10  # at most two are in the client's output buffer
POLL_SECONDS: Final = 0.002
STALLED_SECONDS_MAX: Final = 60
USE_EXPORT: Final = b"ERR in cluster mode, write an RDB file with respkv export"


async def send_rdb(session: Connection) -> None:
    """Send a file with every write acknowledged so far to a suspended client, and close it."""
    node = session.node
    try:
        if not await _succeeds(node.confirm_users):
            raise CommandError(b"TRYAGAIN this node cannot reach a leader")
        if not await _succeeds(node.checkpoints.start):
            raise CommandError(b"ERR the snapshot could not be written; see the log")
        with tempfile.TemporaryFile(dir=node.config["dir"], buffering=0) as file:
            await _convert(session, file)
            await _send(session, file)
            await asyncio.to_thread(file.close)  # this frees its space
    except OSError as error:
        logger.error("the RDB file for a client failed: %s", error)
        session.abort()
    except CommandError as error:
        node.router.answer(session, error)
    finally:
        node.backups.is_sending_rdb = False
    if not session.closing:
        session.close_now()


async def _succeeds(start: Callable[[Callable[[bool], None]], None]) -> bool:
    results: asyncio.Queue[bool] = asyncio.Queue()
    start(results.put_nowait)
    return await results.get()


async def _convert(session: Connection, file: IO[bytes]) -> None:
    if session.node.in_cluster_mode:  # it was sharded meanwhile, so partition 0 may lack keys
        raise CommandError(USE_EXPORT)
    saved = session.node.backups.saved_states(0)
    if saved is None:
        raise CommandError(b"TRYAGAIN this node has no replica")
    state, files = saved.base, saved.file_set.files_of(saved.base.checkpoint)
    saved.pinned.append(state.index)
    saved.file_set.hold(files)  # a running checkpoint may replace the manifest
    try:
        arguments = str(session.node.config["dir"]), "rdb", state.checkpoint, session.rdb_content
        status, _ = await result_of(start_export_child(*arguments, stdout=file))
    finally:
        saved.file_set.release(files)
        saved.unpin(state.index)
    if status:
        raise CommandError(
            b"ERR the RDB file could not be written: see the log, or use respkv export"
        )


async def _send(session: Connection, file: IO[bytes]) -> None:
    loop = asyncio.get_running_loop()
    data = b"$%d\r\n" % file.seek(0, os.SEEK_END)
    file.seek(0)
    while data and not session.closing:
        session.push(data)
        session.send_replies()
        session.last_input = session.node.turn_time  # it is not idle
        deadline = loop.time() + STALLED_SECONDS_MAX
        while not session.closing and session.output_bytes() > CHUNK_BYTES:
            if loop.time() > deadline:
                raise TimeoutError("the client does not read it")
            await asyncio.sleep(POLL_SECONDS)
        data = await asyncio.to_thread(file.read, CHUNK_BYTES)
