"""What a source holds, found before anything is written: keys, memory, and what cannot be imported."""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any, Final

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.values import Neutral
from respkv.data.keyspace.type_table.table import value_of
from respkv.data.keyspace.types.memory_estimate import DEADLINE_BYTES, KEY_BYTES, memory_of
from respkv.data.keyspace.types.packed import packed_if_small
from respkv.tools.admin.formatting import megabytes, shown
from respkv.tools.migration.errors import MigrationError
from respkv.tools.migration.files.rdb import KeyRecord
from respkv.tools.migration.target.deployment import Deployment, Request
from respkv.tools.migration.target.indexes import CREATE, can_run
from respkv.tools.migration.unsupported import Unsupported
from respkv.tools.remote.capacity import exceeded_maxmemory
from respkv.tools.remote.indexes import Definitions, is_same_index, read_indexes

SAMPLED_EVERY: Final = 31  # containers; a prime, so that a pattern in the data does not bias it


class Inventory:
    """Counts the keys of snapshots. Those with a deadline up to `expired_ms` are not imported."""

    def __init__(self, request: Request, expired_ms: int = 0) -> None:
        self.expired_ms = expired_ms
        self.databases: Counter[int] = Counter()  # the keys to import
        self.expired = 0
        self.left_out = 0  # by --db
        self.libraries = 0
        self.indexes: Definitions = {}  # those that the target can take
        self.commands = 0  # of an AOF, after its snapshot
        self.memory_bytes = 0
        self.unsupported = Unsupported()
        self.warnings: list[str] = []
        self._request = request
        # By type and magnitude of the encoded size: how many were seen, and the last sample's memory
        self._samples: dict[tuple[str, int], list[int]] = {}

    def add(self, records: Iterable[KeyRecord]) -> None:
        """Count keys."""
        only_db, databases, memory = self._request.only_db, dict(self.databases), 0
        for db, key, value, deadline_ms, size in records:
            if only_db is not None and db != only_db:
                self.left_out += 1
                continue
            if deadline_ms:
                if deadline_ms <= self.expired_ms:
                    self.expired += 1
                    continue
                memory += DEADLINE_BYTES
            databases[db] = databases.get(db, 0) + 1
            if value[0] == "string":
                memory += KEY_BYTES + len(key) + len(value[1])
            else:
                memory += self._container_bytes(key, value, size)
        self.databases = Counter(databases)
        self.memory_bytes += memory

    def add_indexes(self, indexes: Definitions | None, deployment: Deployment) -> None:
        """Note the source's search indexes; None if it does not reveal them."""
        if self._request.only_db not in (None, 0):
            return
        if indexes is None:
            self.unsupported.add("search indexes, because the source refuses FT._LIST or FT.INFO")
        own = (indexes and read_indexes(deployment.router.call)) or {}
        for name, arguments in (indexes or {}).items():
            if can_run([CREATE, name, *arguments], self.unsupported):
                self.indexes[name] = arguments
                if not is_same_index(arguments, own.get(name, arguments)):
                    self.warnings.append(f"the search index {shown(name)} replaces the target's")

    def add_index_parts(self, *sources: Mapping[bytes, Iterable[str]]) -> None:
        """Count the parts of `indexes` that their definitions omit, and that are therefore lost."""
        for name in self.indexes:
            for part in sorted({part for parts in sources for part in parts.get(name, ())}):
                self.unsupported.add(f"{part} in search indexes", name)

    def _container_bytes(self, key: bytes, value: Neutral, size: int) -> int:
        sample = self._samples.setdefault((value[0], size.bit_length()), [0, 0])
        if sample[0] < SAMPLED_EVERY or sample[0] % SAMPLED_EVERY == 0:
            try:
                sample[1] = memory_of(key, packed_if_small(value_of(value)))
            except BadDataFormat:
                raise MigrationError(
                    f"the key {shown(key)} is corrupt, as it has an element twice: delete it at "
                    "the source"
                ) from None
        sample[0] += 1
        return sample[1]

    def check(self, deployment: Deployment) -> None:
        """Raise MigrationError with every reason why the target cannot take the data."""
        problems = []
        try:
            deployment.database_for(max(self.databases, default=0), self._request)
        except MigrationError as error:
            problems.append(str(error))
        if self.unsupported.counts and not self._request.skips_unsupported:
            problems.append(self.unsupported.refusal())
        if limit := exceeded_maxmemory(deployment.router, self.memory_bytes):
            problems.append(
                f"the data needs about {megabytes(self.memory_bytes)} of memory, and the target's "
                f"maxmemory is {megabytes(limit)}: raise it"
            )
        if problems:
            raise MigrationError(". Also, ".join(problems))

    def fields(self) -> dict[str, Any]:
        """Return the counts for --json."""
        return {
            "keys": self.databases.total(),
            "databases": {str(db): keys for db, keys in sorted(self.databases.items())},
            "expired": self.expired,
            "left_out": self.left_out,
            "libraries": self.libraries,
            "indexes": len(self.indexes),
            "commands": self.commands,
            "memory_bytes": self.memory_bytes,
            "unsupported": dict(self.unsupported.counts),
            "warnings": self.warnings,
        }

    def describe(self) -> str:
        """Return the counts as lines of text."""
        databases = [f"{keys:,} in database {db}" for db, keys in sorted(self.databases.items())]
        memory = f"about {megabytes(self.memory_bytes)} for each replica"
        rows = {
            "Keys": ", ".join(databases) or "none",
            "Memory needed": memory + ", before the commands of the AOF" * bool(self.commands),
            "Commands of the AOF": self.commands and f"{self.commands:,}",
            "Function libraries": self.libraries,
            "Search indexes": len(self.indexes),
            "Expired keys, left out": self.expired and f"{self.expired:,}",
            "Keys of other databases, left out": self.left_out and f"{self.left_out:,}",
            "Unsupported": self.unsupported.describe(),
        }
        return "\n".join([f"{name}: {value}" for name, value in rows.items() if value])
