"""Planted bugs in the replicated state machine: forwarding, proposing and applying writes."""

from tests.planted_bugs.bug import PlantedBug

POISON = "replication/replica/execution/poison_entries.py"

_EXACT = "tests/data/watch/test_exact.py::"

BUGS = [
    PlantedBug(
        "forwarded batch accepted twice",
        "replication/replica/core/forwarding.py",
        [
            ("message.number != sender.number", "message.number > sender.number"),
            ("sender.number += 1", "sender.number = message.number + 1"),
        ],
    ),
    PlantedBug(
        "forwarded batch accepted in a later term",
        "replication/replica/core/forwarding.py",
        [
            (
                """\
        if message.term != replica.leading_term:
            return
""",
                "",
            ),
            (
                "if message.term != replica.leading_term:\n                continue",
                "if False:\n                continue",
            ),
        ],
        test="tests/server/node/replicated/test_delayed_forwards.py",
    ),
    PlantedBug(
        "WATCH evaluated at proposal",
        "replication/replica/core/writes.py",
        [
            (
                "        for watched in transaction.watches:\n            batch.log(",
                "        if transaction._abort_reply(self.keyspace, None) is None:\n"
                "            transaction.watches = []\n"
                "        for watched in transaction.watches:\n"
                "            batch.log(",
            )
        ],
    ),
    PlantedBug(
        "WATCH aborts for another key of its counter",
        "data/keyspace/watch/recent_changes.py",
        [("if entry & _CRC_MASK == crc or", "if entry & COUNTER_MASK == counter or")],
    ),
    PlantedBug(
        "WATCH misses a write in flight",
        "data/keyspace/watch/recent_changes.py",
        [("if entry & _CRC_MASK == crc or", "if False or")],
    ),
    PlantedBug(
        "changed key stays in the table of WATCH",
        "data/keyspace/keyspace.py",
        [("del self._watched_keys[key]", "pass")],
    ),
    PlantedBug(
        "recent changes are lost in a snapshot",
        "data/keyspace/snapshots/state.py",
        [("keyspace.recent_changes.load(chunk)", "None")],
    ),
    PlantedBug(
        "long WATCH aborts for another key",
        "replication/replica/core/writes.py",
        [("self.keyspace.renew(transaction.watches, self.is_ahead)", "pass")],
        test=_EXACT + "test_a_long_watch_notices_only_its_own_key",
    ),
    PlantedBug(
        "WATCH takes a counter from a wave",
        "data/keyspace/watch/table.py",
        [("if not is_ahead:", "if True:")],
        test=_EXACT + "test_no_counter_is_taken_from_a_wave_that_is_discarded",
    ),
    PlantedBug(
        "expiry by the wall clock",
        "replication/replica/replica.py",
        [
            (
                "            self._executor.run_items(self, batch.items)\n",
                """\
            log_ms = self.keyspace.now_ms
            self.keyspace.now_ms = self.runtime.now_ms()
            self._executor.run_items(self, batch.items)
            self.keyspace.now_ms = log_ms
""",
            )
        ],
    ),
    PlantedBug(
        "active expiry logs DEL instead of SWEEP",
        "data/commands/internal.py",
        [
            (
                "keyspace.contains_in(db, key)",
                "was = keyspace.db_index; keyspace.select(db); keyspace.delete(key); keyspace.select(was)",
            )
        ],
        profile="expiry",
    ),
    PlantedBug(
        "one rng seed for a whole entry",
        "data/keyspace/keyspace.py",
        [("context.index, context.position))", "context.index, 0))")],
    ),
    PlantedBug(
        "appended batch is proposed again",
        "replication/replica/replica.py",
        [
            (
                "            self.proposals.begin_leading()\n",
                """\
            self.proposals.has_older_term = False
            for batch in self.proposals.sealed:
                if batch.index:
                    again = self.raft.propose(self.log_clock.now_ms(), b"".join(batch.payload))
                    batch.mark_proposed(again.term, again.index)
""",
            )
        ],
    ),
    PlantedBug(
        "pipelined write overtakes a read",
        "replication/replica/core/reads.py",
        [("is not None:\n            self._move_reads(client)", "is not None:\n            pass")],
    ),
    PlantedBug(
        "recovery: poison entry skipped on some replicas only",
        POISON,
        [
            (
                "            return entry.without_payload()\n",
                "            return entry if self.marks[CRASHES] < 2 else entry.without_payload()\n",
            )
        ],
        share="fatal",
    ),
    PlantedBug(
        "recovery: replay does not pause",
        "replication/replica/replica.py",
        [("APPLY_MS: Final = 10 ", "APPLY_MS: Final = 1 << 60 ")],
        elsewhere=("base/clock.py", "return self.used_ms() >= self._length_ms", "return False"),
    ),
    PlantedBug(
        "recovery: a script's effects are replayed without a pause",
        "replication/replica/execution/replay.py",
        [("transaction.time_slice = self._time_slice", "pass")],
        test="tests/server/node/recovery/test_replay.py::test_a_replay_pauses_between_slow_commands",
    ),
    PlantedBug(
        "recovery: a paused entry is readable",
        "replication/replica/core/base.py",
        [
            (
                "return self.state.value != COMMITTED",
                "return self.state.value != COMMITTED and not self.state.replay",
            )
        ],
        test="tests/server/node/recovery/test_replay.py::test_no_read_sees_a_part_of_a_paused_entry",
    ),
    PlantedBug(
        "recovery: a reboot counts as proof that nothing was answered",
        POISON,
        [
            (
                "        cells = self.marks = marks.cells\n",
                "        cells = self.marks = marks.cells\n        cells[PASSED] %= UNBOUNDED\n",
            )
        ],
        test="tests/server/node/recovery/test_poison_entries.py::"
        "test_an_acknowledged_entry_waits_for_more_memory",
    ),
    PlantedBug(
        "recovery: the own log bounds what was answered",
        POISON,
        [
            (
                "if raft.role == LEADER:\n            self._set_bound(raft.last_index)",
                "if True:\n            self._set_bound(self._recovered_index)",
            )
        ],
        elsewhere=(
            "replication/replica/replica.py",
            "        self.log_clock.marks, self._persist_divergence =",
            "        self.poison.needs_bound and self.poison.find_bound(False)\n"
            "        self.log_clock.marks, self._persist_divergence =",
        ),
        test="tests/server/node/recovery/test_poison_entries.py::"
        "test_a_leader_that_answered_before_its_own_sync_does_not_consent_after_a_reboot",
    ),
    PlantedBug(
        "recovery: consent does not survive a reboot",
        POISON,
        [
            (
                "self.halted_before or self._skips.open_request(index, raft.commit_index):",
                "self.halted_before:",
            )
        ],
        test="tests/server/node/recovery/test_poison_entries.py::"
        "test_a_node_that_has_consented_does_not_apply_the_entry_after_a_reboot",
    ),
    PlantedBug(
        "recovery: a failed import is a command's result",
        "replication/replica/execution/call.py",
        [
            (
                "OSError, ImportError, SystemError, InvariantViolation),",
                "OSError, InvariantViolation),",
            )
        ],
    ),
    PlantedBug(
        "recovery: a failed node sends its replies",
        "server/frontend/output.py",
        [(" or self._node.runtime.has_failed", "")],
        test="tests/server/node/recovery/test_poison_entries.py::"
        "test_a_new_entry_that_ends_every_node_is_unanswered_and_skipped",
    ),
    PlantedBug(
        "recovery: a failed node goes on applying",
        "server/runtime/node_runtime.py",
        [("self.has_failed = self.is_closed = True", "self.has_failed = True")],
        test="tests/server/node/recovery/test_poison_entries.py::"
        "test_a_failed_node_applies_nothing_while_it_winds_down",
    ),
    PlantedBug(
        "recovery: a reboot forgets a divergence",
        "replication/replica/replica.py",
        [
            (
                "        try:\n            self._persist_divergence()",
                "        try:\n            pass",
            )
        ],
        test="tests/server/node/recovery/test_divergence.py::test_a_divergence_survives_a_reboot",
    ),
    PlantedBug(
        "recovery: lazy free empties a value that is in use",
        "data/keyspace/paging.py",
        [
            (
                "if not value.is_paged():\n            lazy_free.add_value(value)",
                "if not other.is_paged():\n            lazy_free.add_value(other)",
            )
        ],
    ),
]
