"""Planted bugs in failure detection, readiness and health checks."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "leader with a hung disk keeps leadership",
        "node/multiraft/leadership_transfer.py",
        [("        if problem:\n", '        if problem == "full":\n')],
        scenario="hung-disk",
    ),
    PlantedBug(
        "frozen node counts as reachable",
        "node/multiraft/failure_detector.py",
        [("                self._on_state(peer, False)\n", "")],
        scenario="frozen-node",
    ),
    PlantedBug(
        "idle peers are not probed",
        "node/multiraft/failure_detector.py",
        [("self._probe(peer)", "pass")],
        scenario="short-stalls",
    ),
    PlantedBug(
        "fan-out waits for a frozen node",
        "node/cluster/health_monitor.py",
        [("        self._calls.abandon_all_but(self._view.reachable_peers())\n", "")],
        scenario="fan-out",
    ),
    PlantedBug(
        "isolated node keeps its subscribers",
        "node/cluster/health_monitor.py",
        [("node.close_soon(client)", "pass")],
        scenario="isolated-node",
    ),
    PlantedBug(
        "isolated node does not invalidate caches",
        "node/cluster/health_monitor.py",
        [("if has_lost_replica or (", "if (")],
        scenario="isolated-node",
    ),
    PlantedBug(
        "ready before catching up",
        "node/cluster/health_monitor.py",
        [("state = CATCHING_UP", "pass")],
        scenario="lagging-follower",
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
