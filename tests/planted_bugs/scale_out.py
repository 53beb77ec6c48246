"""Planted bugs in splits and automatic repair."""

from tests.planted_bugs.bug import PlantedBug

_SPLITS = "tests.simulation --splits --seconds 36"
_REPAIRS = "tests.simulation --repairs --seconds 45"
_FINISH = "tests/cluster/split/test_finish.py::"

BUGS = [
    PlantedBug(
        "split: a changed key is not copied again",
        "keyspace/halves.py",
        [("if position >= self._end:", "if False:")],
        simulation=_SPLITS,
    ),
    PlantedBug(
        "split: parent is saved before its child",
        "replica/snapshots/checkpointer.py",
        [(" or self._storage.is_log_needed(replica.partition)", "")],
        simulation=_SPLITS,
    ),
    PlantedBug(
        "split: FINISH without draining",
        "replica/core/base.py",
        [("self.leading_term not in (0, self.draining_term)", "self.leads")],
        simulation=_SPLITS,
    ),
    PlantedBug(
        "split: new leader proposes behind FINISH",
        "replica/replica.py",
        [("(self.is_rerouting or not self.serving)", "self.is_rerouting")],
        test=_FINISH + "test_a_write_that_waits_for_the_next_leader_reaches_the_child",
    ),
    PlantedBug(
        "split: unsaved child forgets its origin",
        "replica/snapshots/manager.py",
        [(", origin=origin", "")],
        test=_FINISH + "test_an_unsaved_child_keeps_a_write_although_its_parent_needs_a_snapshot",
    ),
    PlantedBug(
        "split: child lacks the retry records",
        "keyspace/snapshots/split.py",
        [("child.requests = keyspace.requests.copy()", "pass")],
        simulation="tests retries --seconds 36",
    ),
    PlantedBug(
        "repair: many nodes have vanished",
        "cluster/repair/plan.py",
        [("count > 1 and count * MANY_SHARE >= active", "False")],
        test="tests/cluster/repair/test_plan.py::test_repair_is_held_back",
    ),
    PlantedBug(
        "repair: a lost replica is only dropped",
        "cluster/repair/plan.py",
        [("placement.set_target([*kept, new])", "placement.set_target(kept)")],
        simulation=_REPAIRS,
    ),
]
