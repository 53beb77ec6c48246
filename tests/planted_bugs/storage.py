"""Planted bugs in the storage engine, and in the cache and the scans above it."""

from tests.planted_bugs.bug import PlantedBug

POWER_LOSS = (
    "tests/data/storage/test_keyspace.py::"
    "test_a_power_loss_at_any_file_operation_leaves_the_state_at_a_checkpoint"
)
SCAN_ORDER = "tests/data/storage/test_scan_order.py::"

BUGS = [
    PlantedBug(
        "storage: a value changed in place is not dirty",
        "data/keyspace/keyspace.py",
        [("            if cached.dirty_in != self._cache.epoch:", "            if False:")],
    ),
    PlantedBug(
        "storage: checkpoint has a later value",
        "data/keyspace/cache/cache.py",
        [
            (
                "        self._write_if_pending(cached)\n        if cached.dirty_in == CLEAN:",
                "        if self.pending_count and cached.dirty_in:\n            return\n"
                "        if cached.dirty_in == CLEAN:",
            )
        ],
        test=POWER_LOSS,
    ),
    PlantedBug(
        "storage: the growth of a value is not charged to the budget",
        "data/keyspace/cache/cache.py",
        [("self.budget.used_bytes += growth - ", "self.budget.used_bytes -= ")],
    ),
    PlantedBug(
        "storage: a flat sorted set removes the score of another member",
        "data/keyspace/flat/columns.py",
        [("8 * position, 8 * position + 8, 8 * moved", "8 * count - 8, 8 * count, 0")],
        share="waiting",
    ),
    PlantedBug(
        "pages: a leaf is freed while it has items",
        "data/keyspace/paged/tree.py",
        [("            if high - low == count:", "            if high - low >= count - 1 > 0:")],
        test="tests/data/storage/test_paged.py::test_random_calls",
    ),
    PlantedBug(
        "pages: a checkpoint misses a changed page",
        "data/keyspace/cache/subtables.py",
        [("        if cached.dirty_in != self.epoch:", "        if False:")],
        test="tests/data/storage/test_paged.py::test_random_calls",
    ),
    PlantedBug(
        "pages: compaction deletes the records of a new copy",
        "data/storage/store.py",
        [("            self.compacted_tables.append(table)", "            pass")],
        test="tests/data/storage/test_paged.py::test_a_copy_that_is_made_during_a_compaction_keeps_its_records",
    ),
    PlantedBug(
        "storage: manifest before its records are synced",
        "data/storage/checkpoint.py",
        [("yield partial(_sync, volume, file.name)", "yield 0")],
    ),
    PlantedBug(
        "storage: checkpoint of speculative state",
        "replication/replica/snapshots/checkpointer.py",
        [("elif not replica.is_ahead:", "elif True:")],
        simulation="tests directed",
    ),
    PlantedBug(
        "storage: compaction deletes a checkpoint's file",
        "data/storage/compaction.py",
        [
            (
                "        store.retired_bytes +=",
                "        store.file_set.obsolete.append(file.name)\n        store.retired_bytes +=",
            )
        ],
        profile="disks",
    ),
    PlantedBug(
        "storage: file retired during a checkpoint",
        "data/storage/compaction.py",
        [("while store.is_checkpointing:", "while False:")],
        test=POWER_LOSS,
    ),
    PlantedBug(
        "storage: a burst deletes a checkpoint's file",
        "data/storage/compaction.py",
        [("file.is_being_saved or ", "")],
        test="tests/data/storage/test_store.py::test_a_burst_keeps_the_files_of_written_and_running_checkpoints",
    ),
    PlantedBug(
        "storage: a lookup takes an outdated record",
        "data/storage/table.py",
        [("self.address(fetched.position) == address", "True")],
    ),
    PlantedBug(
        "storage: index files are never deleted",
        "data/storage/checkpoint.py",
        [("store.file_set.release(self._created)", "pass")],
    ),
    PlantedBug(
        "storage: a read error counts as damage",
        "data/storage/records.py",
        [
            (
                "        raise RecordDamaged(failure)\n",
                "        raise self._damaged(offset, failure.why)\n",
            )
        ],
        test="tests/server/node/test_read_errors.py::test_a_replay_gives_up_nothing_that_it_cannot_read",
    ),
    PlantedBug(
        "scan: a replaced key stays at the end",
        "data/keyspace/keyspace.py",
        [("self.database.keep_origin(cached)", "True")],
        test="tests/replication/cluster/routing/test_replaced_keys.py::test_a_key_that_is_replaced_is_returned",
    ),
    PlantedBug(
        "scan: a page within an entry follows the positions",
        "data/commands/generic/scan.py",
        [("    walk.follow_origins()\n", "")],
        test=SCAN_ORDER + "test_a_page_between_the_removal_and_the_write_of_another_key",
    ),
    PlantedBug(
        "scan: a walk ignores a swap",
        "data/keyspace/database.py",
        [("walk.before_swap(position)", "pass")],
        test=SCAN_ORDER + "test_scans_walks_checkpoints_and_compactions_between_any_two_commands",
    ),
    PlantedBug(
        "scan: compaction ignores a swap",
        "data/storage/compaction.py",
        [("if table.swaps != swaps:", "if False:")],
        test=SCAN_ORDER + "test_compaction_finds_a_record_that_moves_up_past_it",
    ),
    PlantedBug(
        "scan: a key rises past a split's copy",
        "data/keyspace/halves.py",
        [("        self.source.use_origins(None)\n", "")],
        test=SCAN_ORDER + "test_a_split_copies_every_key_although_a_step_divides_a_replacement",
    ),
    PlantedBug(
        "a damaged leader stays although a majority needs its snapshot",
        "replication/replica/snapshots/scrubber.py",
        [(" or raft.majority_needs_snapshot()", "")],
        test="tests/replication/cluster/failover/test_damaged_data.py::"
        "test_a_damaged_leader_gives_way_if_a_power_loss_has_left_the_others_behind_its_log",
    ),
    PlantedBug(
        "a damaged leader asks for a witness",
        "server/member/multiraft/witnesses.py",
        [("if not manager.is_intact():", "if False:")],
        test="tests/replication/cluster/failover/test_damaged_data.py::"
        "test_a_damaged_leader_gives_way_if_one_node_is_behind_its_log_and_one_has_other_writes",
    ),
]
