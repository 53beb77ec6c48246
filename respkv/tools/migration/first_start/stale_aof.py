"""Puts the guard in place of Redis' manifest, before the server takes a write that the AOF lacks."""

import hashlib
import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from respkv.base.config import Config
from respkv.base.system import system
from respkv.server.daemon.rdb_file.record import (
    NEXT,
    Fingerprint,
    Fingerprints,
    read_record,
    write_record,
)
from respkv.tools.migration.files.guard import (
    GUARD,
    MANIFEST_SUFFIX,
    STEPS,
    is_guard,
    kept_manifest,
)
from respkv.tools.migration.first_start.source import manifest_name, uses_aof

logger = logging.getLogger("respkv")

_UNFINISHED: Final = "temp-respkv-guard"  # the record and the importer pass over temp-*


def guard_stale_aof(config: Config) -> None:
    """Make Redis refuse to start with `appendonly yes` in a directory that has a valid record."""
    directory = config["dir"]
    record = read_record(directory)
    if not (name := _manifest_to_guard(config, record)):
        return
    manifest = Path(directory, name)
    try:
        if not is_guard(manifest):
            _replace(directory, name, record)
            logger.info(
                "%s now keeps Redis and Valkey from starting without respkv's writes; see %s",
                manifest,
                STEPS,
            )
    except OSError as error:
        logger.warning(
            "cannot write %s: %s. So Redis or Valkey with appendonly yes would start here without "
            "the writes that respkv has taken. Correct that and restart, or follow %s when you "
            "go back",
            manifest,
            error.strerror,
            STEPS,
        )


def _manifest_to_guard(config: Config, record: Fingerprints) -> str:
    """Even if the AOF is deleted, Redis needs a guard: it would start empty, and save that."""
    name = manifest_name(config)
    if name in record or config["appendfilename"] in record:
        return name
    recorded = [each for each in record if each.endswith(MANIFEST_SUFFIX)]
    if len(recorded) == 1:  # the options that named it have been dropped since the import
        return recorded[0]
    return name if uses_aof(config) else ""


def _replace(directory: str, name: str, record: Fingerprints) -> None:
    """The record names both new files first, so a start after a crash accepts what it finds."""
    manifest = Path(directory, name)
    original = manifest.read_bytes() if manifest.exists() else None
    if original is not None:
        record = record | {kept_manifest(Path(name)).as_posix(): _fingerprint(original)}
    write_record(directory, record | {name + NEXT: _fingerprint(GUARD)})
    if original is None:
        manifest.parent.mkdir(exist_ok=True)
        system.sync_directory(directory)
    else:
        _write(kept_manifest(manifest), original)
    _write(manifest, GUARD)
    with suppress(OSError):  # the next start completes the record
        write_record(directory, record | {name: _fingerprint(GUARD)})


def _fingerprint(contents: bytes) -> Fingerprint:
    """Without a time, the next start compares the contents."""
    return [len(contents), 0, hashlib.sha256(contents).hexdigest()]


def _write(path: Path, contents: bytes) -> None:
    unfinished = path.with_name(_UNFINISHED)
    unfinished.unlink(missing_ok=True)
    try:
        with unfinished.open("xb") as file:
            file.write(contents)
            file.flush()
            with suppress(OSError):  # the file system may have no permissions
                unfinished.chmod(0o644)  # Redis may run as another user
            os.fsync(file.fileno())
        unfinished.replace(path)
    finally:
        unfinished.unlink(missing_ok=True)
    system.sync_directory(str(path.parent))
