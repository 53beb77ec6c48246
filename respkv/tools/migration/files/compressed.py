"""Opens a file for the readers, which seek. A compressed one becomes a temporary file first."""

import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import ModuleType
from typing import IO

import cramjam

from respkv.server.daemon.rdb_file.compression import ENVELOPE_BYTES, MAGIC, codec_of
from respkv.tools.backup.scratch import scratch_directory
from respkv.tools.migration.errors import BadFile, MigrationError
from respkv.tools.migration.files.rdb import REMEDY


@contextmanager
def open_plain(path: Path, scratch: str = "") -> Iterator[IO[bytes]]:
    """Yield the uncompressed contents. `scratch` is the directory for them, in place of TMPDIR.

    Raises:
        BadFile: the compressed data is damaged, or has an unknown format.
        MigrationError: there is no room for the contents.
        OSError: the file cannot be read.
    """
    with path.open("rb") as file:
        envelope = file.read(ENVELOPE_BYTES)
        if not envelope.startswith(MAGIC):
            file.seek(0)
            yield file
        elif codec := codec_of(envelope):
            with _decompressed(file, codec, path, scratch) as plain:
                yield plain
        elif len(envelope) < ENVELOPE_BYTES:
            raise BadFile(f"{path} is truncated: it ends within its header. {REMEDY}")
        else:
            raise BadFile(
                f"{path} is corrupt, or has a compression that this release of respkv cannot read "
                f"(header {envelope.hex()}). Let Valkey write it again with rdbcompression yes"
            )


def _decompressed(file: IO[bytes], codec: ModuleType, path: Path, scratch: str) -> IO[bytes]:
    """cramjam streams only between files that it may write to, so the frame is copied first."""
    directory = scratch or scratch_directory()
    with ExitStack() as on_failure:
        try:
            plain, output = _temporary_file(directory)
            on_failure.enter_context(plain)
            frame, source = _temporary_file(directory)
            with frame:
                shutil.copyfileobj(file, frame)
                frame.flush()
                codec.decompress_into(source, output)
        except (OSError, cramjam.DecompressionError) as error:
            if not (isinstance(error, OSError) or "(os error " in str(error)):
                raise BadFile(f"{path} is corrupt or truncated ({error}). {REMEDY}") from None
            remedy = "free some space there" if scratch else "set TMPDIR to one with enough space"
            raise MigrationError(
                f"cannot decompress {path} into the directory {directory}: {error}; {remedy}"
            ) from None
        on_failure.pop_all()
    return plain


def _temporary_file(directory: str) -> tuple[IO[bytes], cramjam.File]:
    """Return two handles of a file that disappears with them, even if the process is killed."""
    file = tempfile.NamedTemporaryFile(dir=directory)  # noqa: SIM115
    handle = cramjam.File(file.name)
    if os.name == "posix":  # Windows deletes it when it is closed
        os.unlink(file.name)
    return file, handle
