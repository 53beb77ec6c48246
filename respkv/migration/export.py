"""`respkv export`: replays a history as a restore does, and writes it as an RDB file."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

from respkv.admin.formatting import plural
from respkv.backup.capture.base import create_backup
from respkv.backup.catalog import read_catalog
from respkv.backup.history.cut import Cut
from respkv.backup.history.replay import replay
from respkv.backup.history.source import History
from respkv.backup.history.stored import StoredHistories
from respkv.backup.progress import progress_bar
from respkv.backup.restore import UNFINISHED_IMPORT
from respkv.backup.scratch import scratch_directory
from respkv.backup.store import open_store
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshots.rdb_writer import NeedsDialect, RdbWriter
from respkv.log.filesystem import RealFileSystem
from respkv.migration.errors import MigrationError, shown
from respkv.migration.unsupported import JSON_TYPE
from respkv.remote.indexes import creating_command
from respkv.remote.target import Target


@dataclass
class Exported:
    """What a file holds."""

    keys: int
    libraries: int
    version: int
    bytes: int
    indexes: int = 0
    warnings: list[str] = field(default_factory=list)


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
        raise MigrationError(
            f"the hash {shown(error.key)} has field deadlines, for which Redis and Valkey "
            "have different formats: add --for redis or --for valkey"
        ) from None
    writer.finish()
    exported = Exported(writer.keys, len(writer.libraries.by_name), writer.version, file.tell())
    exported.warnings += history.warnings + warnings
    if is_importing:
        exported.warnings.append(UNFINISHED_IMPORT)
    if writer.reduced_streams:
        exported.warnings.append(
            f"The state of IDMP or XNACK is lost in {plural(writer.reduced_streams, 'stream')}; "
            "--for redis keeps it."
        )
    if JSON_TYPE in writer.types:
        exported.warnings.append("The file has JSON documents, so a server needs its JSON module.")
    exported.indexes = len(writer.indexes)
    exported.warnings += [
        f"Only respkv import reads the file's search index. Elsewhere, run {creating_command(*each)}"
        for each in writer.indexes.items()
    ]
    return exported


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
            with suppress(FileNotFoundError, PermissionError):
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
