"""Takes a checkpoint and converts it to an RDB file; sends that for the SYNC of `redis-cli --rdb`."""

import asyncio
import logging
import os
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from typing import IO, Final

from respkv.base.errors import CommandError
from respkv.data.wire.reply import OK
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.clients.internal_client import InternalClient
from respkv.server.node.node import Node
from respkv.server.node.routing.router import ClusterRouter
from respkv.server.runtime.export_process import result_of, start_export_child

logger = logging.getLogger("respkv")

CHUNK_BYTES: Final = 256 << 10  # at most two are in the client's output buffer
POLL_SECONDS: Final = 0.002
STALLED_SECONDS_MAX: Final = 60
RETRY_SECONDS: Final = 0.1
LEADER_RETRIES: Final = 30  # enough for a leadership transfer, or the election of a split's child
SLOTS_MOVED: Final = b"TRYAGAIN slots have moved to another master, whose file may lack them: save every master again"
NO_LEADER: Final = b"TRYAGAIN this node cannot reach a leader"


async def send_rdb(session: ClientSession) -> None:
    """Send a file with every write acknowledged so far to a waiting client, and close it."""
    node = session.node
    try:
        with tempfile.TemporaryFile(dir=node.config["dir"], buffering=0) as file:
            await write_current_rdb(node, file, session.rdb_content or "keys")
            router = node.router
            if isinstance(router, ClusterRouter) and router.has_lost_slots_since_map(session):
                raise CommandError(SLOTS_MOVED)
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

    Returns the sum of the log indexes that it covers. `content` is an argument of `export_child`.

    Raises:
        CommandError, OSError: the file is incomplete.
    """
    if node.in_cluster_mode:
        return await write_own_slots(node, file, content)
    if not await catches_up(node):
        raise CommandError(NO_LEADER)
    return await write_applied_rdb(node, file, content)


async def catches_up(node: Node) -> bool:
    """Wait until the node has applied every acknowledged write; False if no leader confirms it."""
    return await _succeeds(node.confirm_users)


async def write_applied_rdb(node: Node, file: IO[bytes], content: str) -> int:
    """Like `write_current_rdb` outside cluster mode, with the writes that this node has applied."""
    index_min = min([replica.applied_index for replica in node.replicas()], default=0)
    await _checkpoint(node)
    if node.in_cluster_mode:  # it was sharded meanwhile, so partition 0 may lack keys
        raise CommandError(SLOTS_MOVED)
    return await _convert(node, file, content, {0: index_min})


async def write_own_slots(
    node: Node, file: IO[bytes], content: str, needs_quorum: bool = True
) -> int:
    """Like `write_current_rdb`, with the slots whose master the node is in CLUSTER SLOTS.

    Without `needs_quorum`, a partition that has none is written as far as it is applied.
    """
    assert node.cluster is not None
    view = node.cluster.view
    for retries in range(LEADER_RETRIES, -1, -1):
        partitions = [each for each, shown in enumerate(view.shown) if shown == view.own_number]
        ranges = [view.layout.slots[each] for each in partitions]
        is_current = all(await asyncio.gather(*[_confirms(node, each) for each in partitions]))
        if retries and needs_quorum and not is_current:
            await asyncio.sleep(RETRY_SECONDS)
            continue
        applied = {each.partition: each.applied_index for each in node.replicas()}
        await _checkpoint(node)  # a save promises that, even if it cannot write the file
        if needs_quorum and not is_current:
            break
        if ranges != [view.layout.slots[each] for each in partitions]:
            continue  # a split has taken keys from one of the checkpoints
        if not is_current:
            logger.warning("a partition has no quorum, so the RDB file may lack its last writes")
        if not partitions:
            logger.warning("this node is the master of no slots, so its RDB file has no keys")
        saved_index = sum([each.saved.base.index for each in node.snapshot_managers()])
        await _convert(node, file, content, {each: applied.get(each, 0) for each in partitions})
        return saved_index
    raise CommandError(NO_LEADER)


async def _confirms(node: Node, partition: int) -> bool:
    """Like `catches_up`, for a partition that the node should lead."""
    replica = node.backups.replica(partition)
    if replica is None or not replica.leads or node.loading:
        return False

    def read(done: Callable[[bool], None]) -> None:
        replica.begin_input()
        reader = InternalClient(0, lambda reply: done(reply == OK), lambda: done(False))
        replica.submit_empty_read(reader)

    return await _succeeds(read)


async def _checkpoint(node: Node) -> None:
    if not await _succeeds(node.checkpoints.start):
        raise CommandError(b"ERR the snapshot could not be written; see the log")


async def _succeeds(start: Callable[[Callable[[bool], None]], None]) -> bool:
    results: asyncio.Queue[bool] = asyncio.Queue()
    start(results.put_nowait)
    return await results.get()


async def _convert(node: Node, file: IO[bytes], content: str, indexes_min: dict[int, int]) -> int:
    """Convert the checkpoints of these partitions; return the sum of their log indexes."""
    states = []
    with ExitStack() as held:
        for partition, index_min in indexes_min.items():
            saved = node.backups.saved_states(partition)
            if saved is None or saved.base.index < index_min:  # it was closed during the checkpoint
                raise CommandError(b"TRYAGAIN this node has no replica")
            state, files = saved.base, saved.file_set.files_of(saved.base.checkpoint)
            saved.pinned.append(state.index)
            held.callback(saved.unpin, state.index)
            saved.file_set.hold(files)  # a running checkpoint may replace the manifest
            held.callback(saved.file_set.release, files)
            states.append(state)
        names = ",".join([state.checkpoint for state in states])
        arguments = str(node.config["dir"]), "rdb", names, content
        status, _ = await result_of(start_export_child(*arguments, stdout=file))
    if status:
        raise CommandError(
            b"ERR the RDB file could not be written: see the log, or use respkv export"
        )
    return sum([state.index for state in states])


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
