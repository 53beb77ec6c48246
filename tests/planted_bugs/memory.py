"""Planted bugs in cache eviction, in packed values, and in snapshots under memory or CPU pressure."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "packing forgets a set's high-water mark",
        "keyspace/packed/set.py",
        [("_packed(members, set_.peak_entries, ", "_packed(members, len(members), ")],
        simulation="tests data",
    ),
    PlantedBug(
        "packed value is changed after it was unpacked",
        "commands/lists.py",
        [("source if key == source_key else _lookup_any(", "_lookup_any(")],
        test="tests/keyspace/test_packing.py::test_a_list_that_gets_hot_while_it_rotates_stays_whole",
    ),
    PlantedBug(
        "log cache is never evicted",
        "replica/replica.py",
        [("if self.raft.log.cached_bytes > share:", "if False:")],
        scenario="lagging-follower",
    ),
    PlantedBug(
        "entries applied during a live snapshot",
        "replica/replica.py",
        [(" or self.is_paused:", ":")],
    ),
    PlantedBug(
        "EVAL scripts are never evicted",
        "scripts/cache.py",
        [("if len(self._evictable) > EVAL_SCRIPTS_MAX:", "if False:")],
        test="tests/cluster/test_caches.py",
    ),
    PlantedBug(
        "closed blocked client is never freed",
        "node/node.py",
        [
            (
                "        self._closing_when_answered.pop(client.id, None)\n        self.clients.pop(",
                "        self.clients.pop(",
            )
        ],
        test="tests/node/frontend/test_closed_connections.py::"
        "test_a_closed_connection_is_freed[leader-blocked]",
    ),
    PlantedBug(
        "killed snapshot process is restarted",
        "node/runtime/snapshot_scheduler.py",
        [("if self._lacks_memory(managers):", "if False:")],
        test="tests/node/runtime/test_process_memory.py::"
        "test_the_server_writes_snapshots_itself_once_their_process_is_killed",
    ),
    PlantedBug(
        "starved snapshot process is not replaced",
        "node/runtime/snapshot_scheduler.py",
        [("is_starved = niceness > 0 and await", "is_starved = False and await")],
        test="tests/node/runtime/test_process_memory.py::"
        "test_save_replaces_an_automatic_snapshot_that_gets_no_cpu",
    ),
]
