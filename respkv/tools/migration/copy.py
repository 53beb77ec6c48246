"""One-time imports: of files, and of a running server by SCAN. An interrupted one starts over."""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from pathlib import Path
from typing import IO, Any, Final

from respkv.data.wire.run import Argv
from respkv.tools.admin.formatting import shown
from respkv.tools.backup.progress import progress_bar
from respkv.tools.migration.errors import BadFile, ImportEnded, MigrationError
from respkv.tools.migration.files.aof import files_at, read_commands
from respkv.tools.migration.files.compressed import open_plain
from respkv.tools.migration.files.rdb import KeyRecord, Progress, RdbFile
from respkv.tools.migration.inventory import Inventory
from respkv.tools.migration.key_reader import KeyReader
from respkv.tools.migration.server import ALL_SLOTS, Server, time_ms_of
from respkv.tools.migration.sizes import in_groups
from respkv.tools.migration.target.batches import Batches
from respkv.tools.migration.target.deployment import (
    NO_OFFSET,
    Deployment,
    Request,
    is_position_error,
)
from respkv.tools.migration.target.translation import Translator
from respkv.tools.migration.target.writes import (
    write_command,
    write_indexes,
    write_keys,
    write_libraries,
)
from respkv.tools.migration.unsupported import Unsupported, refused_kind, unsupported_kind
from respkv.tools.remote.capacity import EVICTED, EvictionWatch, count_keys, node_infos
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.errors import FLUSHALL_ADVICE
from respkv.tools.remote.indexes import Definitions, read_indexes

INCOMPLETE: Final = (
    "The import is incomplete, so the target refuses writes: run the same command again, or empty "
    f"the target with {FLUSHALL_ADVICE}."
)
UNREAD_INDEXES: Final = (
    "the search indexes in the snapshot are not imported{}: create them again with FT.CREATE, or "
    "import from the running server"
)

type NewBar = Callable[[str, int, str], Any]  # like `progress_bar`


class _File:
    """An open file with a snapshot, commands, or both. What is appended later is not read."""

    def __init__(self, file: IO[bytes], path: Path) -> None:
        self.size = os.fstat(file.fileno()).st_size
        self.time_ms = path.stat().st_mtime_ns // 1_000_000
        self.libraries: list[bytes] = []
        self.indexes: Definitions = {}
        self.foreign_indexes: list[bytes] = []
        self.has_unread_indexes = False
        self.is_from_valkey = False
        self._file = file
        self._name = str(path)
        first = file.read(1)
        self._has_snapshot = first not in (b"*", b"#") if first else path.suffix != ".aof"
        self.commands_at = 0  # known once `records` has ended
        self.may_be_torn = False
        self.torn_tail = ""  # what `commands` has left out

    def records(self, unsupported: Unsupported, progressed: Progress) -> Iterator[KeyRecord]:
        if self._has_snapshot:
            rdb = RdbFile(self._file, self._name, unsupported)
            yield from rdb.records(progressed)
            self.libraries, self.is_from_valkey = rdb.libraries, rdb.is_from_valkey
            self.indexes, self.has_unread_indexes = rdb.indexes, rdb.has_unread_indexes
            self.foreign_indexes = list(rdb.foreign_indexes)
            self.commands_at = rdb.end if rdb.has_tail else self.size

    def commands(self, progressed: Progress) -> Iterator[Argv]:
        on_torn_tail = self._note_torn_tail if self.may_be_torn else None
        return read_commands(
            self._file, self._name, self.commands_at, self.size, progressed, on_torn_tail
        )

    def _note_torn_tail(self, description: str) -> None:
        self.torn_tail = description


def import_files(
    paths: list[Path],
    deployment: Deployment,
    request: Request,
    is_dry_run: bool,
    report: Callable[[Inventory], None],
    new_bar: NewBar = progress_bar,
    allows_torn_tail: bool = False,
    scratch: str = "",
) -> Inventory:
    """Check all files, report what they hold, and then write it.

    `allows_torn_tail` is Redis' `aof-load-truncated`, and applies only to the last file. `scratch`
    is the directory for decompressed files, in place of TMPDIR.

    Raises:
        ToolError, ErrorReply: the import failed.
    """
    with ExitStack() as resources:
        try:
            warnings: list[str] = []
            listed = [each for path in paths for each in files_at(path, warnings.append)]
            files = [_opened(each, resources, scratch) for each in listed]
            files[-1].may_be_torn = allows_torn_tail
            deployment.check_usable(request)
            inventory = _inspect(files, deployment, request, new_bar)
            inventory.warnings += warnings
            if inventory.commands and len(paths) > 1:
                raise MigrationError("an AOF cannot be combined with others: import RDB files")
            report(inventory)
            inventory.check(deployment)
            if not is_dry_run:
                with _importing(deployment, request, inventory) as batches:
                    _write(files, batches, inventory, new_bar, replaces=len(paths) > 1)
        except BrokenPipeError:
            raise
        except OSError as error:
            raise BadFile(f"cannot read {error.filename or paths[0]}: {error.strerror}") from None
    return inventory


def _opened(path: Path, resources: ExitStack, scratch: str) -> _File:
    if path.exists() and not path.is_file():
        raise BadFile(f"{path} is not a regular file, and must be read twice: save it to one")
    return _File(resources.enter_context(open_plain(path, scratch)), path)


