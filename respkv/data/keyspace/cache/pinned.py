"""The values of a database that are never evicted, because no record can stand for them."""

from struct import pack

from respkv.data.keyspace.cache.attachments import attachment_chunks
from respkv.data.keyspace.cache.cached_key import CachedKey, KeyList
from respkv.data.keyspace.cache.value_records import (
    ATTACHED,
    PAGED,
    WEIGHT_BYTES,
    encode,
    needs_attachment,
)
from respkv.data.keyspace.types.values import Container, Value
from respkv.data.storage.checkpoint import Checkpoint


def paged_head(value: Container) -> bytes:
    """Return the number of a value's subtables u32, two numbers u64 for each, and its `head`."""
    numbers = [at for each in value.subtables() for at in (each.number, each.last_page)]
    return pack(f"<I{len(numbers)}Q", len(numbers) // 2, *numbers) + value.head()


class Pinned:
    """The pinned keys of a `KeyCache`, and their attachments. Only a checkpoint writes them."""

    def __init__(self) -> None:
        self.paged = KeyList()  # only their heads are in memory, but `size` includes the elements
        self.whole = KeyList()
        self.heads: dict[bytes, int] = {}  # the memory of each paged value outside cache and index
        self.files: dict[bytes, str] = {}  # the attachments of clean or lost values, by key
        self.saved_positions: set[int] = set()  # which the last checkpoint must preload
        self.is_portable: bool = True  # the opened checkpoint may have paged values as whole dumps
        self._checkpoint: Checkpoint | None = None
        self._attached_now: list[bytes] = []  # by that checkpoint
        self._strings: dict[int, tuple[Value, str]] = {}  # their files by id(): COPY shares strings

    def begin_checkpoint(self, checkpoint: Checkpoint) -> None:
        """Let a checkpoint keep the present attachments, and take the new ones."""
        self._checkpoint, self.is_portable = checkpoint, False
        self.saved_positions = {cached.position for cached in self.paged.keys + self.whole.keys}
        for name in self.files.values():
            checkpoint.keep(name)
        for cached in self.whole.keys:
            if isinstance(cached.value, bytes) and cached.key in self.files:
                self._strings[id(cached.value)] = cached.value, self.files[cached.key]

    def save(self, cached: CachedKey) -> tuple[int, bytes]:
        """Return the kind and the payload for a pending value, and attach it if necessary."""
        checkpoint, value, size = self._checkpoint, cached.value, cached.size - len(cached.key)
        weight = size.to_bytes(WEIGHT_BYTES, "little")
        self.saved_positions.add(cached.position)
        if isinstance(value, Container) and value.is_paged():
            return PAGED, weight + bytes([value.type_code]) + paged_head(value)
        if not needs_attachment(value, size):
            return encode(value)
        assert checkpoint is not None
        if id(value) in self._strings:
            name = self._strings[id(value)][1]
        else:
            name = checkpoint.attach(attachment_chunks(value, checkpoint.on_close))
        if isinstance(value, bytes):
            self._strings[id(value)] = value, name
        self.files[cached.key] = name
        self._attached_now.append(cached.key)
        return ATTACHED, weight + name.encode()

    def end_checkpoint(self) -> list[bytes]:
        """Forget the checkpoint, and return the keys that it has attached."""
        keys = self._attached_now
        self._checkpoint, self._attached_now, self._strings = None, [], {}
        return keys
