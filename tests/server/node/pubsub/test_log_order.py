"""In cluster mode, the messages of scripts and transactions on one key arrive in log order."""

import random

import pytest

from respkv.data.keyspace.slots import slot_of
from tests.harness.client import Command
from tests.server.node.frontend.placements import placed
from tests.server.node.pubsub.listener import Listener

BODY = "redis.call('RPUSH', KEYS[1], ARGV[2]) return redis.call(ARGV[1], KEYS[1], ARGV[2])"
LIBRARY = f"#!lua name=chat\nredis.register_function('say', function(KEYS, ARGV) {BODY} end)"
WAYS = ["script", "function", "transaction", "script in a transaction"]


def saying(way: str, verb: str, room: bytes, text: str) -> list[Command]:
    """Return commands that append a text to a room's list, and publish it to the room."""
    if way == "transaction":
        return ["MULTI", ["RPUSH", room, text], [verb, room, text], "EXEC"]
    if way == "function":
        return [["FCALL", "say", "1", room, verb, text]]
    call: Command = ["EVAL", BODY, "1", room, verb, text]
    return [call] if way == "script" else ["MULTI", call, "EXEC"]


@pytest.mark.slow
@pytest.mark.parametrize("verb", ["PUBLISH", "SPUBLISH"])
@pytest.mark.parametrize("ways", [*[[way] for way in WAYS], WAYS], ids=[*WAYS, "mixed"])
def test_the_messages_of_a_key_arrive_in_log_order(ways: list[str], verb: str) -> None:
    """Reads delay a client in one partition only, so clients also come to wait for each other."""
    rng = random.Random(f"{ways} {verb}")
    with placed("cluster") as place:
        node, rooms = place.node, place.cluster.keys_led_by(place.node, 4)
        assert node.call("FUNCTION", "LOAD", LIBRARY) == b"chat"
        subscribe = verb.replace("PUBLISH", "SUBSCRIBE")
        listeners = [
            (room, Listener(each, f"{subscribe} {room.decode()}"))
            for room in rooms
            for each in place.cluster.nodes
        ]
        clients = {node.raw_client(): 0 for _ in range(5)}  # with the number of their commands
        for step in range(60):
            commands: list[Command] = []
            for at, room in enumerate(rng.choices(rooms, k=rng.randrange(4))):
                commands += saying(rng.choice(ways), verb, room, f"{step}.{at}")
                commands += ["PUBLISH typing x"] * rng.randrange(2)
            commands = commands or [["LLEN", rng.choice(rooms)]]
            client = rng.choice(list(clients))
            client.send_all(*commands)
            clients[client] += len(commands)
            if step % 20 == 10:
                client.close()
                del clients[client]
                clients[node.raw_client()] = 0
            place.cluster.advance(rng.choice([0, 0, 0.001, 0.003]))
        for client, count in clients.items():
            assert all(isinstance(each, int | bytes | list) for each in client.replies(count))
        place.cluster.advance(0.1)
        for room, listener in listeners:
            assert listener.poll() == node.call("LRANGE", room, "0", "-1") != []


@pytest.mark.slow
def test_clients_that_share_keys_keep_the_order_of_their_own_messages() -> None:
    rng = random.Random(1)
    with placed("cluster") as place:
        rooms = place.cluster.keys_led_by(place.node, 4)
        listener = Listener(place.node, "PSUBSCRIBE *")
        for name in "abcd":
            commands: list[Command] = []
            for at in range(0, 12, 2):
                commands += saying(
                    rng.choice(WAYS[::2]), "PUBLISH", rng.choice(rooms), f"{name}{at}"
                )
                commands.append(f"PUBLISH typing {name}{at + 1}")
            place.node.raw_client().send_all(*commands)
        place.cluster.advance(0.2)
        for letter in b"abcd":
            assert [int(each[1:]) for each in listener.poll() if each[0] == letter] == [*range(12)]


def test_clients_whose_reads_are_overtaken_do_not_wait_for_each_other() -> None:
    """A key expires during each read's round, so the read moves behind the other client's write."""
    with placed("cluster") as place:
        node = place.node
        first, *_, last = sorted(place.cluster.keys_led_by(node, 8), key=slot_of)
        listener = Listener(node, "PSUBSCRIBE *")
        clients = {node.raw_client(): (first, last), node.raw_client(): (last, first)}
        for peer in place.cluster.nodes:
            place.cluster.delay(node, peer, 0.04)
        node.pipeline(*[["SET", b"{%b}" % room, "1", "PX", "70"] for room in (first, last)])
        for client, (room, _) in clients.items():
            client.send_all("MULTI", ["GET", b"{%b}" % room], ["PUBLISH", room, "read"], "EXEC")
        place.cluster.advance(0.002)
        for client, (_, room) in clients.items():
            client.send_all(*saying("transaction", "PUBLISH", room, "written"))
        assert [client.replies(8)[3::4] for client in clients] == [[[None, 1], [1, 1]]] * 2
        place.cluster.advance(0.1)
        assert sorted(listener.poll()) == [b"read"] * 2 + [b"written"] * 2
