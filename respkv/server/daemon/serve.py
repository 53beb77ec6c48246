"""Runs a node on uvloop if it is installed, and on asyncio's selector loop otherwise."""

import asyncio
from collections.abc import Callable
from typing import Protocol

from respkv.base.config import Config
from respkv.base.system import system
from respkv.data.log.files import FileSystem
from respkv.data.log.filesystem import RealFileSystem
from respkv.server.daemon.process import Process
from respkv.server.node.host.preloading import preload
from respkv.server.node.host.preparation import Preparation
from respkv.server.node.node import Node
from respkv.server.runtime.fsync import Syncer
from respkv.server.runtime.fsync_process import SyncHelper


class Serve(Protocol):
    """`serve`, or a function that calls it with further arguments."""

    def __call__(self, config: Config, *, prepare: Preparation | None) -> None: ...


def serve(
    config: Config,
    fs: FileSystem | None = None,
    datasync: Callable[[int], None] = system.datasync,
    begun: Callable[[Node], None] = lambda _: None,
    prepare: Preparation | None = None,
) -> None:
    """Run a node until it is stopped. `begun` is called on the event loop before loading starts.

    `prepare` runs once the directory is locked and the ports are open, and before the log is read.
    Tests inject disk faults through `fs`, and through `datasync`, which syncs the WAL.

    Raises:
        CannotPreload, DirectoryLocked, LogDamaged, LogFailed, InvariantViolation, OSError: a fatal
            error.
    """
    system.share_heap()
    syncer = SyncHelper(datasync) if system.has_sync_process else Syncer(datasync)
    preload()  # after the fork, so that the fsync process stays small
    files = RealFileSystem() if fs is None else fs

    async def main() -> None:
        process = Process(config, syncer, files, prepare)
        begun(process.node)
        await process.run()

    with asyncio.Runner(loop_factory=_new_loop) as runner:
        runner.run(main())


def _new_loop() -> asyncio.AbstractEventLoop:
    try:
        import uvloop
    except ImportError:
        return asyncio.SelectorEventLoop()  # the default loop on Windows cannot watch a socket
    return uvloop.new_event_loop()
