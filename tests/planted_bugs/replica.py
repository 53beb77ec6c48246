"""Planted bugs in the replicated state machine: forwarding, proposing and applying writes."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "forwarded batch accepted twice",
        "replica/protocol/forward.py",
        [("message.number != last + 1", "message.number > last + 1")],
    ),
    PlantedBug(
        "forwarded batch accepted in a later term",
        "replica/core/forwarding.py",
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
        profile="amnesia",
    ),
    PlantedBug(
        "WATCH evaluated at proposal",
        "replica/core/writes.py",
        [
            (
                "        for watched in transaction.watches:\n            batch.log(",
                "        if not transaction._watch_broken(self.keyspace):\n"
                "            transaction.watches = []\n"
                "        for watched in transaction.watches:\n"
                "            batch.log(",
            )
        ],
    ),
    PlantedBug(
        "expiry by the wall clock",
        "replica/replica.py",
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
        "commands/internal.py",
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
        "keyspace/keyspace.py",
        [("context.index, context.position))", "context.index, 0))")],
    ),
    PlantedBug(
        "poison entry skipped on some replicas only",
        "replica/apply/poison_entries.py",
        [
            (
                "            self.skipped.add(index)\n",
                """\
            self.skipped.add(index)
            if index != self.halted_before:
                return entry
""",
            )
        ],
        share="fatal",
    ),
    PlantedBug(
        "appended batch is proposed again",
        "replica/replica.py",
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
        "replica/core/writes.py",
        [
            (
                """\
        if client.barriers and not self._batch_waiting_reads(client):
            client.hold(partial(self.submit_write, client, command, argvs, raw))
            return
""",
                "",
            )
        ],
    ),
]
