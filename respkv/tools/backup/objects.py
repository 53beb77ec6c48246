"""The envelope of every object in a backup: a format version, records, and a checksum.

"RESPKVBK" | version u32 | (size u64 | record)... | SHA-256 of the name and all preceding bytes

The magic, the version and the checksum keep their places in all future versions, so that a newer
format can be distinguished from damage.
"""

import hashlib
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from struct import Struct
from typing import Final

from respkv.tools.backup.errors import BackupError, Damaged
from respkv.tools.backup.store.interface import Store

SPLIT_VERSION: Final = 2  # of the head of a cluster that has split
MERGED_VERSION: Final = 3  # of merged objects, and of a head that allows them
VERSION: Final = MERGED_VERSION
READ_AHEAD: Final = 8  # objects; hides the latency of a remote store
_MAGIC: Final = b"RESPKVBK"
_HEAD: Final = Struct("<8sI")
_SIZE: Final = Struct("<Q")
_CHECKSUM_BYTES: Final = 32


class NewerFormat(BackupError):
    """A later release wrote the backup."""

    def __init__(self, location: str, what: str) -> None:
        super().__init__(f"{location} has {what}, written by a newer release: upgrade respkv")


def write_object(store: Store, name: str, records: list[bytes], version: int = 1) -> int:
    """Store records as one object, and return its size."""
    parts = [_HEAD.pack(_MAGIC, version)]
    for record in records:
        parts += (_SIZE.pack(len(record)), record)
    data = b"".join([*parts, _checksum(name, parts)])
    store.put(name, data)
    return len(data)


def read_object(store: Store, name: str) -> list[bytes]:
    """Return an object's records.

    Raises:
        Damaged: the object is missing, truncated or corrupt.
        NewerFormat: this release cannot read it.
    """
    data, location = store.get(name), f"{store.url}/{name}"
    if data is None:
        raise Damaged(location, "is missing")
    end = len(data) - _CHECKSUM_BYTES
    if end < _HEAD.size:
        raise Damaged(location, f"is truncated: it has only {len(data)} bytes")
    if _checksum(name, [memoryview(data)[:end]]) != data[end:]:
        raise Damaged(location, "is corrupt or truncated: its checksum does not match")
    version = _HEAD.unpack_from(data)[1]
    if version > VERSION:
        raise NewerFormat(location, f"backup format {version}")
    records, at = [], _HEAD.size
    while at < end:
        start = at + _SIZE.size
        at = start + _SIZE.unpack_from(data, at)[0]
        records.append(data[start:at])
    return records


def read_objects(store: Store, names: Iterable[str]) -> Iterator[list[bytes]]:
    """Yield the records of each object in order, reading ahead; raises like `read_object`."""
    ahead: deque[Future[list[bytes]]] = deque()
    pool = ThreadPoolExecutor(READ_AHEAD)
    try:
        for name in names:
            ahead.append(pool.submit(read_object, store, name))
            if len(ahead) == READ_AHEAD:
                yield ahead.popleft().result()
        while ahead:
            yield ahead.popleft().result()
    finally:
        pool.shutdown(wait=False, cancel_futures=True)  # a read may be waiting out an outage


def _checksum(name: str, parts: Iterable[bytes | memoryview]) -> bytes:
    checksum = hashlib.sha256(name.encode())
    for part in parts:
        checksum.update(part)
    return checksum.digest()
