"""`respkv export`: replays a history as a restore does, and writes it as an RDB file."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Final

from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb import versions
from respkv.data.keyspace.rdb.back_lengths import AMBIGUOUS_LENGTHS
from respkv.data.keyspace.snapshots.rdb_writer import NeedsDialect, RdbWriter
from respkv.data.keyspace.type_table.table import MODULE_TYPES
from respkv.data.log.filesystem import RealFileSystem
from respkv.tools.admin.formatting import plural, shown
from respkv.tools.backup.capture.base import create_backup
from respkv.tools.backup.catalog import read_catalog
from respkv.tools.backup.history.cut import Cut
from respkv.tools.backup.history.replay import replay
from respkv.tools.backup.history.source import History
from respkv.tools.backup.history.stored import StoredHistories
from respkv.tools.backup.progress import progress_bar
from respkv.tools.backup.restore import UNFINISHED_IMPORT
from respkv.tools.backup.scratch import scratch_directory
from respkv.tools.backup.store import open_store
from respkv.tools.migration.errors import MigrationError
from respkv.tools.remote.indexes import creating_command
from respkv.tools.remote.target import Target

_READERS: Final = {  # by the file's version
    versions.REDIS_5_0: "Redis 5.0 or later, and Valkey",
    versions.REDIS_7_0: "Redis 7.0 or later, and Valkey",
    versions.REDIS_7_4: "Redis 7.4 or later",
    versions.REDIS_8_6: "Redis 8.6 or later",
    versions.REDIS_8_8: "Redis 8.8 or later",
    versions.VALKEY_9: "Valkey 9.0 or later",
}
_READERS_OF_LONG_FORM: Final = {  # likewise, if a key depends on the form of back-lengths
    versions.REDIS_5_0: "Redis 5.0 to 8.6, and Valkey up to 9.0",
    versions.REDIS_7_0: "Redis 7.0 to 8.6, and Valkey up to 9.0",
    versions.REDIS_7_4: "Redis 7.4 to 8.6",
    versions.REDIS_8_6: "Redis 8.6",
    versions.VALKEY_9: "Valkey 9.0",
}
_READERS_OF_SHORT_FORM: Final = {
    versions.REDIS_8_8: "Redis 8.8 or later",
    versions.VALKEY_9: "Valkey 9.1 or later",
}
_AMBIGUITY: Final = (
    "servers differ in how they encode a stream's field or value of {:,}, {:,} or {:,} bytes"
).format(*AMBIGUOUS_LENGTHS)


@dataclass
class Exported:
    """What a file holds."""

    keys: int
    libraries: int
    version: int
    bytes: int
    indexes: int = 0
    warnings: list[str] = field(default_factory=list)
    readers: str = ""  # the servers that read all of it


def current_history(seed: Target, timeout: float, resources: ExitStack) -> tuple[History, Cut]:
    """Copy a running deployment into a temporary backup, which lasts until `resources` closes."""
    directory = tempfile.TemporaryDirectory(prefix="respkv-", dir=scratch_directory())
    store = open_store(resources.enter_context(directory))
    create_backup(store, seed, timeout, is_temporary=True)
    history, cut = StoredHistories(store, read_catalog(store), resources).latest(False)
    history.origin, history.warnings = f"{seed.host}:{seed.port}", []
    return history, cut


def export_history(history: History, cut: Cut, file: IO[bytes], dialect: str | None) -> Exported:
    """Write the state at a cut, one partition at a time.

    Raises:
        ToolError: the history cannot be replayed, or the data needs a dialect.
    """
    writer, is_importing = RdbWriter(file, dialect), False

    def add(keyspace: Keyspace, offset_ms: int) -> None:
        nonlocal is_importing
        is_importing |= keyspace.imports.is_open()
        writer.add_libraries(keyspace)
        for count in writer.adding_keys(keyspace, cut.time_ms - offset_ms, offset_ms):
            bar.update(count)

    try:
        with progress_bar("exporting", None, " keys") as bar:
            warnings = replay(history, cut, add)
    except NeedsDialect as error:
        if dialect is not None:
            raise MigrationError(
                f"the hash {shown(error.key)} has field deadlines, which {dialect} does not "
                "support: export for Redis 7.4, Valkey 9.0 or later"
            ) from None
        raise MigrationError(
            f"the hash {shown(error.key)} has field deadlines, for which Redis and Valkey "
            "have different formats: add --for redis or --for valkey"
        ) from None
    if not writer.holds_libraries():
        raise MigrationError(f"{dialect} does not support functions: export for Redis 7.0 or later")
    modules = [each for each in MODULE_TYPES.values() if each.name in writer.types]
    only_for_redis = [each.name for each in modules if not each.suits_valkey]
    if dialect is None and (disagreement := _disagreement(writer, only_for_redis)):
        raise MigrationError(disagreement)
    if only_for_redis and dialect is not None and dialect.startswith("valkey"):
        raise MigrationError(
            f"Valkey cannot load keys of the type {only_for_redis[0]}: export --for redis, or "
            f"delete the keys that SCAN 0 TYPE {only_for_redis[0]} lists"
        )
    writer.finish()
    exported = Exported(writer.keys, len(writer.libraries.by_name), writer.version, file.tell())
    exported.warnings += history.warnings + warnings
    readers = _readers(writer)
    exported.readers = readers.partition(", and Valkey")[0] if only_for_redis else readers
    if writer.ambiguous_keys:
        exported.warnings.append(_ambiguity_warning(writer))
    if is_importing:
        exported.warnings.append(UNFINISHED_IMPORT)
    if writer.reduced_streams:
        exported.warnings.append(
            f"The state of IDMP or XNACK is lost in {plural(writer.reduced_streams, 'stream')}; "
            "--for redis keeps it."
        )
    exported.warnings += [each.export_warning for each in modules]
    exported.indexes = len(writer.indexes)
    exported.warnings += [
        f"Only respkv import reads the file's search index. Elsewhere, run {creating_command(*each)}"
        for each in writer.indexes.items()
    ]
    return exported


def _disagreement(writer: RdbWriter, only_for_redis: list[str]) -> str:
    """Return why no one file gives the data to every server, or an empty string."""
    if only_for_redis:
        return f"only Redis loads keys of the type {only_for_redis[0]}: add --for redis"
    if writer.reduced_streams:
        return (
            f"only recent releases of Redis store the state of IDMP or XNACK, which is in "
            f"{plural(writer.reduced_streams, 'stream')}: add --for redis to keep it, or name "
            "another server, as in --for valkey-9.1, to leave it out"
        )
    if writer.ambiguous_keys:
        return (
            f"{_AMBIGUITY}, and crash on each other's form. {_affected(writer)} Name the release "
            "that will load the file, as in --for valkey-9.1 or --for redis-7.4"
        )
    return ""


def _affected(writer: RdbWriter) -> str:
    names = [shown(key) + f" in database {db}" * bool(db) for db, key in writer.ambiguous_keys]
    return f"This affects {plural(len(names), 'stream')}: {', '.join(names)}."


def _readers(writer: RdbWriter) -> str:
    if not writer.ambiguous_keys:
        return _READERS[writer.version]
    is_short = writer.dialect.has_short_back_lengths
    return (_READERS_OF_SHORT_FORM if is_short else _READERS_OF_LONG_FORM)[writer.version]


def _ambiguity_warning(writer: RdbWriter) -> str:
    if not writer.dialect.has_short_back_lengths:
        advice = (
            "Redis 8.8, Valkey 9.1 and later crash when they read such a stream from this file: "
            "for them, export with --for redis or --for valkey"
        )
    elif versions.is_valkey(writer.version):
        advice = (
            "Valkey 9.0 crashes when it reads such a stream from this file: for an older "
            "release, name it, as in --for valkey-9.0"
        )
    else:
        advice = "For an older release than Redis 8.8, name it, as in --for redis-7.4"
    return f"{_AMBIGUITY[0].upper()}{_AMBIGUITY[1:]}. {advice}. {_affected(writer)}"


@contextmanager
def new_file(path: Path, replaces: bool) -> Iterator[IO[bytes]]:
    """Open a file that only its owner can read, and that gets its name once it is durable.

    A file that is replaced keeps its owner and mode, and a symbolic link stays one.

    Raises:
        MigrationError: the file exists, or cannot be written.
    """
    temporary = ""
    try:
        _check_name(path, replaces)
        path = Path(os.path.realpath(path))
        descriptor, temporary = tempfile.mkstemp(".tmp", f"{path.name}.", path.parent)
        with open(descriptor, "w+b") as file:
            yield file
            file.flush()
            with suppress(OSError):  # there is none, or the volume does not let us choose an owner
                old = path.stat()
                os.fchown(descriptor, old.st_uid, old.st_gid)
                os.fchmod(descriptor, old.st_mode & 0o777)
            os.fsync(descriptor)
        try:
            os.link(temporary, path)  # unlike a rename, this fails if another run was faster
        except OSError:
            _check_name(path, replaces)
            os.replace(temporary, path)
        RealFileSystem().sync_directory(str(path.parent))
    except OSError as error:
        raise MigrationError(f"cannot write {path}: {error.strerror}") from None
    finally:
        with suppress(OSError):
            os.remove(temporary)


def _check_name(path: Path, replaces: bool) -> None:
    if path.exists() and not (replaces and path.is_file()):
        remedy = ", or replace it with --force" * path.is_file()
        raise MigrationError(f"{path} exists: name a new file{remedy}")
