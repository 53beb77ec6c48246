"""A queue of received bytes on disk, so that a slow target does not fill the source's buffer."""

import tempfile
import threading
from collections import deque
from contextlib import suppress
from struct import Struct
from typing import IO, Final

from respkv.tools.backup.scratch import scratch_directory
from respkv.tools.migration.errors import MigrationError

SEGMENT_BYTES: Final = 32 << 20  # disk space is freed in these steps
_HEAD: Final = Struct("<qI")  # the time of arrival, and the size


def no_space(error: OSError) -> MigrationError:
    """Return the error for a temporary file that cannot be written."""
    return MigrationError(
        f"cannot write a temporary file in {scratch_directory()}: {error.strerror}; set TMPDIR "
        "to a directory with more space"
    )


class _Segment:
    def __init__(self) -> None:
        self.file: IO[bytes] = tempfile.TemporaryFile(dir=scratch_directory())  # noqa: SIM115
        self.written = 0
        self.read = 0


class Spool:
    """Chunks with their times, from one thread to another."""

    def __init__(self) -> None:
        self._segments: deque[_Segment] = deque()
        self._changed = threading.Condition()
        self._chunks = 0
        self.oldest_ms = 0  # no chunk in the queue has arrived before this; 0: it is empty
        self._failure: MigrationError | None = None

    def put(self, time_ms: int, data: bytes) -> None:
        """Append a chunk.

        Raises:
            MigrationError: the disk is full.
        """
        with self._changed:
            try:
                if not self._segments or self._segments[-1].written >= SEGMENT_BYTES:
                    self._segments.append(_Segment())
                last = self._segments[-1]
                last.file.seek(last.written)
                last.written += last.file.write(_HEAD.pack(time_ms, len(data)) + data)
                last.file.flush()
            except OSError as error:
                self._chunks = 0  # the file's buffer is unusable
                raise no_space(error) from None
            self._chunks += 1
            self.oldest_ms = self.oldest_ms or time_ms
            self._changed.notify()

    def fail(self, error: MigrationError) -> None:
        """End the queue: `take` raises this after the last chunk."""
        with self._changed:
            self._failure = error
            self._changed.notify()

    def take(self, bytes_max: int, seconds: float) -> list[tuple[int, bytes]]:
        """Return the next chunks, of about `bytes_max` at most; none if none arrives in time."""
        chunks = []
        with self._changed:
            self._changed.wait_for(lambda: self._chunks or self._failure, seconds)
            if self._failure and not self._chunks:
                raise self._failure
            while self._chunks and bytes_max > 0:
                first = self._segments[0]
                first.file.seek(first.read)
                time_ms, size = _HEAD.unpack(first.file.read(_HEAD.size))
                chunks.append((time_ms, first.file.read(size)))
                first.read += _HEAD.size + size
                if first.read >= SEGMENT_BYTES:
                    self._segments.popleft().file.close()
                self._chunks -= 1
                self.oldest_ms = time_ms if self._chunks else 0
                bytes_max -= size
        return chunks

    def close(self) -> None:
        """Delete the files."""
        while self._segments:
            with suppress(OSError):  # of a full disk, again
                self._segments.pop().file.close()
