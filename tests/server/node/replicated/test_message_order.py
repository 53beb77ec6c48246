"""Messages reach every subscriber in the order of their replies, through whichever nodes."""

import itertools
import time
from typing import Any

import pytest

from tests.harness.client import Client
from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.server.node.pubsub.listener import Listener

PUBLISH = "redis.call('PUBLISH', 'news', ARGV[1])"


def subscriber(node: SimulatedNode, *channels: str) -> Client:
    client = node.raw_client()
    for channel in ("news", *channels):
        client.call("SUBSCRIBE", channel)
    return client


def received(group: SimulatedReplicatedCluster, client: Client) -> list[bytes]:
    """Return the messages that a subscriber has got after a second."""
    group.advance(1)
    client.send("PING")
    messages = []
    while (reply := client.reply()) != [b"pong", b""]:
        assert reply != "closed"
        messages.append(reply[2])
    return messages


def numbers(count: int) -> list[bytes]:
    return [b"%d" % number for number in range(count)]


def publish(client: Client, way: int, message: bytes) -> None:
    """Publish in one of four ways, and wait for the reply."""
    plain, script = ["PUBLISH", "news", message], ["EVAL", PUBLISH, "0", message]
    commands: list[list[Any]] = [
        [plain],
        [script],
        ["MULTI", plain, "EXEC"],
        ["MULTI", "INCR sent", plain, "EXEC"],
    ]
    client.pipeline(*commands[way % 4])


