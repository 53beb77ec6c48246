"""Planted bugs in packed values, and in the freeing of caches and clients."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "packing forgets a set's high-water mark",
        "data/keyspace/types/set.py",
        [("_packed(items, self.peak_entries, ", "_packed(items, len(items), ")],
        simulation="tests data",
    ),
    PlantedBug(
        "packed value is changed after it was unpacked",
        "data/commands/lists.py",
        [("source if key == source_key else _lookup_any(", "_lookup_any(")],
        test="tests/data/keyspace/test_packing.py::test_a_list_that_gets_hot_while_it_rotates_stays_whole",
    ),
    PlantedBug(
        "log cache is never evicted",
        "replication/replica/replica.py",
        [("if self.raft.log.cached_bytes > share:", "if False:")],
        scenario="lagging-follower",
    ),
    PlantedBug(
        "EVAL scripts are never evicted",
        "data/scripts/cache.py",
        [("if len(self._evictable) > EVAL_SCRIPTS_MAX:", "if False:")],
        test="tests/replication/cluster/test_caches.py",
    ),
    PlantedBug(
        "closed blocked client is never freed",
        "server/node/node.py",
        [
            (
                "        self._closing_when_answered.pop(client.id, None)\n        if self.clients.pop(",
                "        if self.clients.pop(",
            )
        ],
        test="tests/ageing/test_cycles.py::test_clients_leave_nothing[replicated-connections]",
    ),
]
