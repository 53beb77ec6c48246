"""Imports Redis' files into a directory of its own, through a private server."""

import logging
import os
import secrets
import shlex
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import AbstractContextManager, closing, contextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Final

from respkv.base.compiled import BUILD_VARIABLES
from respkv.base.config import Config
from respkv.base.own_modules import run_module
from respkv.base.system import system
from respkv.data.keyspace.types.filter_defaults import FILTER_OPTIONS
from respkv.server.node.host.loading_progress import LoadingProgress
from respkv.tools.migration.copy import import_files
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.files.aof import files_at
from respkv.tools.migration.first_start.later_dump import difference_from
from respkv.tools.migration.first_start.source import Source
from respkv.tools.migration.key_reader import KeyReader
from respkv.tools.migration.server import Server
from respkv.tools.migration.target.deployment import Deployment, Request
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.errors import ToolError
from respkv.tools.remote.target import Target

logger = logging.getLogger("respkv")

HOST: Final = "127.0.0.1"
REPLY_SECONDS: Final = 3600  # a reply may wait for a slow disk; a dead server closes its socket
RETRY_SECONDS: Final = 60
CACHE_BYTES_MAX: Final = 64 << 20


def stage(config: Config, source: Source, directory: str, progress: LoadingProgress) -> None:
    """Fill the new `directory` with the data of `source`. All of it is synced on return.

    Raises:
        MigrationError: the import failed.
    """
    logger.info("importing %s; clients get LOADING until that is done", source.path)
    compared = source.later_dump.stat().st_size if source.later_dump else 0

    def expect(size: int) -> None:
        progress.begin("importing", 2 * size + compared)  # checked, then written

    expect(sum([path.stat().st_size for path in files_at(source.path)]))

    def progressed(size: int) -> None:
        progress.read(size)
        progress.show()

    def bar(_activity: str, size: int, _unit: str) -> AbstractContextManager[Any]:
        expect(size)  # a compressed file has grown
        return nullcontext(SimpleNamespace(update=progressed))

    with _private_server(config, directory) as target:
        try:
            with closing(Deployment(target, RETRY_SECONDS)) as deployment:
                request = Request(str(source.path))
                may_be_torn = config["aof-load-truncated"]
                inventory = import_files(
                    [source.path],
                    deployment,
                    request,
                    False,
                    lambda _: None,
                    bar,
                    may_be_torn,
                    directory,
                )
            difference = ""
            if source.later_dump is not None:
                with closing(KeyReader(Server(target))) as reader:
                    difference = difference_from(source.later_dump, reader, progressed, directory)
            with target.connect() as client:
                client.call("SAVE")  # or the server would replay the import
        except (ToolError, ErrorReply, Unreachable) as error:
            raise MigrationError(_failure(source.path, error)) from None
    if difference:
        raise MigrationError(
            f"{source.later_dump} was saved after the last write to {source.path}, and {difference}: "
            "Redis seems to have run without the AOF. Start with --appendonly no to import the RDB "
            "file, or move that file away to import the AOF"
        )
    progress.done()
    for warning in inventory.warnings:
        logger.warning("%s", warning)
    imported = f"{inventory.databases.total():,} keys"
    if inventory.commands:  # they may create more keys
        imported = f"a snapshot of {imported} and {inventory.commands:,} later commands"
    logger.info("imported %s from %s", imported, source.path)
    if 0 < config["maxmemory"] < inventory.memory_bytes:
        logger.warning(
            "respkv counts about %d MiB for this data, which is above maxmemory: raise that, or "
            "maxmemory-policy %s applies at once",
            inventory.memory_bytes >> 20,
            config["maxmemory-policy"],
        )


def _failure(path: Path, error: Exception) -> str:
    text = f"{path} was not imported, and is unchanged: {str(error).rstrip('.')}"
    if "--skip-unsupported" in text or "with --db" in text:
        text += (
            ". For the importer's options, start respkv with another --dir, and run: "
            + shlex.join(["respkv", "import", str(path)])
        )
    return text


@contextmanager
def _private_server(config: Config, directory: str) -> Iterator[Target]:
    """Run a server that only this process can log in to, and stop it cleanly."""
    with socket.socket() as probe:
        probe.bind((HOST, 0))
        target = Target(HOST, probe.getsockname()[1], secrets.token_hex(32), REPLY_SECONDS)
    options = {
        "dir": directory,
        "port": target.port,
        "loglevel": "warning",
        "cache-memory": min(config["cache-memory"] // 2, CACHE_BYTES_MAX),
        **{name: config[name] for name in ("databases", "logfile", "log-format", *FILTER_OPTIONS)},
    }
    environment = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith("RESPKV_") or name in BUILD_VARIABLES
    }
    child = system.start_child(
        [*run_module("respkv"), "server", *[f"--{name}={text}" for name, text in options.items()]],
        env=environment | {"RESPKV_REQUIREPASS": target.password},
        stdin=subprocess.DEVNULL,
        start_new_session=True,  # Ctrl-C must not stop it in the middle, with status 0
    )
    stopped = MigrationError(
        "the import's own server has stopped: see its message, and start again"
    )
    try:
        while not _is_ready(target):
            if child.poll() is not None:
                raise stopped
            time.sleep(0.02)
        yield target
        with target.connect() as client:
            client.send(b"SHUTDOWN\r\n")
            if child.wait():
                raise stopped
    finally:
        child.kill()
        child.wait()


def _is_ready(target: Target) -> bool:
    try:
        with target.with_timeout(2).connect() as client:
            return client.call("PING") == "PONG"
    except ErrorReply, Unreachable:
        return False
