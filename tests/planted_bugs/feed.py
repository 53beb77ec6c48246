"""Planted bugs in what notifies clients: the change feed, pub/sub and invalidations."""

from tests.planted_bugs.bug import PlantedBug

_FEED = "tests.simulation --with feed scaling"

GAPS = "tests/server/node/pubsub/test_gaps.py::"
QUIET = "tests/server/node/pubsub/test_quiet.py::"
COUNTS = "tests/server/node/replicated/test_subscriber_counts.py::"
ORDER = "tests/server/node/pubsub/test_invalidation_order.py::"

BUGS = [
    PlantedBug(
        "a change without its event",
        "data/keyspace/keyspace.py",
        [("not kind & (NEW | KEY_MISS)", "not kind & (NEW | KEY_MISS | EXPIRED)")],
        simulation=_FEED,
    ),
    PlantedBug(
        "a snapshot turns the feed off",
        "data/keyspace/snapshots/state.py",
        [("keyspace.has_feed = keyspace.feed.keep > 0", "pass")],
        simulation=_FEED,
    ),
    PlantedBug(
        "the child of a split has no feed",
        "data/keyspace/snapshots/split.py",
        [("child.feed, child.has_feed = feed, keyspace.has_feed", "pass")],
        simulation=_FEED,
    ),
    PlantedBug(
        "an automatic split overlooks a new feed",
        "server/member/split/leader.py",
        [("self._is_automatic and _needs_operator(replica)", "False")],
        test="tests/data/feed/test_split.py::test_turning_it_on_stops_an_automatic_split_that_has_begun",
    ),
    PlantedBug(
        "a missing message number goes unnoticed",
        "server/pubsub/peer_streams.py",
        [
            (
                "            stream.number = number\n            self._on_gap()\n",
                "            pass\n",
            )
        ],
        test=GAPS + "test_a_link_that_loses_a_message_disconnects_the_subscribers_behind_it",
    ),
    PlantedBug(
        "the subscribers of a failed leader stay connected",
        "server/member/pubsub/term_changes.py",
        [("if not was_quiet:", "if False:")],
        test=GAPS + "test_a_failed_leader_disconnects_only_the_subscribers_of_messages",
    ),
    PlantedBug(
        "a restarted leader vouches for its earlier process",
        "server/member/pubsub/term_changes.py",
        [("self._restarted.setdefault(node, self._streams.peers[node].number)", "pass")],
        test=GAPS + "test_a_leader_that_restarts_at_once_has_failed",
    ),
    PlantedBug(
        "a new term does not wait for the previous leader",
        "server/member/pubsub/term_changes.py",
        [("WAIT_TICKS_MAX if may_come.issuperset(missing) else 1", "0")],
        test=GAPS + "test_requested_failovers_and_stops_disconnect_nobody",
    ),
    PlantedBug(
        "a follower fails silently between a write and its message",
        "server/member/pubsub/peer_relay.py",
        [("OWES_MESSAGES if self._publishers else 0", "0")],
        test=GAPS + "test_a_follower_that_fails_between_a_write_and_its_message_is_a_gap",
    ),
    PlantedBug(
        "quiet: a follower ignores the survivors",
        "server/member/pubsub/quiet.py",
        [("if not all(check.answers.values()):", "if False:")],
        test=QUIET + "test_a_message_that_only_the_other_follower_has_is_a_gap",
    ),
    PlantedBug(
        "quiet: an entry with messages leaves unannounced",
        "server/member/multiraft/partitions.py",
        [("self.before_entries()", "pass")],
        test=QUIET + "test_a_leader_that_fails_during_its_first_message_loses_none_silently",
    ),
    PlantedBug(
        "log order: a message overtakes another client's held one",
        "server/node/routing/reply_order.py",
        [("last = self.log_order.last(source.partition)", "last = None")],
        test="tests/server/node/pubsub/test_log_order.py",
    ),
    PlantedBug(
        "log order: two clients wait for each other's messages",
        "server/node/routing/reply_order.py",
        [("if first.reply_order is reply_order:", "if False:")],
        test="tests/server/node/pubsub/test_log_order.py",
    ),
    PlantedBug(
        "a snapshot hides keyspace events",
        "replication/replica/replica.py",
        [("self.runtime.notifier.changes_missed()", "pass")],
        test=GAPS + "test_a_snapshot_disconnects_the_clients_that_follow_changes",
    ),
    PlantedBug(
        "a subscription is confirmed before the peers count it",
        "server/member/pubsub/subscriber_gossip.py",
        [("client.awaited_report = self._last_number + 1", "pass")],
        test=COUNTS + "test_a_confirmation_waits_until_all_nodes_count",
    ),
    PlantedBug(
        "invalidations wait for a heartbeat",
        "server/member/pubsub/peer_relay.py",
        [("replica.raft.await_all_commits(sender) and ", "")],
        test=ORDER + "test_a_follower_does_not_wait_for_a_heartbeat",
    ),
    PlantedBug(
        "an invalidation overtakes the reply that it concerns",
        "server/node/routing/router.py",
        [("reply_order.insert_behind_replies(OrderedCall(push, False))", "False")],
        test=ORDER
        + "test_an_invalidation_does_not_overtake_a_read_that_waits_for_another_partition",
    ),
    PlantedBug(
        "an expired key is invalidated before the reply",
        "replication/replica/core/reads.py",
        [("seen_expired and answered == len(argvs):", "seen_expired:")],
        test=ORDER + "test_the_invalidation_of_an_expired_key_follows_the_read",
    ),
]
