"""Planted bugs in the detection of copied or rolled-back data directories."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "copied directory dials the original cluster",
        "node/cluster/member_options.py",
        [("if configured and not _overlaps(", "if False and not _overlaps(")],
        scenario="wrong-directory",
    ),
    PlantedBug(
        "rolled-back directory is accepted",
        "cluster/runs.py",
        [("run.start > reported.start and run.lsn < reported.lsn", "False")],
        scenario="wrong-directory",
    ),
    PlantedBug(
        "restart forgets the commit index",
        "consensus/raft.py",
        [("max(self.commit_index, self._protected_index)", "self.commit_index")],
        test="tests/cluster/membership/test_rollback.py::"
        "test_the_only_node_with_acknowledged_writes_stops_and_keeps_them",
    ),
    PlantedBug(
        "follower that lost its log tail stays behind",
        "node/cluster/rollback_guard.py",
        [("            self._probe(number)\n", "            pass\n")],
        scenario="unsynced-tail",
    ),
    PlantedBug(
        "unsynced log position is reported",
        "node/cluster/rollback_guard.py",
        [('"lsn": lsn,', '"lsn": self._node.runtime.wal.next_lsn - 1,')],
        scenario="unsynced-tail",
    ),
]
