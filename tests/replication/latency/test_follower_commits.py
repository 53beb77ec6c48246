"""A follower acknowledges a write before the leader knows that it is committed."""

import pytest

from tests.harness.client import InlineClient
from tests.replication.latency.zones import SCRIPT, Zones


def write_ahead_of_the_leader(zones: Zones, command: str):
    """Return the other follower, which cannot sync. The writer's acknowledgement is slow."""
    leader, (writer, other) = zones.leader(), zones.followers()
    client = InlineClient(writer)
    other.hang_disk(0.5)
    client.send_all(command)
    zones.advance(0.005)
    zones.delay(writer, leader, 0.2)
    assert client.reply() == 1
    return other


@pytest.mark.parametrize("command", ["INCR count", SCRIPT], ids=["write", "script"])
def test_later_reads_at_the_other_nodes_see_the_write(command) -> None:
    with Zones() as zones:
        readers = [InlineClient(zones.leader()), InlineClient(zones.followers()[1])]
        write_ahead_of_the_leader(zones, command)
        for reader in readers:
            reader.send_all("GET count")
        assert [reader.reply() for reader in readers] == [b"1", b"1"]


def test_a_later_message_follows_the_notification_of_the_write() -> None:
    with Zones("--notify-keyspace-events", "K$") as zones:
        leader = zones.leader()
        subscriber = InlineClient(leader)
        subscriber.pipeline("SUBSCRIBE __keyspace@0__:count", "SUBSCRIBE news")
        write_ahead_of_the_leader(zones, "INCR count")
        leader.call("PUBLISH", "news", "written")
        assert [subscriber.reply()[2] for _ in range(2)] == [b"incrby", b"written"]


def test_a_later_message_follows_that_of_a_script() -> None:
    with Zones() as zones:
        leader = zones.leader()
        subscriber = InlineClient(leader)
        subscriber("SUBSCRIBE news")
        write_ahead_of_the_leader(zones, "EVAL \"redis.call('PUBLISH', 'news', 'a') return 1\" 0")
        leader.call("PUBLISH", "news", "b")
        assert [subscriber.reply()[2] for _ in range(2)] == [b"a", b"b"]


def test_the_write_survives_the_leader() -> None:
    with Zones() as zones:
        leader = zones.leader()
        other = write_ahead_of_the_leader(zones, SCRIPT)
        leader.kill()
        zones.advance(2)
        assert other.call("GET", "count") == b"1"
