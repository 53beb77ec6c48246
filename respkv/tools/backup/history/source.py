"""The history of a deployment, as a backup or a set of data directories holds it."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import cached_property

from respkv.base.entry import Entry
from respkv.base.steps import Steps
from respkv.data.keyspace.cache.backing import Backing
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import Layout
from respkv.tools.backup.log_range import LogRange, split_step


@dataclass
class PartitionHistory:
    """One partition's base state and the entries after it. Each call reads them from the start."""

    number: int
    log_range: LogRange
    loading: Callable[[Backing], Steps[Keyspace]]  # only if the base is not the empty state
    read_entries: Callable[[], Iterator[Entry]]
    is_inherited: bool = False  # instead of `loading`, a split in its parent's log gives the base

    def entries(self) -> Iterator[Entry]:
        """Yield the entries as the replicas applied them: poison entries have no payload."""
        voids = set(self.log_range.voids)
        for entry in self.read_entries():
            yield entry.without_payload() if entry.index in voids else entry

    @cached_property
    def splits(self) -> dict[int, int]:
        """By child, the index of the last entry that tries to finish its split."""
        found, child = {}, 0
        for entry in self.entries():
            if (step := split_step(entry)) == b"BEGIN":
                child = int(entry.payload.split()[-1]) - 1
            elif step and child:
                found[child] = entry.index
        return found


@dataclass
class History:
    """Partitions whose checksums have been verified. Times are Unix milliseconds."""

    origin: str  # names the source in messages
    partitions: list[PartitionHistory]
    layout: Layout  # of the deployment at the end; some may be missing from `partitions`
    databases: int  # the count before the first snapshot
    start_ms: int
    end_ms: int
    skew_ms: int | None  # the most by which the leaders' clocks differed; None: not measured
    has_password: bool = False  # whether the source is known to have required one
    warnings: list[str] = field(default_factory=list)
