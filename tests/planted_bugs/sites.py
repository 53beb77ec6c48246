"""Planted bugs in the takeover, one for each of its rules."""

from tests.planted_bugs.bug import PlantedBug

HISTORIES = "tests/simulation/sites/test_takeover.py::test_"
PLAN, PROTOCOL = "replication/cluster/takeover.py", "server/member/coordination/takeover.py"


def _bug(name, file, old, new, history):
    return PlantedBug(name, file, [(old, new)], test=HISTORIES + history)


BUGS = [
    _bug(
        "a minority takes over",
        PLAN,
        "if surplus < 0 and group != METADATA:",
        "if False:",
        "a_minority_is_refused",
    ),
    _bug(
        "a takeover trusts a survivor that has not caught up",
        PLAN,
        "if not survey.replicas[group].has_caught_up:",
        "if False:",
        "an_older_disk_needs_accept_loss",
    ),
    _bug(
        "survivors with a shorter log vote after a takeover",
        PLAN,
        "if each.end == end and each.is_intact]",
        "if each.is_intact]",
        "a_write_that_one_of_three_survivors_has_is_kept",
    ),
    _bug(
        "a damaged survivor takes over",
        PLAN,
        "if each.end == end and each.is_intact]",
        "if each.end == end]",
        "a_survivor_that_has_discarded_its_data_cannot_take_over",
    ),
    _bug(
        "a takeover ignores a witness's promise",
        PLAN,
        "max(each.end, each.promised_end)",
        "each.end",
        "a_witness_cannot_take_over",
    ),
    _bug(
        "half of the voters change the voters",
        "replication/consensus/reconfiguration.py",
        "len(current.voters) % 2 or",
        "True or",
        "half_of_the_voters_cannot_remove_one_of_the_other_half",
    ),
    _bug(
        "a takeover is decided before all survivors have stored it",
        PROTOCOL,
        "if replies.keys() != topology.members.keys():",
        "if False:",
        "a_takeover_that_one_survivor_has_stored_never_takes_effect_later",
    ),
    _bug(
        "a survivor with a pending takeover hears the lost nodes",
        "server/member/multiraft/partitions.py",
        "if self.ignored and message.sender in self.ignored:",
        "if False:",
        "a_takeover_that_all_survivors_have_stored_takes_effect_after_a_crash",
    ),
    _bug(
        "a survivor stores a takeover although it has heard a lost node since",
        PROTOCOL,
        " or self._state() not in json.loads(argv[3]):",
        ":",
        "a_survivor_that_hears_a_lost_node_after_the_survey_refuses",
    ),
    _bug(
        "a takeover stops a side that has a quorum",
        "server/member/membership/gossip.py",
        "if any([has_quorum_without(electorates, survivors) for electorates in groups]):",
        "if False:",
        "an_outdated_node_does_not_stop_a_quorum",
    ),
    _bug(
        "old nodes stop before the survivors serve",
        "server/member/membership/gossip.py",
        "[] if topology.successors else survivors",
        "survivors",
        "old_nodes_stop_only_once_the_survivors_serve",
    ),
    _bug(
        "a takeover ignores the old leader's lease",
        PROTOCOL,
        " or raft.backs_lease or ",
        " or ",
        "a_lease_that_a_lagging_survivor_backs_ends_before_the_first_write",
    ),
    _bug(
        "a takeover trusts a majority that lacks a witnessed entry",
        PLAN,
        "if is_at_rest and group != METADATA:",
        "if False:",
        "a_surviving_majority_must_have_what_it_has_witnessed",
    ),
    _bug(
        "a survivor denies a takeover that a failed write has stored",
        PROTOCOL,
        "if self._membership.may_have_stored_takeover():",
        "if False:",
        "a_failed_write_that_has_stored_the_takeover_is_no_refusal",
    ),
    _bug(
        "the change feed hides the writes that a takeover has lost",
        "data/commands/streams/feed.py",
        "feed.mark_gap(keyspace.to_unix_ms(keyspace.now_ms))",
        "pass",
        "a_loss_is_a_gap_for_the_readers_and_groups_of_the_change_feed",
    ),
    _bug(
        "partitions keep the users that a takeover has lost",
        "server/member/membership/member.py",
        "self.view.lossy_version = self.topology.lossy_version",
        "pass",
        "users_and_options_still_change_after_partition_0_has_lost_changes",
    ),
]
