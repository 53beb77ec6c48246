"""Planted bugs in backups and restores."""

from tests.planted_bugs.bug import PlantedBug

FOLLOW = "tests/tools/backup/test_follow.py::"
UNDO = "tests/tools/backup/test_undo.py::"
REPLAY = "tests/tools/backup/test_undo_replay.py::"
BUSY = "tests/tools/backup/test_undo_busy.py::"

BUGS = [
    PlantedBug(
        "undo replays a repeat under RESPKV.ONCE",
        "tools/backup/undo/trace.py",
        [("call = call_to_run(keyspace, argv)", "call = unwrapped(argv)")],
        test=REPLAY + "test_each_key_ends_as_on_a_server_that_the_bad_user_never_reached",
    ),
    PlantedBug(
        "undo ends the pause of another client",
        "tools/backup/undo/pause.py",
        [("return left_ms > 0 and", "return False and")],
        test=BUSY + "test_the_pause_of_somebody_else_is_not_ended",
    ),
    PlantedBug(
        "undo writes keys that have changed since the tool's last read",
        "data/commands/generic/restores.py",
        [("    if not unchanged(keyspace, argv):", "    if False:")],
        test=UNDO + "test_without_the_latest_log_the_nodes_still_refuse_changed_keys",
    ),
    PlantedBug(
        "undo divides a transaction",
        "tools/backup/undo/trace.py",
        [("            if not self._is_divisible:", "            if False:")],
        test=UNDO + "test_a_transfer_is_undone_whole_or_not_at_all",
    ),
    PlantedBug(
        "backup joins the logs of two histories",
        "tools/backup/capture/recorder.py",
        [("if position_of(entries[known]) != log_range.last:", "if False:")],
        test=FOLLOW + "test_a_rolled_back_directory_begins_a_new_generation",
    ),
    PlantedBug(
        "backup moves its hold before the head is stored",
        "tools/backup/capture/recorder.py",
        [
            (
                "        generation.write_head(self._store, self.head)\n",
                '        self.nodes.broadcast(*self._hold("follow", 0))\n'
                "        generation.write_head(self._store, self.head)\n",
            )
        ],
        test=FOLLOW + "test_a_store_that_fails_loses_no_write",
    ),
    PlantedBug(
        "snapshot replaces entries that a backup needs",
        "server/node/backup/service.py",
        [("yield from self._kept.adding(partition, entries)", "return")],
        test=FOLLOW + "test_a_store_that_fails_loses_no_write",
    ),
    PlantedBug(
        "backup is cut without the clock offset",
        "tools/backup/history/replay.py",
        [("cut.time_ms - partition.log_range.offset_ms", "cut.time_ms")],
        test=FOLLOW + "test_after_a_clock_correction_times_and_deadlines_follow_the_new_clock",
    ),
]
