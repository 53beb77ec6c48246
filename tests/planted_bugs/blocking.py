"""Planted bugs in blocking commands: serving, timeouts and cancellation."""

from tests.planted_bugs.bug import PlantedBug

BUGS = [
    PlantedBug(
        "blocked calls of a dead node are kept",
        "server/member/multiraft/partitions.py",
        [("replica.node_changed(number, up, number in self.detector.silent)", "pass")],
        scenario="crashed-consumer",
    ),
    PlantedBug(
        "in-flight blocking call is not cancelled",
        "replication/replica/core/blocking.py",
        [("replica.log_internal(self._cancel_command, call.token, reason)", "pass")],
        test="tests/replication/cluster/failover/test_gone_consumers.py::"
        "test_a_client_that_closes_before_its_call_commits",
    ),
    PlantedBug(
        "blocked call served after its timeout",
        "replication/replica/execution/unblock.py",
        [("0 < call.deadline_ms < keyspace.now_ms", "False")],
        scenario="timed-out-consumer",
    ),
    PlantedBug(
        "blocked calls of a frozen follower are served",
        "replication/replica/core/blocking.py",
        [("self._drop_calls_of_unresponsive(replica)", "pass")],
        scenario="silent-consumer",
    ),
    PlantedBug(
        "cancellation lost while there is no leader",
        "replication/replica/core/blocking.py",
        [("self._unlogged_unblocks.append((command, argvs[0]))", "pass")],
        scenario="leaderless-consumer",
    ),
    PlantedBug(
        "push overtakes a saved cancellation",
        "replication/replica/core/writes.py",
        [("self._blocked.before_write(self)", "pass")],
        scenario="push-after-disconnect",
    ),
    PlantedBug(
        "retransmission backs off without a limit",
        "replication/replica/protocol/forward.py",
        [("min(2 * self.timeout_ticks, RESENT_AFTER_TICKS_MAX)", "2 * self.timeout_ticks")],
        scenario="reconnected-follower",
    ),
    PlantedBug(
        "CLIENT KILL replies before the cancellation",
        "server/daemon/commands/client_list.py",
        [("node.replica.answer_after_batch(caller)", "pass")],
        scenario="killed-consumer",
    ),
    PlantedBug(
        "blocked call served once per key",
        "data/keyspace/blocked.py",
        [
            (
                "        for key in call.keys:\n            _remove_from(",
                "        for key in call.keys[:1]:\n            _remove_from(",
            )
        ],
        # Otherwise the leftover call would time out again and again, in an endless loop.
        elsewhere=(
            "replication/replica/execution/unblock.py",
            "0 < call.deadline_ms < keyspace.now_ms",
            "False",
        ),
        share="waiting",
    ),
    PlantedBug(
        "newest blocked call served first",
        "data/keyspace/blocked.py",
        [
            (
                "list(islice(waiting.values(), skip, skip + count))",
                "list(islice(reversed(waiting.values()), skip, skip + count))",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "blocking timeout decided at proposal",
        "replication/replica/core/blocking.py",
        [
            (
                "            self._closed_calls.append(call.call_id)\n",
                """\
            self._closed_calls.append(call.call_id)
        elif replica.leading_term and self._calls.pop(call.call_id, None):
            call.client.is_blocked = False
            replica.reply_all(call.client, [None])
            call.reason = b"GONE"
""",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "held blocking call counts as answered",
        "server/frontend/client_session.py",
        [("if not (self.is_waiting or self.closing):", "if True:")],
        share="waiting",
    ),
    PlantedBug(
        "blocked XREADGROUP does not advance the group",
        "data/commands/streams/reads.py",
        [
            (
                "    _read_new(keyspace, key, stream, options, delivered)\n    return PairMap(",
                """\
    last_id = group.last_id
    _read_new(keyspace, key, stream, options, delivered)
    group.last_id = last_id
    return PairMap(""",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "unblocked client is still served",
        "data/commands/common/blocking.py",
        [
            (
                """\
    else:
        keyspace.blocked.answer(call, unblock_reply(reason))
""",
                """\
    elif reason == b"ERROR":
        keyspace.blocked.answered.append(((call.index, call.position), unblock_reply(reason)))
    else:
        keyspace.blocked.answer(call, unblock_reply(reason))
""",
            )
        ],
        share="waiting",
    ),
    PlantedBug(
        "acknowledged stream entry is claimed",
        "data/commands/streams/pending.py",
        [
            (
                """\
        if delivery is None and not options.force:
            continue
""",
                "",
            )
        ],
        share="waiting",
    ),
]
