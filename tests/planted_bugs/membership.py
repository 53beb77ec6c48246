"""Planted bugs in bootstrap, reconfiguration, rebalancing, splits and repair."""

from tests.planted_bugs.bug import GROWTH, PlantedBug

_SPLITS = "tests.simulation --splits --seconds 36"
_REPAIRS = "tests.simulation --repairs --seconds 45"
_FINISH = "tests/replication/cluster/split/test_finish.py::"
_MEETING = "tests/simulation/test_meeting.py::"
_TWO_CLUSTERS = (
    _MEETING + "test_two_clusters_arise_only_if_two_groups_got_all_slots_before_they_met"
)

BUGS = [
    PlantedBug(
        "meeting: a node with all slots ignores those it has met",
        "replication/cluster/meeting.py",
        [("self.state.slots == ALL_SLOTS and not self.state.met", "self.state.slots == ALL_SLOTS")],
        test=_TWO_CLUSTERS,
    ),
    PlantedBug(
        "meeting: every holder of slot 0 proposes",
        "replication/cluster/meeting.py",
        [("proposer == store.node_id and", "self.state.slots & 1 and")],
        test=_TWO_CLUSTERS,
    ),
    PlantedBug(
        "meeting: a group founds without its silent nodes",
        "replication/cluster/meeting.py",
        [("is_whole = not problems and ", "is_whole = ")],
        test=_MEETING + "test_two_nodes_with_all_slots_wait_for_the_silent_node_that_connects_them",
    ),
    PlantedBug(
        "three replicas for five replicated nodes",
        "replication/cluster/bootstrap.py",
        [("max(replication_factor, len(members))", "replication_factor")],
        profile="mixed",
    ),
    PlantedBug(
        "new replica assumed to have the log",
        "replication/consensus/progress.py",
        [("        self.match = 0\n", "        self.match = next_index - 1\n")],
        simulation=GROWTH,
    ),
    PlantedBug(
        "voters replaced without joint consensus",
        "replication/consensus/reconfiguration.py",
        [("Configuration(wanted, [], outgoing=voters)", "Configuration(wanted, [])")],
        elsewhere=(
            "replication/consensus/configuration.py",
            "        return len(set(self.voters) ^ set(other.voters)) <= 1\n",
            "        return True\n",
        ),
        test="tests/replication/consensus/test_reconfiguration.py",
    ),
    PlantedBug(
        "re-added member forgets its former log",
        "replication/consensus/raft.py",
        [
            (
                "own_end = max((self.log.last_term, self.log.last_index), self.promised_end)",
                "own_end = (self.log.last_term, self.log.last_index)",
            )
        ],
        test="tests/replication/consensus/test_membership.py",
    ),
    PlantedBug(
        "joint configuration is never left",
        "replication/consensus/reconfiguration.py",
        [("        return Configuration(voters, current.learners)\n", "        return None\n")],
        simulation=GROWTH,
    ),
    PlantedBug(
        "replica deleted although it is needed again",
        "server/member/membership/rebalancer.py",
        [(" >= config_epoch_of(raft.log.last_term, raft.configuration_index)", "")],
        elsewhere=(
            "replication/cluster/placement/partition.py",
            "(number in self.wanted and self.others.get(number) == 0)",
            "number in self.wanted",
        ),
        test="tests/replication/cluster/membership/test_topology.py::"
        "test_a_released_replica_that_is_wanted_again_counts_only_after_its_deletion",
    ),
    PlantedBug(
        "split: a changed key is not copied again",
        "data/keyspace/halves.py",
        [("if position >= self._end:", "if False:")],
        simulation=_SPLITS,
    ),
    PlantedBug(
        "split: parent is saved before its child",
        "replication/replica/snapshots/checkpointer.py",
        [(" or self._hooks.is_log_needed(replica.partition)", "")],
        simulation=_SPLITS,
    ),
    PlantedBug(
        "split: FINISH without draining",
        "replication/replica/core/base.py",
        [("self.leading_term not in (0, self.draining_term)", "self.leads")],
        simulation=_SPLITS,
    ),
    PlantedBug(
        "split: new leader proposes behind FINISH",
        "replication/replica/core/proposing.py",
        [("self.routing.value == ROUTED and not self.serving", "False")],
        test=_FINISH + "test_a_write_that_waits_for_the_next_leader_reaches_the_child",
    ),
    PlantedBug(
        "split: unsaved child forgets its origin",
        "replication/replica/snapshots/manager.py",
        [(", origin=origin", "")],
        test=_FINISH + "test_an_unsaved_child_keeps_a_write_although_its_parent_needs_a_snapshot",
    ),
    PlantedBug(
        "split: child lacks the retry records",
        "data/keyspace/snapshots/split.py",
        [("child.requests = keyspace.requests.copy()", "pass")],
        simulation="tests retries --seconds 36",
    ),
    PlantedBug(
        "repair: many nodes have vanished",
        "replication/cluster/repair/plan.py",
        [("len(zones) > 1 and count * MANY_SHARE >= len(topology.active())", "False")],
        test="tests/replication/cluster/repair/test_plan.py::test_repair_is_held_back",
    ),
    PlantedBug(
        "repair: a lost replica is only dropped",
        "replication/cluster/planner.py",
        [("ZONES_MIN if group == METADATA else topology.replication_factor", "0")],
        test="tests/replication/cluster/repair/test_plan.py::test_repair_is_held_back",
    ),
    PlantedBug(
        "planner: a live voter goes while a dead one stays",
        "replication/consensus/reconfiguration.py",
        [("rank(at) < rank(gone)", "False")],
        test="tests/replication/consensus/test_reconfiguration.py",
    ),
    PlantedBug(
        "planner: a destination's room is promised twice",
        "replication/cluster/planner.py",
        [("self._room[number][kind] -= needed", "pass")],
        test="tests/replication/cluster/placement/test_planner.py",
    ),
    PlantedBug(
        "planner: a cancelled move is not completed",
        "replication/cluster/planner.py",
        [("placement.wanted or topology.is_misplaced(group)", "placement.wanted")],
        test="tests/replication/cluster/placement/test_planner.py",
    ),
]
