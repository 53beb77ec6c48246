"""The record of a finished import, which shows whether Redis has written to its files since."""

import hashlib
import json
import os
import shlex
from pathlib import Path
from typing import Any, Final, TypeAlias

from respkv.config import Config
from respkv.log.files import replace_file
from respkv.log.filesystem import RealFileSystem
from respkv.migration.errors import MigrationError
from respkv.migration.first_start.source import redis_files

RECORD: Final = "redis-import.json"

# By path within the data directory: the size, the modification time in ns, and the SHA-256
Fingerprints: TypeAlias = dict[str, list[Any]]


def fingerprints(config: Config, known: Fingerprints) -> Fingerprints:
    """Describe Redis' files. A known one is read again only if its size or its time differs."""
    directory = Path(config["dir"])
    found: Fingerprints = {}
    for path in {*redis_files(config), *filter(Path.is_file, map(directory.joinpath, known))}:
        name, status = path.relative_to(directory).as_posix(), path.stat()
        found[name] = [status.st_size, status.st_mtime_ns]
        if known.get(name, [])[:2] == found[name]:
            found[name] = known[name]
        else:
            with path.open("rb") as file:
                found[name].append(hashlib.file_digest(file, "sha256").hexdigest())
    return found


def changed_files(before: Fingerprints, now: Fingerprints) -> list[str]:
    """Return the files that are new, or have other contents."""
    return sorted([name for name in now if now[name][2:] != before.get(name, [])[2:]])


def write_record(directory: str, files: Fingerprints) -> None:
    """Store the record durably."""
    replace_file(RealFileSystem(), directory, RECORD, json.dumps(files, sort_keys=True).encode())


def refuse_second_history(config: Config) -> None:
    """Check that Redis' files are as they were imported, or gone.

    Raises:
        MigrationError: they have changed, or the record is damaged.
    """
    directory = os.path.abspath(config["dir"])
    path = os.path.join(directory, RECORD)
    try:
        before: Fingerprints = {
            name: [size, time, digest]
            for name, (size, time, digest) in json.loads(Path(path).read_bytes()).items()
        }
    except (ValueError, TypeError, AttributeError):
        raise MigrationError(
            f"{path} is damaged, so it is unknown whether Redis has written to its files since "
            "they were imported. If it has not, delete that file"
        ) from None
    now = fingerprints(config, before)
    if changed := changed_files(before, now):
        other = os.path.join(directory, "redis")
        while os.path.lexists(other):
            other += "-new"
        names = sorted({os.path.join(directory, name.partition("/")[0]) for name in now})
        move = f"mkdir {shlex.quote(other)} && {shlex.join(['mv', *names, other])}"
        raise MigrationError(
            f"{os.path.join(directory, changed[0])} has changed since respkv imported it, so Redis "
            "and respkv may each have writes that the other lacks. Move Redis' files with: "
            f"{move} ; then start as before to keep respkv's data, or start with --dir "
            f"{shlex.quote(other)} to import Redis' data instead"
        )
    if before | now != before:  # a copy of the directory has new times
        write_record(directory, before | now)
