"""Planted bugs in the leases of followers, and in the keys of pending entries."""

from tests.planted_bugs.bug import PlantedBug

RAFT = "replication/consensus/raft.py"
READS = "replication/replica/core/reads.py"
PENDING = "replication/replica/core/pending_keys.py"
SEEDS = "tests local-reads"
LAST_FOLLOWER = "tests/replication/latency/test_last_follower.py::test_"
GRANTS = "tests/replication/consensus/test_grants.py::test_"
LOCAL = "tests/replication/latency/test_local_reads.py::test_"

BUGS = [
    PlantedBug(
        "local reads: a commit without receipts",
        RAFT,
        [("        index = self.grants.received(index)\n", "")],
        simulation=SEEDS,
    ),
    PlantedBug(
        "local reads: the leader vouches without receipts",
        RAFT,
        [("durable = self.grants.received(", "durable = (")],
        test=f"{GRANTS}the_leader_vouches_for_nothing_that_a_holder_lacks",
    ),
    PlantedBug(
        "local reads: the leader ignores what it has vouched for",
        RAFT,
        [("            return self.commit_bound\n", "            return self.commit_index\n")],
        test=f"{GRANTS}the_leaders_own_horizon_has_what_it_has_vouched_for",
    ),
    PlantedBug(
        "local reads: a lease counts below its floor",
        RAFT,
        [(" and log.last_index >= floor", "")],
        test=f"{GRANTS}a_lease_does_not_count_until_the_log_reaches_the_floor",
    ),
    PlantedBug(
        "local reads: a lease outlives its configuration",
        RAFT,
        [(" and self.configuration_index <= floor", "")],
        test=f"{GRANTS}a_configuration_after_the_floor_ends_the_lease",
    ),
    PlantedBug(
        "local reads: a grant without a promise",
        RAFT,
        [("            self._timer.promise(SHORT_PROMISE_TICKS)\n", "")],
        test=f"{GRANTS}a_leader_that_has_stepped_down_elects_nobody_during_its_promise",
    ),
    PlantedBug(
        "local reads: the leader ends a lease a tick early",
        "replication/consensus/grants.py",
        [("= SHORT_PROMISE_TICKS, floor", "= SHORT_PROMISE_TICKS - 1, floor")],
        test=f"{GRANTS}a_lost_holder_delays_a_commit_for_the_whole_promise_and_no_longer",
    ),
    PlantedBug(
        "local reads: a grant to a follower of five voters",
        RAFT,
        [
            (
                "        if progress.is_quorum:\n",
                "        self._grant(progress, message)\n        if progress.is_quorum:\n",
            )
        ],
        test=f"{GRANTS}a_follower_of_five_voters_gets_no_lease",
    ),
    PlantedBug(
        "local reads: endless grants to a follower that receives nothing",
        RAFT,
        [("and progress.receipt >= progress.lease_floor", "")],
        test=f"{GRANTS}a_holder_that_receives_nothing_gets_no_third_lease",
    ),
    PlantedBug(
        "local reads: a transfer ignores the holders",
        RAFT,
        [("            transfer.postpone()\n        elif (", "            pass\n        if (")],
        test=f"{GRANTS}a_transfer_ends_the_grants_and_waits_for_the_holders",
    ),
    PlantedBug(
        "local reads: a grant after TIMEOUT_NOW",
        RAFT,
        [("self.read_rounds.may_lease\n            and not self.has", "not self.has")],
        test=f"{GRANTS}no_lease_is_granted_after_timeout_now_in_that_term",
    ),
    PlantedBug(
        "local reads: a removed voter is no holder",
        RAFT,
        [
            (
                "            self._followers.configure(",
                "            self.grants.end_term()\n            self._followers.configure(",
            )
        ],
        test=f"{GRANTS}a_removed_voter_stays_a_holder",
    ),
    PlantedBug(
        "local reads: a follower takes the grant of its earlier process",
        "replication/consensus/read_rounds.py",
        [("number > self._first and ", "")],
        test=f"{GRANTS}a_restarted_follower_takes_no_grant_of_its_earlier_process",
    ),
    PlantedBug(
        "local reads: the keys of pending entries are ignored",
        READS,
        [("            or pending.conflicts(keyspace, applied, command, argvs)\n", "")],
        test=f"{LOCAL}only_the_keys_of_a_pending_entry_need_a_round",
    ),
    PlantedBug(
        "local reads: an unknown command changes no key",
        PENDING,
        [("return [] if argv[0] in _WITHOUT_EFFECT else None", "return []")],
        simulation=SEEDS,
    ),
    PlantedBug(
        "local reads: a read depends only on the keys that it names",
        READS,
        [
            ("confined_command(argvs[0][0]) if", "confined_command(b'GET') if"),
            ("            or command.handler is not handler\n", ""),
        ],
        test=f"{LOCAL}a_read_sees_what_a_pending_entry_changes",
    ),
    PlantedBug(
        "local reads: a push changes no other key",
        PENDING,
        [("keyspace.blocked.by_key and keyspace.blocked.awaits(key)", "False")],
        test=f"{LOCAL}a_read_sees_the_destination_of_a_move_that_a_pending_push_serves",
    ),
    PlantedBug(
        "local reads: an eviction changes no key",
        PENDING,
        [("return argv[2::2]", "return []")],
        test=f"{LOCAL}a_pending_eviction_or_sweep_leaves_other_keys_local",
    ),
    PlantedBug(
        "local reads: a write leaves the feed as it is",
        PENDING,
        [(" or keyspace.is_feed(key)", "")],
        test=f"{LOCAL}a_read_of_the_feed_sees_every_pending_write",
    ),
    PlantedBug(
        "local reads: the time of a pending entry is ignored",
        READS,
        [("max(now_ms, self.raft.log_time_ms) if self.raft.uses_lease else now_ms", "now_ms")],
        test=f"{LOCAL}a_key_that_has_expired_at_the_leader_is_gone_at_a_follower_with_a_slow_clock",
    ),
    PlantedBug(
        "local reads: a reply overtakes an invalidation",
        READS,
        [("            client.is_tracking  #", "            False  #")],
        test=f"{LOCAL}a_tracking_client_gets_an_invalidation_before_the_reply_to_a_later_read",
    ),
    PlantedBug(
        "local reads: a reply overtakes a redirected invalidation",
        READS,
        [("            or client.is_redirect_target\n", "")],
        test=f"{LOCAL}the_target_of_a_redirect_gets_an_invalidation_before_the_reply_to_a_later_read",
    ),
    PlantedBug(
        "a sole voter ignores what its last follower has acknowledged",
        "replication/replica/core/base.py",
        [("            and self.applied_index >= self.raft.configuration_index\n", "")],
        test=f"{LAST_FOLLOWER}the_leader_reads_what_the_removed_follower_has_acknowledged",
    ),
    PlantedBug(
        "local reads: a sole voter breaks its promise after a rebuild",
        "replication/replica/replica.py",
        [("self.raft.campaign_first()", "self.raft.campaign()")],
        test=f"{LAST_FOLLOWER}a_rebuilt_leader_keeps_its_promise_to_the_removed_follower",
    ),
]
