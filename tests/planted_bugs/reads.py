"""Planted bugs in reads and pipelines: ReadIndex, leases, uncommitted state and interleaving."""

from tests.planted_bugs.bug import PlantedBug

_PAIR_ROUNDS = "tests/replication/consensus/test_pair_rounds.py::"
_PIPELINES = "tests/server/node/frontend/test_pipelines.py::"
_MESSAGES = "tests/server/node/frontend/test_held_messages.py::"

BUGS = [
    PlantedBug(
        "SCAN lists the slots that a node has lost, to any client",
        "server/node/routing/scan_call.py",
        [("if self._may_miss(each, now_ms)]", "]")],
        simulation="tests listings",
    ),
    PlantedBug(
        "SCAN omits the slots that their new master has just omitted",
        "server/node/routing/scan_call.py",
        [("if any(slots & ~scan.share for scan in self._scans[master]):", "if False:")],
        test="tests/replication/cluster/routing/test_fan_out.py::"
        "test_scans_miss_nothing_if_slots_move_to_a_node_that_was_asked",
    ),
    PlantedBug(
        "KEYS omits the slots that their new master has just omitted",
        "server/node/routing/fan_out.py",
        [("            self._wanted += self._lost\n", "")],
        test="tests/replication/cluster/routing/test_fan_out.py::"
        "test_keys_misses_nothing_if_a_client_repeats_it_only_where_it_failed",
    ),
    PlantedBug(
        "read round confirmed by a follower of another leader",
        "replication/consensus/pair_rounds.py",
        [("raft.term == term and raft.role == FOLLOWER and raft.leader_id == sender", "True")],
        test=_PAIR_ROUNDS
        + "test_a_follower_confirms_only_the_partitions_in_which_it_still_follows",
    ),
    PlantedBug(
        "read round confirmed in another term",
        "replication/consensus/pair_rounds.py",
        [(" or raft.term != term", "")],
        test=_PAIR_ROUNDS + "test_a_reply_to_an_earlier_process_confirms_nothing",
    ),
    PlantedBug(
        "read round confirmed by the reply to an earlier one",
        "replication/consensus/pair_rounds.py",
        [("(reply.sender, number)", "(reply.sender, raft.read_rounds.last)")],
        test=_PAIR_ROUNDS + "test_a_late_reply_confirms_no_later_round",
    ),
    PlantedBug(
        "read round confirmed for a follower's earlier process",
        "server/member/multiraft/partitions.py",
        [("self._starts << 40", "0")],
        test="tests/replication/cluster/routing/test_read_rounds.py::"
        "test_a_restarted_follower_ignores_the_read_index_of_its_last_process",
    ),
    PlantedBug(
        "follower read before the read index is applied",
        "replication/replica/core/read_index_queue.py",
        [("confirmed.read_index = read_index", "confirmed.read_index = 0")],
        test="tests/server/node/replicated/test_stale_reads.py",
    ),
    PlantedBug(
        "round confirms a read that arrived later",
        "replication/replica/core/reads.py",
        [
            (
                "round_began(number, self.runtime.inputs)",
                "round_began(number, self.runtime.inputs + 9)",
            )
        ],
    ),
    PlantedBug(
        "follower reads answered out of order",
        "replication/replica/core/read_index_queue.py",
        [
            (
                "while self._open and self._open[0].number <= number:\n"
                "            confirmed = self._open.pop(0)",
                "for confirmed in [each for each in self._open if each.number == number]:\n"
                "            self._open.remove(confirmed)",
            )
        ],
        # The workload fails to parse a reply that belongs to another command.
        expected_error="TypeError",
    ),
    PlantedBug(
        "ReadIndex read of uncommitted script writes",
        "replication/replica/core/reads.py",
        [
            ("while not self.is_ahead:", "while self.state.speculation is None:"),
            ("done_serial or self.state.is_lost:", "done_serial:"),
        ],
        test="tests/replication/cluster/failover/test_dirty_reads.py::"
        "test_a_read_confirmed_after_an_uncommitted_script_is_not_dirty",
    ),
    PlantedBug(
        "scripts start during the submission that seals their batch",
        "replication/replica/core/base.py",
        [("self.leading_term and not in_flush:", "self.leading_term and False:")],
        test="tests/replication/replica/test_speculative_execution.py::"
        "test_a_batch_cut_within_its_turn_is_not_seen_before_its_sync",
    ),
    PlantedBug(
        "streamed reply reads a discarded keyspace",
        "server/frontend/output.py",
        [("            long.end_with(TryAgain())\n", "            pass\n")],
        scenario="discarded-keyspace",
    ),
    PlantedBug(
        "read joins an already proposed batch",
        "replication/replica/core/reads.py",
        [
            (
                "        elif client.batch_serial == self.proposals.current.serial:\n",
                """\
        elif client.batch_serial in [batch.serial for batch in self.proposals.sealed]:
            for batch in self.proposals.sealed:
                if batch.serial == client.batch_serial:
                    item = Item(client, handler, argvs, client.db, READ, client.principal)
                    batch.items.append(item)
        elif client.batch_serial == self.proposals.current.serial:
""",
            )
        ],
        profile="stalls",
    ),
    PlantedBug(
        "lease read on a leader that lags behind its commit index",
        "replication/replica/core/reads.py",
        [("if applied >= horizon:", "if self.leading_term:")],
        test="tests/server/node/replicated/test_confirmed_reads.py::"
        "test_a_lease_read_waits_for_a_write_that_a_follower_has_acknowledged",
    ),
    PlantedBug(
        "read index that ignores a follower's own commit",
        "replication/consensus/raft.py",
        [("return max(self.commit_index, self._vouched)", "return self.commit_index")],
        simulation="tests waves",
    ),
    PlantedBug(
        "lease read of uncommitted script writes",
        "replication/replica/core/reads.py",
        [
            (
                "            and not self.is_ahead\n            and self.log_clock",
                "            and self.log_clock",
            )
        ],
        profile="clocks",
        share="scripts",
    ),
    PlantedBug(
        "pipeline: a read does not stay with the write behind it",
        "replication/replica/core/reads.py",
        [
            ("return not (self._is_next_in_log() or self.refusals.flags & WRITE)", "return False"),
            ("pipeline.note_answered(record)", "pass"),
        ],
        share="shortages",  # its first seeds have leases
    ),
    PlantedBug(
        "pipeline: PUBLISH suspends its connection",
        "server/frontend/dispatch.py",
        [("if flags & AFTER_REPLIES and not", "if flags & (AFTER_REPLIES | IN_ORDER) and not")],
    ),
    PlantedBug(
        "pipeline: a follower separates reads from scripts",
        "replication/replica/core/base.py",
        [("is_speculative = is_speculative or is_plain_read(argvs)", "pass")],
        test=_PIPELINES + "test_a_followers_reads_and_scripts_share_one_entry",
    ),
    PlantedBug(
        "pipeline: a full entry is sealed midway",
        "replication/replica/core/reads.py",
        [("if pipeline.batch_serial == batch.serial:", "if False:")],
        test=_PIPELINES + "test_a_pipeline_is_not_divided_by_a_full_entry_or_a_full_queue",
    ),
    PlantedBug(
        "pipeline: only the read of an expired key joins the batch",
        "replication/replica/core/reads.py",
        [("pipeline.note_answered(record)", "pass")],
        test=_PIPELINES + "test_reads_see_one_state_although_a_key_expires_among_them",
    ),
    PlantedBug(
        "pipeline: the ACL is confirmed midway",
        "server/frontend/gates/gates.py",
        [("_needs_confirmed_acl(session, prepared, stretch.runs)", "False")],
        test=_PIPELINES + "test_the_pipeline_of_a_restricted_user_is_not_interleaved",
    ),
    PlantedBug(
        "pipeline: a forwarded message overtakes a held one",
        "replication/replica/core/forwarding.py",
        [("if would_overtake(self._proposals.sealed, batch, sent.clients):", "if False:")],
        test="tests/server/node/replicated/test_message_order.py::"
        "test_a_message_with_a_write_does_not_overtake_those_without",
    ),
    PlantedBug(
        "pipeline: a script's message overtakes a held one",
        "server/node/routing/reply_order.py",
        [("is_behind = is_behind or isinstance(reply, OrderedCall)", "is_behind = False")],
        test=_MESSAGES + "test_the_messages_of_one_client_keep_their_order",
    ),
    PlantedBug(
        "pipeline: a reset drops the requests that wait",
        "server/frontend/connection.py",
        [("inbox.has_requests and not session.is_cancelled_by_close", "False")],
        test=_MESSAGES + "test_what_a_client_has_sent_runs_after_it_has_gone",
    ),
]
