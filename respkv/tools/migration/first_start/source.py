"""Finds the files of Redis in a data directory, and chooses those that Redis would load."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from respkv.base.config import Config
from respkv.server.daemon.rdb_file.compression import head_of
from respkv.server.daemon.rdb_file.record import redis_files
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.files.guard import MANIFEST_SUFFIX, behind_guard, is_guard

# The auxiliary field of an RDB file that has the second in which the save began
_CREATION_TIME: Final = re.compile(rb"\xfa\x05ctime\xc2(.{4})", re.DOTALL)


@dataclass(frozen=True)
class Source:
    """What to import. `later_dump` was saved after the AOF's last write, and must not differ."""

    path: Path
    later_dump: Path | None = None


def manifest_name(config: Config) -> str:
    """Return the path of the manifest that Redis would read, within the data directory."""
    return Path(config["appenddirname"], config["appendfilename"] + MANIFEST_SUFFIX).as_posix()


def uses_aof(config: Config) -> bool:
    """Return whether Redis, whose default is no, would load an AOF with these options."""
    return "appendonly" in config.given and bool(config["appendonly"])


def choose_source(config: Config) -> Source | None:
    """Return what Redis would load with these options; None if the directory has no data.

    Raises:
        MigrationError: Redis would pass over newer data, or a manifest is malformed.
    """
    directory, files = Path(config["dir"]), redis_files(config, are_needed=True)
    dump, single = directory / config["dbfilename"], directory / config["appendfilename"]
    files = [path for path in files if not is_guard(path) or behind_guard(path)]
    manifest = directory / manifest_name(config)
    written = {
        path: _last_write(path)
        for path in files
        if path == single or path.suffix == MANIFEST_SUFFIX
    }
    newest = max(written, key=lambda path: (written[path], path == manifest), default=None)
    if newest is None and set(files) - {dump}:
        raise MigrationError(
            f"{manifest.parent} has no manifest, so its files cannot be read: restore "
            f"{manifest.name}, or move that directory away if its data is not needed"
        )
    has_later_dump = dump in files and (newest is None or _is_saved_after(dump, written[newest]))
    if not uses_aof(config):
        if newest is None or has_later_dump:
            return Source(dump) if has_later_dump else None
        relation = f"is newer than {dump}" if dump in files else "has data"
        raise MigrationError(
            f"{newest} {relation}, but Redis reads an AOF only with --appendonly yes. Add that "
            "option to import the AOF, or move the AOF away if its data is not needed"
        )
    if newest is None:
        if dump not in files:
            return None
        raise MigrationError(
            f"with --appendonly yes Redis reads only an AOF, and would start without the data in "
            f"{dump}. Start with --appendonly no to import that file, which changes nothing else "
            "in respkv, or move the file away if its data is not needed"
        )
    if newest != (manifest if manifest in written else single):
        raise MigrationError(
            f"{newest} is the newest AOF, but Redis would not read it with these options. Name it "
            "with --appendfilename and move any other AOF away, or move it away if its data is not "
            "needed"
        )
    return Source(newest, dump if has_later_dump else None)


def _last_write(aof: Path) -> float:
    """A manifest's own time does not count: Redis may rewrite it after its last save."""
    from respkv.tools.migration.files.aof import (
        files_at,  # slow to import, and most starts have no AOF
    )

    try:
        return max([path.stat().st_mtime for path in files_at(aof)])
    except FileNotFoundError as error:
        raise MigrationError(
            f"{aof} lists {error.filename}, which is missing: restore it"
        ) from None


def _is_saved_after(dump: Path, moment: float) -> bool:
    """Return whether an RDB file may have a later write. A copy may have a later file time."""
    if dump.stat().st_mtime <= moment:
        return False
    found = _CREATION_TIME.search(head_of(dump))
    return found is None or moment < int.from_bytes(found[1], "little") + 1
