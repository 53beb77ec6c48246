"""Reads the commands of an append-only file (AOF), and the manifest of an appendonlydir."""

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import IO, Final

from respkv.base.config.tokenizer import split_words
from respkv.data.wire.run import Argv
from respkv.server.daemon.rdb_file.record import ORIGINAL_SUFFIX
from respkv.tools.migration.command_stream import CommandStream
from respkv.tools.migration.errors import BadFile
from respkv.tools.migration.files.guard import MANIFEST_SUFFIX, behind_guard, is_guard
from respkv.tools.migration.files.rdb import Progress

CHUNK_BYTES: Final = 64 << 10
MANIFEST_BYTES_MAX: Final = 1 << 20
_BASE, _INCREMENT, _OBSOLETE = b"b", b"i", b"h"
_REMEDY: Final = (
    "Keep a copy of the AOF. Then, while no server uses it, cut off its end from there with "
    "redis-check-aof --fix, which takes the manifest if the AOF has one"
)


def read_commands(
    file: IO[bytes],
    name: str,
    start: int,
    end: int,
    progressed: Progress,
    on_torn_tail: Callable[[str], None] | None = None,
) -> Iterator[Argv]:
    """Yield the commands between two offsets.

    With `on_torn_tail`, the file may end inside a command or a transaction. That one is then left
    out, and the function gets a description of it.

    Raises:
        BadFile: the file is corrupt, or has a torn tail that is not allowed.
    """
    stream, is_in_transaction = CommandStream(start), False
    complete = file.seek(start)
    held: list[Argv] = []  # of a transaction whose EXEC may be missing
    for at in range(start, end, CHUNK_BYTES):
        data = file.read(min(CHUNK_BYTES, end - at))
        try:
            commands = stream.feed(data)
        except ValueError as error:
            raise BadFile(f"{name} is corrupt {error}. {_REMEDY}") from None
        for argv, offset in commands:
            if len(argv) == 1 and argv[0].upper() in (b"MULTI", b"EXEC"):
                is_in_transaction = argv[0].upper() == b"MULTI"
            if not is_in_transaction:
                complete = offset
            elif on_torn_tail is not None:
                held.append(argv)
                continue
            if held:
                yield from held
                held.clear()
            yield argv
        progressed(len(data))
    if not is_in_transaction and stream.offset == end:
        return
    kind, offset = ("transaction", complete) if is_in_transaction else ("command", stream.offset)
    problem = f"{name} is truncated: the {kind} at offset {offset:,} is incomplete"
    if on_torn_tail is None:
        raise BadFile(f"{problem}. {_REMEDY}")
    file.seek(stream.offset)
    if stream.offset < end and file.read(1) not in (b"*", b"#"):  # Redis refuses this too
        raise BadFile(f"{name} is corrupt from offset {stream.offset:,}. {_REMEDY}")
    dropped = f"its last {end - offset:,} bytes"
    if is_in_transaction:
        dropped += f", with MULTI and {len(held) - 1:,} complete commands after it"
    on_torn_tail(f"{problem}. The import dropped {dropped}")


def files_at(path: Path, warn: Callable[[str], None] = lambda _: None) -> list[Path]:
    """Return the files to read, in order, for a file, a manifest or an appendonlydir.

    Behind a guard they are those that Redis left, and `warn` gets a warning.

    Raises:
        BadFile, OSError: there is no single manifest, or it cannot be read.
    """
    if path.is_dir():
        manifests = [each for each in path.glob("*.manifest") if not each.name.startswith("temp-")]
        if len(manifests) != 1:
            patterns = ("*.manifest", "*/*.manifest", "*.aof", "*.rdb")
            found = [str(each) for pattern in patterns for each in sorted(path.glob(pattern))]
            raise BadFile(
                f"{path} is not an appendonlydir with one manifest: name "
                + (" or ".join(found[:5]) or "an RDB file or an appendonlydir")
            )
        path = manifests[0]
    if not is_guard(path):
        is_manifest = path.name.removesuffix(ORIGINAL_SUFFIX).endswith(MANIFEST_SUFFIX)
        return _listed_files(path) if is_manifest else [path]
    stale = f"respkv has run in the directory of {path}"
    current = "For respkv's data, import the RDB file that its last save or stop wrote"
    if (original := behind_guard(path)) is None:
        raise BadFile(f"{stale}, and Redis' AOF is no longer there. {current}")
    warn(f"{stale}, and the AOF lacks any writes that it took. {current}")
    return files_at(original)


def _listed_files(manifest: Path) -> list[Path]:
    with manifest.open("rb") as file:
        lines = file.read(MANIFEST_BYTES_MAX).removeprefix(b"\xef\xbb\xbf").splitlines()
    files: dict[bytes, list[Path]] = {_BASE: [], _INCREMENT: [], _OBSOLETE: []}
    for number, line in enumerate(lines, 1):
        if line.strip() and not line.startswith(b"#"):
            words = split_words(line) or []
            fields = dict(zip(words[::2], words[1::2], strict=False))
            name, kind = os.fsdecode(fields.get(b"file", b"")), fields.get(b"type", b"")
            if kind not in files or not name or "\0" in name or name != os.path.basename(name):
                raise BadFile(f"line {number} of {manifest} is malformed: copy the directory again")
            files[kind].append(manifest.with_name(name))
    listed = files[_BASE] + files[_INCREMENT]
    if not listed or len(files[_BASE]) > 1 or len(set(listed)) < len(listed):
        raise BadFile(f"{manifest} lists no file, or too many: copy the directory again")
    return listed
