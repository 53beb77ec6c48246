"""The phases of the import, which a start after a kill repeats or completes. See DESIGN.md."""

import logging
import os
import shutil
from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.config import Config
from respkv.base.system import system
from respkv.data.log.apply_marks import NAME as APPLY_MARKS
from respkv.data.log.directory import has_had_log
from respkv.data.log.filesystem import RealFileSystem
from respkv.server.daemon.rdb_file.record import (
    RECORD,
    changed_files,
    fingerprints,
    redis_files,
    sync_files,
    write_record,
)
from respkv.server.node.host.loading_progress import LoadingProgress
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.first_start.second_history import refuse_second_history
from respkv.tools.migration.first_start.source import Source, choose_source
from respkv.tools.migration.first_start.stale_aof import guard_stale_aof

logger = logging.getLogger("respkv")

UNFINISHED: Final = "redis-import.unfinished"
FINISHED: Final = "redis-import.finished"
_IN_USE: Final = ("lock", APPLY_MARKS)  # the starting server has opened its own


def preparation(config: Config) -> Callable[[LoadingProgress], None] | None:
    """Return what the server must do once it has locked its directory, if anything.

    Raises:
        MigrationError: it is unclear which files to import. The result raises it too.
    """
    directory = config["dir"]
    if not os.path.isdir(directory):
        return None
    names = os.listdir(directory)
    if FINISHED not in names and not has_had_log(RealFileSystem(), directory):
        if choose_source(config) is not None or UNFINISHED in names or RECORD in names:
            return partial(_prepare, config)
    elif FINISHED in names or RECORD in names:
        return partial(_prepare, config)
    elif ignored := redis_files(config, are_needed=False):
        logger.warning(
            "%s is not loaded, because respkv has its own data there. To start on Redis' data "
            "instead, move Redis' files to an empty directory, and pass that as --dir. Saves "
            "update an RDB file here only with save-rdb-file yes",
            ignored[0],
        )
    return None


def _prepare(config: Config, progress: LoadingProgress) -> None:
    directory, fs = config["dir"], RealFileSystem()
    unfinished, finished = os.path.join(directory, UNFINISHED), os.path.join(directory, FINISHED)
    record = os.path.join(directory, RECORD)
    _discard(unfinished)
    if not (os.path.exists(finished) or has_had_log(fs, directory)):
        fs.remove(record)  # of a log that has been deleted since
        if source := choose_source(config):
            _import(config, source, unfinished, progress)
            os.rename(unfinished, finished)
            system.sync_directory(directory)
    if os.path.exists(finished):
        for name in fs.names(finished):
            if name not in _IN_USE:
                fs.rename(os.path.join(finished, name), os.path.join(directory, name))
        system.sync_directory(directory)
        shutil.rmtree(finished)
        system.sync_directory(directory)
    if os.path.exists(record):
        refuse_second_history(config)
        guard_stale_aof(config)


def _import(config: Config, source: Source, unfinished: str, progress: LoadingProgress) -> None:
    from respkv.tools.migration.first_start.staging import stage  # later starts need no importer

    before = fingerprints(config, {})
    try:
        stage(config, source, unfinished, progress)
        if changed := changed_files(before, fingerprints(config, before)):
            raise MigrationError(
                f"{os.path.join(config['dir'], changed[0])} has changed during the import: stop "
                "the Redis server that uses it, and start again"
            )
        sync_files(config["dir"], before)
        write_record(unfinished, before)
    except MigrationError, OSError:
        _discard(unfinished)
        raise


def _discard(unfinished: str) -> None:
    if os.path.exists(unfinished):
        fs = RealFileSystem()
        fs.lock(unfinished)  # waits until a killed server and its children have exited
        fs.unlock(unfinished)
        shutil.rmtree(unfinished)
