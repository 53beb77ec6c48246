"""Planted bugs in bootstrap, reconfiguration and rebalancing."""

from tests.planted_bugs.bug import GROWTH, PlantedBug

BUGS = [
    PlantedBug(
        "three replicas for five replicated nodes",
        "cluster/bootstrap.py",
        [("max(replication_factor, len(members))", "replication_factor")],
        profile="mixed",
    ),
    PlantedBug(
        "new replica assumed to have the log",
        "consensus/progress.py",
        [("        self.match = 0\n", "        self.match = next_index - 1\n")],
        simulation=GROWTH,
    ),
    PlantedBug(
        "voters replaced without joint consensus",
        "consensus/reconfiguration.py",
        [("Configuration(wanted, [], outgoing=voters)", "Configuration(wanted, [])")],
        elsewhere=(
            "consensus/configuration.py",
            "        return len(set(self.voters) ^ set(other.voters)) <= 1\n",
            "        return True\n",
        ),
        test="tests/consensus/test_reconfiguration.py",
    ),
    PlantedBug(
        "re-added member forgets its former log",
        "consensus/raft.py",
        [
            (
                "own_end = max((self.log.last_term, self.log.last_index), self.removed_at)",
                "own_end = (self.log.last_term, self.log.last_index)",
            )
        ],
        test="tests/consensus/test_membership.py",
    ),
    PlantedBug(
        "joint configuration is never left",
        "consensus/reconfiguration.py",
        [("        return Configuration(voters, current.learners)\n", "        return None\n")],
        simulation=GROWTH,
    ),
    PlantedBug(
        "replica deleted although it is needed again",
        "node/cluster/rebalancer.py",
        [(" >= config_epoch_of(raft.log.last_term, raft.configuration_index)", "")],
        elsewhere=(
            "cluster/topology.py",
            "(number in self.wanted and self.others.get(number) == 0)",
            "number in self.wanted",
        ),
        test="tests/cluster/membership/test_topology.py::"
        "test_a_released_replica_that_is_wanted_again_counts_only_after_its_deletion",
    ),
]
