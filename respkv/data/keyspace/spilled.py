"""Strings that wait in a file of their own, because they would take too much memory.

The file is neither synced nor part of a checkpoint. It goes with its object, or at the next start.
"""

import errno
import weakref

from respkv.data.keyspace.strings.packed import pack_counted, unpack_counted
from respkv.data.keyspace.types.values import PIECE_BYTES
from respkv.data.log.damage import LogDamaged
from respkv.data.storage.chunk_files import read_file, write_scratch_file
from respkv.data.storage.volume import ATTACHMENT, FileSet


class SpilledStrings:
    """A list of strings on disk. The constructor raises OSError if it cannot write them."""

    def __init__(self, file_set: FileSet, strings: list[bytes]) -> None:
        self._volume = file_set.volume
        self._name = file_set.new_name(ATTACHMENT)
        self._is_single = len(strings) == 1  # it may be huge, so it is not copied to be packed
        weakref.finalize(self, file_set.release, [self._name])
        data = strings[0] if self._is_single else pack_counted(strings)
        pieces = (data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES))
        write_scratch_file(self._volume, self._name, pieces)

    def read(self) -> list[bytes]:
        """Return the strings.

        Raises:
            OSError: the file is damaged. The checkpoint and the log still have them.
        """
        try:
            data = b"".join(read_file(self._volume, self._name))
        except LogDamaged as damage:
            raise OSError(errno.EIO, str(damage)) from None
        return [data] if self._is_single else unpack_counted(data, 0)