def _inspect(
    files: list[_File], deployment: Deployment, request: Request, new_bar: NewBar
) -> Inventory:
    inventory = Inventory(request, time_ms_of(deployment.router.call(b"TIME")))
    doubts = Unsupported()  # reported after the replay, which finds more of them
    with new_bar("checking", sum([file.size for file in files]), "B") as bar:
        for file in files:
            inventory.add(file.records(inventory.unsupported, bar.update))
            inventory.libraries += len(file.libraries)
            inventory.add_indexes(file.indexes, deployment)
            translator = _translator(files, deployment, request, inventory.unsupported, doubts)
            for argv in file.commands(bar.update):
                inventory.commands += bool(translator.translate(argv, file.time_ms))
    if files[-1].torn_tail:
        inventory.warnings.append(files[-1].torn_tail)
    names = ", ".join(sorted({shown(name) for file in files for name in file.foreign_indexes}))
    if names or any([file.has_unread_indexes for file in files]):
        inventory.warnings.append(UNREAD_INDEXES.format(names and f" ({names})"))
    if inventory.commands:  # they may extend a deadline, so every key is written
        inventory.expired = inventory.expired_ms = 0
    return inventory


def _write(
    files: list[_File], batches: Batches, inventory: Inventory, new_bar: NewBar, replaces: bool
) -> None:
    skipped = Unsupported()  # reported already
    doubts = Unsupported()
    with new_bar("importing", sum([file.size for file in files]), "B") as bar:
        for file in files:
            write_keys(batches, file.records(skipped, bar.update), inventory.expired_ms, replaces)
            write_libraries(batches, file.libraries)
            if file.indexes:
                write_indexes(batches, inventory.indexes)
            translator = _translator(files, batches.deployment, batches.request, skipped, doubts)
            for argv in file.commands(bar.update):
                writes = translator.translate(argv, file.time_ms)
                write_command(batches, translator, writes, NO_OFFSET)
    if doubts.counts:
        inventory.warnings.append(doubts.warning())


def _translator(
    files: list[_File],
    deployment: Deployment,
    request: Request,
    unsupported: Unsupported,
    doubts: Unsupported,
) -> Translator:
    """Only a snapshot names the server, so commands without one count as those of Redis."""
    is_from_valkey = any([file.is_from_valkey for file in files])
    return Translator(deployment, request, unsupported, doubts, not is_from_valkey, is_from_valkey)


def import_by_scan(
    server: Server, deployment: Deployment, request: Request, is_dry_run: bool
) -> Inventory:
    """Copy each key as it is when the scan reaches it; return what was copied.

    Raises:
        ToolError, ErrorReply: the import failed.
    """
    inventory = Inventory(request)
    with closing(KeyReader(server)) as reader:
        deployment.check_usable(request)
        inventory.warnings += reader.warnings()
        counts = reader.databases()
        for db in list(counts):
            if deployment.database_for(db, request) is None:
                inventory.left_out += counts.pop(db)
        codes = reader.libraries()
        inventory.libraries = len(codes or ())
        if codes is None:
            inventory.unsupported.add("functions, because the source refuses FUNCTION DUMP")
        inventory.add_indexes(reader.indexes(), deployment)
        parts = reader.index_parts(inventory.indexes)
        inventory.add_index_parts(parts.by_index)
        inventory.warnings += parts.warnings(server)
        if is_dry_run:
            for records in _scanned(reader, counts, inventory.unsupported):
                inventory.add(records)
        inventory.check(deployment)
        if not is_dry_run:
            with _importing(deployment, request, inventory) as batches:
                for records in _scanned(reader, counts, inventory.unsupported):
                    if inventory.unsupported.counts and not request.skips_unsupported:
                        raise MigrationError(inventory.unsupported.refusal())
                    inventory.add(records)
                    write_keys(batches, records, replaces=True)
                write_libraries(batches, codes or [])
                write_indexes(batches, inventory.indexes)
    return inventory


def _scanned(
    reader: KeyReader, counts: dict[int, int], unsupported: Unsupported
) -> Iterator[list[KeyRecord]]:
    with progress_bar("scanning", sum(counts.values()), " keys") as bar:
        for db in counts:
            reader.select(db)
            for keys in (each for page in reader.scan() for each in in_groups(reader.sizes(page))):
                records = []
                for key, (payload, deadline_ms) in reader.dump(keys).items():
                    if (kind := unsupported_kind(payload)) or (
                        kind := refused_kind(value := reader.value_of(key, payload))
                    ):
                        unsupported.add(kind, key)
                    else:
                        records.append((db, key, value, deadline_ms, len(payload)))
                yield records
                bar.update(len(keys))


@contextmanager
def _importing(deployment: Deployment, request: Request, inventory: Inventory) -> Iterator[Batches]:
    """Open the import, without the keys of an unfinished run; close it unless the body fails."""
    deployment.check_usable(request)  # again: checking the source may have taken minutes
    batches = Batches(deployment, ALL_SLOTS, request)
    evictions = EvictionWatch(partial(node_infos, deployment.router))
    try:
        batches.open(deployment.resume())
    except MigrationError:
        batches.withdraw()
        raise
    try:
        try:
            if batches.may_have_keys:
                own = read_indexes(deployment.router.call)  # the user may have created them
                batches.start_over()
                write_indexes(batches, own or {})
            yield batches
            batches.flush()
            if evictions.has_evicted():
                raise MigrationError(EVICTED)
            if (
                not inventory.commands
                and (fewer := inventory.databases.total() - count_keys(deployment.router)) > 0
            ):
                inventory.warnings.append(
                    f"{fewer:,} of the keys came more than once, and the last value has "
                    "overwritten the others"
                )
            batches.finish()
        except ErrorReply as refusal:
            if is_position_error(refusal):
                batches.check_open()  # names the cause
            raise
    except ImportEnded:
        raise  # clients may be using the target, so FLUSHALL is bad advice
    except BaseException as error:
        error.add_note(INCOMPLETE)
        raise
