"""Runs a node on the best event loop there is."""

import asyncio
from collections.abc import Callable

from respkv.config import Config
from respkv.log.files import FileSystem
from respkv.log.filesystem import RealFileSystem
from respkv.node.node import Node
from respkv.node.process import SNAPSHOT_CHILD, Process
from respkv.node.runtime.fsync import Syncer
from respkv.node.runtime.fsync_process import SyncHelper
from respkv.system import system


def serve(
    config: Config,
    fs: FileSystem | None = None,
    datasync: Callable[[int], None] = system.datasync,
    snapshot_child: str = SNAPSHOT_CHILD,
    begun: Callable[[Node], None] = lambda _: None,
) -> None:
    """Run a node until it is told to stop; `begun` is called in its loop, before it loads.

    Tests can replace the disk: by `fs`, by `datasync`, with which the log's file descriptor is
    synced, and by the module that builds snapshots.

    Raises:
        DirectoryLocked, LogDamaged, LogFailed, InvariantViolation, OSError: it cannot go on.
    """
    syncer = SyncHelper(datasync) if system.has_sync_process else Syncer(datasync)
    files = RealFileSystem() if fs is None else fs

    async def main() -> None:
        process = Process(config, syncer, files, snapshot_child)
        begun(process.node)
        await process.run()

    with asyncio.Runner(loop_factory=_new_loop) as runner:
        runner.run(main())


def _new_loop() -> asyncio.AbstractEventLoop:
    try:
        import uvloop
    except ImportError:
        return asyncio.SelectorEventLoop()  # Windows' usual one cannot watch a socket
    return uvloop.new_event_loop()
