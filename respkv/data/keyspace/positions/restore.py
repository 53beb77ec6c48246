"""Which run of `respkv restore` may write to one partition; see `respkv/tools/backup/DESIGN.md`."""

from typing import Final

from respkv.data.keyspace.strings.packed import pack_items, unpack_items

TEMPORARY_PREFIX: Final = b"respkv:restore:{"  # of the keys under which large values are built
FINISHED: Final = b"the restore has finished"


class RestoreState:
    """The latest run. It stays after its end, so that an earlier run can never write again."""

    def __init__(self, run: bytes = b"") -> None:
        self.run = run
        self.outcome = b""  # why the run may not write any more
        self.serial = 0  # of the last batch
        self.existing = 0  # how many of its keys were there already
        self.evicted = 0  # how many keys of any origin were evicted during the run
        self.temporary = b""  # the key of a half-built value
        self.temporary_db = 0

    def is_open(self) -> bool:
        """Return whether the run may write."""
        return bool(self.run) and not self.outcome

    def version(self) -> bytes:
        """Return a value that changes whenever a run begins or ends."""
        return self.run + b"." if self.outcome else self.run

    def close(self, outcome: bytes) -> None:
        """End the run, unless it has ended."""
        if self.is_open():
            self.outcome = outcome

    def note_flush(self) -> None:
        """End the run, whose keys may be gone."""
        self.close(b"the target was flushed during the restore")

    def note_eviction(self, count: int) -> None:
        """Count evicted keys."""
        if self.is_open():
            self.evicted += count

    def dump(self) -> bytes:
        """Return the snapshot chunk: B, then the seven fields as packed strings."""
        numbers = [self.serial, self.existing, self.evicted, self.temporary_db]
        words = [self.run, self.outcome, self.temporary]
        return b"B" + pack_items(words + [b"%d" % number for number in numbers])

    def load(self, chunk: bytes) -> None:
        """Adopt the state that `dump` returned."""
        words = unpack_items(chunk, 1, 7)
        self.run, self.outcome, self.temporary = words[:3]
        self.serial, self.existing, self.evicted, self.temporary_db = [int(n) for n in words[3:]]
