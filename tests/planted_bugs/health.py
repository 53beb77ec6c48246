"""Planted bugs in failure detection, health checks, and the guard against rolled-back directories."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "leader with a hung disk keeps leadership",
        "server/member/multiraft/leadership_transfer.py",
        [("        if problem:\n", '        if problem == "full":\n')],
        scenario="hung-disk",
    ),
    PlantedBug(
        "frozen node counts as reachable",
        "server/member/multiraft/failure_detector.py",
        [("                self._on_state(peer, False)\n", "")],
        scenario="frozen-node",
    ),
    PlantedBug(
        "idle peers are not probed",
        "server/member/multiraft/failure_detector.py",
        [("self._probe(peer)", "pass")],
        scenario="short-stalls",
    ),
    PlantedBug(
        "fan-out waits for a frozen node",
        "server/member/coordination/health_monitor.py",
        [("        self._calls.abandon_all_but(self._view.reachable_peers())\n", "")],
        scenario="fan-out",
    ),
    PlantedBug(
        "isolated node keeps its subscribers",
        "server/member/coordination/health_monitor.py",
        [("node.gaps.all_missed()", "pass")],
        scenario="isolated-node",
    ),
    PlantedBug(
        "isolated node does not invalidate caches",
        "server/member/coordination/health_monitor.py",
        [("if has_lost_replica or (", "if (")],
        scenario="isolated-node",
    ),
    PlantedBug(
        "ready before catching up",
        "server/member/coordination/health_monitor.py",
        [("state = CATCHING_UP", "pass")],
        scenario="lagging-follower",
    ),
    PlantedBug(
        "PONG before the log is applied",
        "server/daemon/life_cycle.py",
        [("            yield from cluster.health.replaying()\n", "")],
        test="tests/cli/test_health.py::"
        "test_a_restarted_member_answers_ping_only_once_it_has_applied_its_log",
    ),
    PlantedBug(
        "healthcheck passes with a wrong password",
        "cli/probe.py",
        [('reply.startswith("NOAUTH ")', 'reply.startswith(("NOAUTH ", "WRONGPASS "))')],
        test="tests/cli/test_health.py::test_healthcheck_fails_with_a_wrong_password",
    ),
    PlantedBug(
        "copied directory dials the original cluster",
        "server/member/membership/member_options.py",
        [("if configured and not _overlaps(", "if False and not _overlaps(")],
        scenario="wrong-directory",
    ),
    PlantedBug(
        "rolled-back directory is accepted",
        "replication/cluster/incarnations.py",
        [("each.start > reported.start and each.lsn < reported.lsn", "False")],
        scenario="wrong-directory",
    ),
    PlantedBug(
        "restart forgets the commit index",
        "replication/consensus/raft.py",
        [
            (
                "committed = self.known_commit_index()",
                "committed = self.commit_index",
            )
        ],
        test="tests/replication/cluster/membership/test_rollback.py::"
        "test_the_only_node_with_acknowledged_writes_stops_and_keeps_them",
    ),
    PlantedBug(
        "follower that lost its log tail stays behind",
        "server/member/membership/rollback_guard.py",
        [("            self._probe(number)\n", "            pass\n")],
        scenario="unsynced-tail",
    ),
    PlantedBug(
        "unsynced log position is reported",
        "server/member/membership/rollback_guard.py",
        [('"lsn": lsn,', '"lsn": self._node.runtime.wal.next_lsn - 1,')],
        scenario="unsynced-tail",
    ),
    PlantedBug(
        "health: a hung disk counts as a voter",
        "replication/cluster/health.py",
        [("Condition(DISK_STALLED, 0, DOWN", "Condition(DISK_STALLED, VOTE | RECEIVE, GOOD")],
        simulation="tests health --fault hung",
    ),
    PlantedBug(
        "health: a hung disk is not repaired",
        "replication/cluster/health.py",
        [("worst.rank == DOWN or", "UNREACHABLE in names or")],
        simulation="tests health --fault hung",
    ),
    PlantedBug(
        "health: a full disk counts towards tolerance",
        "replication/cluster/health.py",
        [("Condition(DISK_FULL, SERVE,", "Condition(DISK_FULL, VOTE | SERVE,")],
        simulation="tests health --fault full",
    ),
    PlantedBug(
        "health: both ends of a cut link count",
        "replication/cluster/health.py",
        [("names.append(LINK_CUT)", "pass")],
        simulation="tests health --fault cut",
    ),
    PlantedBug(
        "health: late reports keep a node ready",
        "server/member/coordination/health_monitor.py",
        [("min(fresh_ms, lag.kept_pace_ms + INTERVAL_MS)", "fresh_ms")],
        simulation="tests health --fault falling",
    ),
    PlantedBug(
        "health: all lagging nodes are unready",
        "server/member/coordination/health_monitor.py",
        [("LAGGING if self._yields else OVERLOADED", "LAGGING")],
        simulation="tests health --fault all",
    ),
    PlantedBug(
        "health: ready between the stalls of a disk",
        "server/member/coordination/lag_watch.py",
        [("self._good_ticks < self._needed_ticks", "False")],
        simulation="tests health --fault stalling",
    ),
    PlantedBug(
        "health: a slow node is never promoted",
        "server/member/coordination/health_monitor.py",
        [("began_ms <= self._lag.limit_ms / 2", "began_ms <= TICK_MS")],
        simulation="tests health --fault distant",
    ),
]
