"""Takes a checkpoint and converts it to an RDB file; sends that for the SYNC of `redis-cli --rdb`."""

import asyncio
import logging
import os
import tempfile
from collections.abc import Callable
from typing import IO, Final

from respkv.base.errors import CommandError
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.node import Node
from respkv.server.runtime.export_process import result_of, start_export_child

logger = logging.getLogger("respkv")

CHUNK_BYTES: Final = 256 << 10  # at most two are in the client's output buffer
POLL_SECONDS: Final = 0.002
STALLED_SECONDS_MAX: Final = 60
USE_EXPORT: Final = b"ERR in cluster mode, write an RDB file with respkv export"
NO_LEADER: Final = b"TRYAGAIN this node cannot reach a leader"


async def send_rdb(session: ClientSession) -> None:
    """Send a file with every write acknowledged so far to a waiting client, and close it."""
    node = session.node
    try:
        with tempfile.TemporaryFile(dir=node.config["dir"], buffering=0) as file:
            await write_current_rdb(node, file, session.rdb_content)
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


async def write_current_rdb(node: Node, file: IO[bytes], content: str) -> int:
    """Fill an empty file with a committed state that has every write acknowledged so far.

    Returns the state's log index. `content` is an argument of `export_child`.

    Raises:
        CommandError, OSError: the file is incomplete.
    """
    if not await catches_up(node):
        raise CommandError(NO_LEADER)
    return await write_applied_rdb(node, file, content)


async def catches_up(node: Node) -> bool:
    """Wait until the node has applied every acknowledged write; False if no leader confirms it."""
    return await _succeeds(node.confirm_users)


async def write_applied_rdb(node: Node, file: IO[bytes], content: str) -> int:
    """Like `write_current_rdb`, with the writes that this node has applied."""
    index_min = min([replica.applied_index for replica in node.replicas()], default=0)
    if not await _succeeds(node.checkpoints.start):
        raise CommandError(b"ERR the snapshot could not be written; see the log")
    return await _convert(node, file, content, index_min)


async def _succeeds(start: Callable[[Callable[[bool], None]], None]) -> bool:
    results: asyncio.Queue[bool] = asyncio.Queue()
    start(results.put_nowait)
    return await results.get()


async def _convert(node: Node, file: IO[bytes], content: str, index_min: int) -> int:
    if node.in_cluster_mode:  # it was sharded meanwhile, so partition 0 may lack keys
        raise CommandError(USE_EXPORT)
    saved = node.backups.saved_states(0)
    if saved is None or saved.base.index < index_min:  # it was closed during the checkpoint
        raise CommandError(b"TRYAGAIN this node has no replica")
    state, files = saved.base, saved.file_set.files_of(saved.base.checkpoint)
    saved.pinned.append(state.index)
    saved.file_set.hold(files)  # a running checkpoint may replace the manifest
    try:
        arguments = str(node.config["dir"]), "rdb", state.checkpoint, content
        status, _ = await result_of(start_export_child(*arguments, stdout=file))
    finally:
        saved.file_set.release(files)
        saved.unpin(state.index)
    if status:
        raise CommandError(
            b"ERR the RDB file could not be written: see the log, or use respkv export"
        )
    return state.index


async def _send(session: ClientSession, file: IO[bytes]) -> None:
    loop = asyncio.get_running_loop()
    data = b"$%d\r\n" % file.seek(0, os.SEEK_END)
    file.seek(0)
    while data and not session.closing:
        session.push(data)
        session.send_replies()
        session.activity.last_input = session.node.turn_time  # it is not idle
        deadline = loop.time() + STALLED_SECONDS_MAX
        while not session.closing and session.output_bytes() > CHUNK_BYTES:
            if loop.time() > deadline:
                raise TimeoutError("the client does not read it")
            await asyncio.sleep(POLL_SECONDS)
        data = await asyncio.to_thread(file.read, CHUNK_BYTES)
