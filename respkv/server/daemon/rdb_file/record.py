"""The record of Redis' files in a data directory, which shows whether Redis has written to them.

A key is a path within the directory. Keys below the name of a file are notes: no file can have such
a path, so releases that do not know them keep them and ignore them.
"""

import hashlib
import json
import os
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from respkv.base.config import Config
from respkv.base.system import system
from respkv.data.log.files import replace_file
from respkv.data.log.filesystem import RealFileSystem

RECORD: Final = "redis-import.json"
ORIGINAL_SUFFIX: Final = ".from-redis"  # of a file of Redis that respkv has replaced
SAVED: Final = "/saved"  # after a name: the last file that respkv has put there
NEXT: Final = "/next"  # after a name: the file that respkv is about to put there
FROM_VALKEY: Final = f"{RECORD}/valkey"  # in a record of 0.6.0, which has no RELEASE
RELEASE: Final = f"{RECORD}/release"  # has a name such as redis-7.4 in place of the SHA-256
UNREADABLE: Final = "unreadable"  # begins what a fingerprint has in place of the SHA-256

type Fingerprint = list[Any]  # the size, the modification time in ns, and the SHA-256
type Fingerprints = dict[str, Fingerprint]


def redis_files(config: Config, *, are_needed: bool) -> list[Path]:
    """Return the files in the data directory that have the names of Redis' data.

    Raises:
        PermissionError: they `are_needed`, and some are in a folder that is closed to this user.
    """
    is_file = Path.is_file if are_needed else os.path.isfile
    directory = Path(config["dir"])
    parts = directory / config["appenddirname"]
    paths = [directory / config["dbfilename"], directory / config["appendfilename"]]
    if are_needed or os.access(parts, os.R_OK):
        paths += sorted(parts.iterdir()) if parts.is_dir() else []
    return [path for path in paths if is_file(path) and not path.name.startswith("temp-")]


def fingerprint(path: Path, *known: Fingerprint | None) -> Fingerprint:
    """Describe a file. It is read only if no known description has its size and its time.

    If this user may not read it, its size and its time stand for its contents.
    """
    status = path.stat()
    found: Fingerprint = [status.st_size, status.st_mtime_ns]
    for each in known:
        if each is not None and each[:2] == found:
            return each
    try:
        with path.open("rb") as file:
            return [*found, hashlib.file_digest(file, "sha256").hexdigest()]
    except PermissionError:
        return [*found, f"{UNREADABLE} {status.st_size} {status.st_mtime_ns}"]


def fingerprints(config: Config, known: Fingerprints) -> Fingerprints:
    """Describe Redis' files, and those of the known ones that exist."""
    directory = Path(config["dir"])
    found: Fingerprints = {}
    recorded = filter(os.path.isfile, map(directory.joinpath, known))
    for path in {*redis_files(config, are_needed=False), *recorded}:
        name = path.relative_to(directory).as_posix()
        found[name] = fingerprint(path, known.get(name), known.get(name + NEXT))
    return found


def sync_files(directory: str, names: Iterable[str]) -> None:
    """Make the files of a record durable: an empty one after a power loss would count as changed.

    What this user may not open is left as it is.
    """
    paths = [os.path.join(directory, name) for name in names]
    for path in paths:
        with suppress(PermissionError):
            system.sync_file(path)
    for folder in set(map(os.path.dirname, paths)):
        if os.access(folder, os.R_OK | os.W_OK):
            system.sync_directory(folder)


def is_same(one: Fingerprint | None, other: Fingerprint | None) -> bool:
    """Return whether both exist, and describe the same contents."""
    return one is not None and other is not None and one[2] == other[2]


def changed_files(before: Fingerprints, now: Fingerprints) -> list[str]:
    """Return the files that are new, or have other contents."""
    return sorted([name for name in now if not is_same(now[name], before.get(name))])


def settled(record: Fingerprints, now: Fingerprints) -> Fingerprints:
    """Return the record with the outcome of each interrupted replacement of one of these files."""
    result = record.copy()
    for name, found in now.items():
        if is_same(result.pop(name + NEXT, None), found):
            result[name] = result[name + SAVED] = found
    return result


def has_record(directory: str) -> bool:
    """Return whether the directory came from Redis, or a save has written an RDB file in it."""
    return os.path.exists(os.path.join(directory, RECORD))


def read_record(directory: str) -> Fingerprints:
    """Return the stored record.

    Raises:
        OSError: it cannot be read.
        ValueError: it is damaged.
    """
    path = Path(directory, RECORD)
    try:
        items = json.loads(path.read_bytes()).items()
        return {name: [size, time, digest] for name, (size, time, digest) in items}
    except ValueError, TypeError, AttributeError:
        raise ValueError(f"{path} is damaged") from None


def write_record(directory: str, files: Fingerprints) -> None:
    """Store the record durably."""
    replace_file(RealFileSystem(), directory, RECORD, json.dumps(files, sort_keys=True).encode())
