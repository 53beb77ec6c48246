"""Bugs that clients meet when they retry: in RESPKV.ONCE, late writes and planned work."""

from tests.planted_bugs.bug import PlantedBug

_RETRIES = "tests retries"
_DELAYS = "tests resending --only delays"
_PLANNED = "tests resending --only planned"

BUGS = [
    PlantedBug(
        "a snapshot forgets stored replies",
        "data/keyspace/positions/requests.py",
        [("fields += [step >> 32, step & 0xFFFFFFFF, reply]", "pass")],
        simulation=_RETRIES,
    ),
    PlantedBug(
        "a repeat runs again after a move",
        "replication/replica/replica.py",
        [
            (
                "self.awaits_record = True",
                "self.awaits_record = True\n"
                "        if not self.applied_index:\n"
                "            keyspace.requests = self.keyspace.requests",
            )
        ],
        simulation=_RETRIES,
    ),
    PlantedBug(
        "late: a closed client's write runs",
        "replication/replica/core/late_writes.py",
        [("client.poll_closed()", "False")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "late: no limit without a close",
        "replication/replica/core/late_writes.py",
        [("delay_ms >= runtime.late_ms + transfer_ms", "False")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "late: input of a frozen node counts as new",
        "server/node/clients/stalls.py",
        [("client.socket.note_stall(before_ms, is_long)", "pass")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "late: the listen queue counts as new",
        "server/node/clients/stalls.py",
        [("runtime.run_waits(self._accepting(before_ms))", "pass")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "late: a forwarded batch has no deadline",
        "replication/replica/core/forwarding.py",
        [("_is_in_time(replica, message.deadline_ms)", "message.deadline_ms != PROBE")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "late: a batch is sent again unfiltered",
        "replication/replica/core/forwarding.py",
        [("drop_late_writes(replica, batches)", "pass")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "late: a refused write stays in its entry",
        "replication/replica/batch.py",
        [("if are_kept[write]:", "if True:")],
        simulation=_DELAYS,
    ),
    PlantedBug(
        "planned: transfer with writes in flight",
        "server/member/replicated/write_hold.py",
        [("return self._is_drained", "return True")],
        simulation=_PLANNED,
    ),
    PlantedBug(
        "planned: held writes run before clients close",
        "server/member/replicated/write_hold.py",
        [("yield self._closing_ms() / 1000", "pass")],
        simulation=_PLANNED,
    ),
    PlantedBug(
        "planned: a stopping node drops its replies",
        "server/frontend/draining.py",
        [("if not client.is_answered:", "if False:")],
        simulation=_PLANNED,
    ),
    PlantedBug(
        "late: a pipeline goes on behind a late write",
        "replication/replica/core/late_writes.py",
        [("client.mark_late()", "pass")],
        test="tests/server/node/clients/test_late_writes.py::test_nothing_runs_behind_a_late_write",
    ),
]
