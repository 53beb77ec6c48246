"""Planted bugs in failure detection, readiness and health checks."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "leader with a hung disk keeps leadership",
        "node/multiraft/leadership_transfer.py",
        [("        if problem:\n", '        if problem == "full":\n')],
        test="tests/cluster/failover/test_hung_disk.py::"
        "test_writes_resume_within_three_seconds_when_the_leaders_disk_hangs",
    ),
    PlantedBug(
        "frozen node counts as reachable",
        "node/multiraft/failure_detector.py",
        [("                self._on_state(peer, False)\n", "")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_frozen_node_is_unreachable_within_two_seconds_and_reachable_once_it_resumes",
    ),
    PlantedBug(
        "idle peers are not probed",
        "node/multiraft/failure_detector.py",
        [("self._probe(peer)", "pass")],
        test="tests/cluster/failover/test_health.py::"
        "test_nodes_that_share_no_partition_watch_each_other_too",
    ),
    PlantedBug(
        "fan-out waits for a frozen node",
        "node/cluster/health_monitor.py",
        [("        self._calls.abandon_all_but(self._view.reachable_peers())\n", "")],
        test="tests/cluster/failover/test_health.py::"
        "test_commands_for_all_nodes_do_not_wait_for_a_frozen_one",
    ),
    PlantedBug(
        "isolated node keeps its subscribers",
        "node/cluster/health_monitor.py",
        [("node.close_soon(client)", "pass")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_node_that_is_cut_off_fails_readiness_and_notifies_subscribers_and_caches",
    ),
    PlantedBug(
        "isolated node does not invalidate caches",
        "node/cluster/health_monitor.py",
        [("if has_lost_replica or (", "if (")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_node_that_is_cut_off_fails_readiness_and_notifies_subscribers_and_caches",
    ),
    PlantedBug(
        "ready before catching up",
        "node/cluster/health_monitor.py",
        [("state = CATCHING_UP", "pass")],
        test="tests/cluster/failover/test_health.py::"
        "test_a_restarted_node_is_ready_only_after_catching_up",
    ),
    PlantedBug(
        "PONG before the log is applied",
        "node/process.py",
        [("        await cluster.health.replay()\n", "")],
        test="tests/cli/test_health.py::"
        "test_a_restarted_member_answers_ping_only_once_it_has_applied_its_log",
    ),
    PlantedBug(
        "healthcheck passes with a wrong password",
        "cli/probe.py",
        [('reply.startswith("NOAUTH ")', 'reply.startswith(("NOAUTH ", "WRONGPASS "))')],
        test="tests/cli/test_health.py::test_healthcheck_fails_with_a_wrong_password",
    ),
]