def test_slow_links_do_not_reorder_messages(group: SimulatedReplicatedCluster) -> None:
    subscribers = [subscriber(node) for node in group.nodes]
    pool = [node.raw_client() for node in group.nodes]
    for number, (sender, recipient) in enumerate(itertools.permutations(group.nodes, 2)):
        group.delay(sender, recipient, 0.03 if number in (0, 3, 4) else 0.001)
    for number, message in enumerate(numbers(48)):
        publish(pool[number % 3], number // 6, message)
    assert [received(group, each) for each in subscribers] == [numbers(48)] * 3


def test_a_transaction_publishes_by_turns_with_its_scripts(
    group: SimulatedReplicatedCluster,
) -> None:
    subscribers = [subscriber(node) for node in group.nodes]
    group.advance(0.1)
    for node in group.nodes:
        script = ["EVAL", PUBLISH, "0", "1"]
        replies = node.pipeline("MULTI", "PUBLISH news 0", script, "PUBLISH news 2", "EXEC")
        assert replies[-1] == [3, None, 3]
    assert [received(group, each) for each in subscribers] == [numbers(3) * 3] * 3


def test_a_user_who_has_lost_the_channel_publishes_nothing_beside_a_script(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, follower = group.leader(), group.followers()[0]
    listener, client = subscriber(leader), follower.raw_client()
    leader.pipeline("ACL SETUSER app on nopass +@all ~* &*")
    client.pipeline("AUTH app any", "MULTI", "PUBLISH news 0", ["EVAL", "return 1", "0"])
    leader.pipeline("ACL SETUSER app resetchannels")
    refusal, result = client.call("EXEC")
    assert (str(refusal)[:6], result) == ("NOPERM", 1)
    assert received(group, listener) == []


def test_notifications_keep_their_place_among_messages() -> None:
    with SimulatedReplicatedCluster("--notify-keyspace-events", "E$m") as group:
        events = "__keyevent@0__:set", "__keyevent@0__:keymiss"
        subscribers = [subscriber(node, *events) for node in group.nodes]
        pool = [node.raw_client() for node in group.nodes]
        group.delay(group.followers()[0], group.leader(), 0.01)
        for number, text in enumerate(numbers(36)):
            commands = [["SET", text, "x"], ["PUBLISH", "news", text], ["GET", text]]
            pool[number // 4 % 3].call(*commands[number % 3])
        assert [received(group, each) for each in subscribers] == [numbers(36)] * 3


def test_a_message_does_not_wait_for_a_heartbeat_behind_a_notification() -> None:
    with SimulatedReplicatedCluster("--notify-keyspace-events", "E$") as group:
        leader, slow = group.leader(), group.followers()[0]
        listener, client = subscriber(slow), leader.raw_client()
        began = time.monotonic()
        for message in numbers(10):
            slow.hang_disk(0.001)
            client.pipeline("SET key value", ["PUBLISH", "news", message])
            assert listener.reply()[2] == message
        assert time.monotonic() - began < 0.5  # half of ten heartbeat intervals


def test_a_pipeline_takes_one_round_trip(group: SimulatedReplicatedCluster) -> None:
    leader, follower = group.leader(), group.followers()[0]
    listener, client = subscriber(leader), follower.raw_client()
    group.advance(0.1)
    group.delay(follower, leader, 0.05)
    began = time.monotonic()
    replies = client.pipeline(*[["PUBLISH", "news", each] for each in numbers(100)], "QUIT")
    assert replies == [1] * 100 + [b"OK"]
    assert 0.05 < time.monotonic() - began < 0.1
    assert received(group, listener) == numbers(100)


def test_a_client_that_never_pauses_gets_its_replies(group: SimulatedReplicatedCluster) -> None:
    leader, follower = group.leader(), group.followers()[0]
    client = follower.raw_client()
    group.delay(follower, leader, 0.02)
    for _ in range(10):
        client.send("PUBLISH", "news", "x")
        group.advance(0.005)
    client.socket.settimeout(0)
    assert client.replies(4) == [0] * 4


def test_a_client_does_not_hear_what_it_published_before_subscribing(
    group: SimulatedReplicatedCluster,
) -> None:
    client = group.followers()[0].raw_client()
    assert client.pipeline("PUBLISH news early", "SUBSCRIBE news")[0] == 0
    assert received(group, client) == []


def test_monitor_shows_a_subscription_that_waits_once(group: SimulatedReplicatedCluster) -> None:
    follower = group.followers()[0]
    group.delay(follower, group.leader(), 0.05)
    monitor = follower.raw_client()
    monitor.call("MONITOR")
    follower.pipeline("PUBLISH news early", "SUBSCRIBE news", "PING")
    names = [line.split(b'"')[1] for line in monitor.replies(3)]
    assert names == [b"PUBLISH", b"SUBSCRIBE", b"PING"]


def test_a_frozen_follower_delays_nobody_and_keeps_the_order(
    group: SimulatedReplicatedCluster,
) -> None:
    frozen, other = group.followers()
    listener, pool = subscriber(frozen), [other.raw_client(), group.leader().raw_client()]
    group.delay(other, frozen, 0.05)
    frozen.pause()
    began = time.monotonic()
    for number, message in enumerate(numbers(10)):
        pool[number % 2].call("PUBLISH", "news", message)
    assert time.monotonic() - began < 0.1
    frozen.resume()
    assert received(group, listener) == numbers(10)


@pytest.mark.parametrize("fault", ["pause", "kill"])
def test_publishers_survive_the_leader_and_repeat_no_message(
    group: SimulatedReplicatedCluster, fault: str
) -> None:
    leader, followers = group.leader(), group.followers()
    listeners = [Listener(node) for node in followers]
    pool = [node.raw_client() for node in followers]
    group.delay(leader, followers[0], 0.2)  # one node gets the first message, its origin too late
    pool[0].send("PUBLISH", "news", "0")
    group.advance(0.01)
    getattr(leader, fault)()
    began = time.monotonic()
    pool[0].reply()
    for number, message in enumerate(numbers(10)[1:], 1):
        pool[number % 2].call("PUBLISH", "news", message)
    assert time.monotonic() - began < 2
    leader.resume()
    group.advance(2)
    for each in listeners:
        messages = each.poll()
        assert messages == numbers(len(messages) if each.is_closed else 10)


def test_a_leader_that_was_frozen_does_not_order_messages_on_its_own(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, followers = group.leader(), group.followers()
    late = leader.raw_client()
    late.call("PING")
    leader.pause()
    late.send("PUBLISH", "news", "1")
    assert followers[1].call("SET", "elected", "1") == b"OK"
    group.advance(1)
    listener = subscriber(followers[0])
    followers[1].call("PUBLISH", "news", "0")
    assert listener.reply()[2] == b"0"
    leader.resume()
    late.reply()
    assert received(group, listener) == [b"1"]


def test_a_message_that_a_link_has_lost_is_sent_again_before_the_next(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, follower = group.leader(), group.followers()[0]
    listener, client = subscriber(leader), follower.raw_client()
    group.cut(follower, inbound=False)
    client.send("PUBLISH", "news", "0")
    group.advance(0.01)
    group.heal(settle=False)
    client.send("PUBLISH", "news", "1")
    assert len(client.replies(2)) == 2
    assert received(group, listener) == numbers(2)


def test_publish_needs_no_quorum(group: SimulatedReplicatedCluster) -> None:
    leader, (follower, other) = group.leader(), group.followers()
    client = follower.raw_client()
    leader.pause()
    other.pause()
    began = time.monotonic()
    for _ in range(20):
        assert client.call("PUBLISH", "news", "x") == 0
    assert time.monotonic() - began < 2


@pytest.mark.parametrize("beside", ["PING", "EVAL return 0", "SENTINEL FAILOVER mymaster"])
def test_messages_arrive_in_the_order_of_their_writes(
    group: SimulatedReplicatedCluster, beside: str
) -> None:
    leader, (slow, other) = group.leader(), group.followers()
    subscribers = [subscriber(node) for node in group.nodes]
    pool, bystander = [node.raw_client() for node in group.nodes], other.raw_client()
    group.delay(leader, slow, 0.02)
    group.delay(other, leader, 0.005)
    leader.hang_disk(0.08)
    for number, text in enumerate(numbers(60)):
        write, message = ["RPUSH", "log", text], ["PUBLISH", "news", text]
        ways: list[list[Any]] = [
            [write, message],
            [message, write],
            ["MULTI", write, message, "EXEC"],
        ]
        if number == 10 or beside.startswith("EVAL"):
            bystander.send_all(beside)
        pool[number % 3].send_all(*ways[number // 3 % 3])
        group.advance(0.002)
    heard, log = (
        [received(group, each) for each in subscribers],
        leader.call("LRANGE", "log", "0", "-1"),
    )
    assert len(log) == 60
    assert heard == [log] * 3
    assert (group.leader() is not leader) == ("FAILOVER" in beside)


def test_an_aborted_or_repeated_transaction_publishes_nothing(
    group: SimulatedReplicatedCluster,
) -> None:
    follower = group.followers()[0]
    listener, client, other = subscriber(follower), follower.raw_client(), follower.raw_client()
    for ticket, beside in enumerate(["PING", "EVAL return 0"], 1):
        once = "MULTI", "INCR n", "PUBLISH news once", f"RESPKV.ONCE client {ticket} EXEC"
        for first in ("INCR n", "GET n"):
            client.pipeline("WATCH n", "INCR n")
            other.send_all(beside)
            client.pipeline("INCR n", "MULTI", first, "PUBLISH news aborted", "EXEC", *once, *once)
    assert received(group, listener) == [b"once"] * 2


def test_a_message_with_a_write_does_not_overtake_those_without(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, follower = group.leader(), group.followers()[0]
    listener, client = subscriber(leader), follower.raw_client()
    group.delay(leader, follower, 0.02)
    for number in range(12):
        client.send_all(*["INCR n"] * (number % 2), f"PUBLISH news {number}")
        group.advance(0.005)
    assert received(group, listener) == numbers(12)


def test_a_leader_that_was_frozen_does_not_publish_an_old_value(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, followers = group.leader(), group.followers()
    client = followers[0].raw_client()
    for node in followers:
        group.delay(leader, node, 0.02)
    client.send_all("SET key old", "PUBLISH news old")
    group.advance(0.01)
    leader.pause()
    assert client.replies(2) == [b"OK", 0]
    group.advance(1.5)
    listener = Listener(followers[1])
    client.pipeline("SET key new", "PUBLISH news new")
    leader.resume()
    group.advance(1)
    assert listener.poll() == [b"new"]


def test_a_subscriber_gets_what_was_published_before_it_leaves(
    group: SimulatedReplicatedCluster,
) -> None:
    leader, slow = group.leader(), group.followers()[0]
    group.delay(leader, slow, 0.02)
    for leaving in ("UNSUBSCRIBE", "RESET", "QUIT"):
        listener = subscriber(slow)
        assert leader.call("PUBLISH", "news", "last") == 1
        assert listener.call(leaving) == [b"message", b"news", b"last"]
        listener.reply()


def test_a_new_subscriber_gets_no_events_of_answered_writes() -> None:
    with SimulatedReplicatedCluster("--notify-keyspace-events", "E$") as group:
        leader, slow = group.leader(), group.followers()[0]
        group.delay(leader, slow, 0.02)
        for command in ("SUBSCRIBE __keyevent@0__:set", "PSUBSCRIBE __key*"):
            listener = slow.raw_client()
            leader.call("SET", "earlier", "1")
            listener.pipeline(command)
            leader.call("SET", "later", "1")
            assert listener.reply()[-1] == b"later"
