"""Replicated mode: CLIENT, PUBSUB and SCRIPT commands cover all nodes."""

import contextlib
import threading
from collections.abc import Iterator
from functools import partial

import pytest
import redis

from tests.harness.simulated import SimulatedNode, SimulatedReplicatedCluster
from tests.harness.wait import wait_until

ENDLESS = "while true do end"


@pytest.fixture
def server() -> Iterator[SimulatedReplicatedCluster]:
    with SimulatedReplicatedCluster() as server:
        yield server


def one_connection(node: SimulatedNode, **options: object) -> redis.Redis:
    return node.redis(single_connection_client=True, **options)


def listed(client: redis.Redis, **options: object) -> dict[int, dict[str, str]]:
    """Return the lines of CLIENT LIST by id, asserting that the ids are unique."""
    lines = client.client_list(**options)
    found = {int(line["id"]): line for line in lines}
    assert len(found) == len(lines)
    return found


def pause_writes(client: redis.Redis) -> None:
    assert client.client_pause(600_000, all=False)


def is_busy(leader: SimulatedNode) -> bool:
    """Return whether the leader replies BUSY; a call sent before the threshold times out."""
    try:
        return "BUSY" in str(leader.call("SET", "any", "value", seconds=1))
    except OSError:
        return False


# --- subscribers -------------------------------------------------------------------------------


def test_publish_and_pubsub_count_the_subscribers_of_all_nodes(
    server: SimulatedReplicatedCluster,
) -> None:
    one, other, third = server.clients
    with one.pubsub() as at_one, other.pubsub() as at_other, third.pubsub() as at_third:
        at_one.subscribe("news", "only-here")
        at_other.subscribe("news")
        at_other.psubscribe("n*")
        at_third.psubscribe("n*", "*s")
        for client in server.clients:
            wait_until(lambda client=client: client.publish("news", "hello") == 5)
            assert client.pubsub_numsub("news", "only-here", "none") == [
                (b"news", 2),
                (b"only-here", 1),
                (b"none", 0),
            ]
            assert client.pubsub_numpat() == 2
            assert sorted(client.pubsub_channels()) == [b"news", b"only-here"]
            assert client.pubsub_channels("o*") == [b"only-here"]
        at_other.unsubscribe("news")
        wait_until(lambda: third.publish("news", "hello") == 4)
    for client in server.clients:
        wait_until(lambda client=client: client.publish("news", "hello") == 0)
        assert client.pubsub_channels() == []
        assert client.pubsub_numpat() == 0


def test_shard_channels_belong_to_all_nodes(server: SimulatedReplicatedCluster) -> None:
    one, other, _ = server.clients
    with one.pubsub() as subscriber:
        subscriber.execute_command("SSUBSCRIBE", "shard")
        wait_until(lambda: other.execute_command("SPUBLISH", "shard", "hello") == 1)
        assert other.execute_command("PUBSUB", "SHARDNUMSUB", "shard") == [b"shard", 1]
        assert subscriber.parse_response()[0] == b"ssubscribe"
        assert subscriber.parse_response() == [b"smessage", b"shard", b"hello"]


@pytest.mark.slow
def test_counts_are_right_after_a_node_was_lost_and_came_back() -> None:
    with SimulatedReplicatedCluster() as server:
        survivor, lost = server.followers()
        client = one_connection(survivor)
        many = [f"channel-{number}" for number in range(3_000)]
        with one_connection(lost).pubsub() as at_lost, client.pubsub() as at_survivor:
            at_lost.subscribe("news")
            at_survivor.subscribe("news", *many)
            wait_until(lambda: client.publish("news", "hello") == 2)
            lost.kill()
            wait_until(lambda: client.publish("news", "hello") == 1)
            server.start(lost)
            back = one_connection(lost)
            wait_until(lambda: back.publish("news", "hello") == 1)
            wait_until(lambda: len(back.pubsub_channels("channel-*")) == len(many))
            with back.pubsub() as again:
                again.subscribe("news")
                wait_until(lambda: client.publish("news", "hello") == 2)


def test_an_unknown_script_is_refused_behind_a_message_that_waits_for_a_commit(
    server: SimulatedReplicatedCluster,
) -> None:
    for node in server.nodes:
        with node.raw_client() as client:
            for each in server.nodes:
                each.hang_disk(0.2)
            client.send_all("SET k 1", "PUBLISH news x")
            server.advance(0.05)
            client.send_all("GET k", f"EVALSHA {'0' * 40} 0")
            *replies, error = client.replies(4)
            assert replies == [b"OK", 0, b"1"]
            assert str(error).startswith("NOSCRIPT")


# --- clients -----------------------------------------------------------------------------------


@pytest.mark.recent_redis_py
def test_client_ids_are_unique_and_every_node_lists_them(
    server: SimulatedReplicatedCluster,
) -> None:
    clients = [one_connection(node, client_name=f"at-{node.port}") for node in server.nodes * 2]
    ids = [client.client_id() for client in clients]
    assert len(set(ids)) == len(ids)
    for client in clients:
        found = listed(client)
        assert [found[number]["name"] for number in ids] == [
            f"at-{node.port}" for node in server.nodes * 2
        ]
        own = found[client.client_id()]
        assert (own["cmd"], own["flags"]) == ("client|list", "N")
        assert set(listed(client, client_id=ids[1:4])) == set(ids[1:4])
        with pytest.raises(redis.ResponseError, match="Unknown client type"):
            client.execute_command("CLIENT", "LIST", "TYPE", "other")
    for client in clients:
        client.close()


def test_a_pipeline_around_client_list_is_answered_in_order(
    server: SimulatedReplicatedCluster,
) -> None:
    for client in server.clients:
        client.ping()  # opens the connection
    for client in server.clients:
        with client.pipeline(transaction=False) as pipeline:
            pipeline.set("key", 1).client_list().incr("key").client_list().get("key")
            replies = pipeline.execute()
        assert (replies[0], replies[2], replies[4]) == (True, 2, b"2")
        assert len(replies[1]) == len(replies[3]) >= 3
        # In a transaction, CLIENT LIST covers only this node
        with client.pipeline() as transaction:
            assert transaction.set("key", 1).client_list().execute()[1]


def test_client_kill_closes_clients_of_any_node(server: SimulatedReplicatedCluster) -> None:
    killer = one_connection(server.nodes[0])
    for node in server.nodes:
        for filters in ("ID", "ADDR", "address alone"):
            victim = one_connection(node)
            number = victim.client_id()
            address = listed(killer)[number]["addr"]
            if filters == "ID":
                assert killer.client_kill_filter(_id=number) == 1
            elif filters == "ADDR":
                assert killer.client_kill_filter(addr=address) == 1
            else:
                assert killer.client_kill(address)
            assert number not in listed(killer)
            victim.close()
    with pytest.raises(redis.ResponseError, match="No such client"):
        killer.client_kill("127.0.0.1:1")
    with pytest.raises(redis.ResponseError, match="syntax error"):
        killer.execute_command("CLIENT", "KILL", "ID", 1, "ADDR")
    own = killer.client_id()
    assert killer.client_kill_filter(_id=own) == 0
    assert killer.client_kill_filter(_id=own, skipme=False) == 1  # the reply precedes the close
    killer.close()


def test_client_unblock_unblocks_a_client_of_any_node(server: SimulatedReplicatedCluster) -> None:
    for node in server.nodes:
        blocked = one_connection(node)
        number = blocked.client_id()
        waiting = server.spawn(lambda blocked=blocked: blocked.blpop("q", 0))
        for client in server.clients:
            assert client.client_unblock(number + 1) is False
        wait_until(lambda number=number: server.clients[0].client_unblock(number))
        assert waiting.result() is None
        blocked.close()


def test_a_client_is_listed_as_blocked_only_once_its_command_has_taken_effect(
    server: SimulatedReplicatedCluster,
) -> None:
    leader = server.leader()
    with leader.raw_client() as reader:
        listing = ("CLIENT", "LIST", "ID", b"%d" % reader.call("CLIENT", "ID"))
        for follower in server.followers():
            follower.hang_disk(0.5)
        reader.send("XREAD", "BLOCK", "0", "STREAMS", "events", "$")
        server.advance(0.1)
        assert b" flags=N " in leader.call(*listing)
        server.advance(1)
        assert b" flags=b " in leader.call(*listing)


@contextlib.contextmanager
def writing(server: SimulatedReplicatedCluster, nodes: list[SimulatedNode]) -> Iterator[None]:
    """Run two clients per node that increment "counter" by pipeline, script and transaction."""
    stopping = threading.Event()

    def write(writer: redis.Redis) -> None:
        while not stopping.is_set():
            with writer.pipeline(transaction=False) as pipeline:
                pipeline.get("counter").incr("counter").get("counter").incr("counter")
                pipeline.eval("return redis.call('INCR', KEYS[1])", 1, "counter").execute()
            with writer.pipeline() as transaction:
                transaction.incr("counter").get("counter").execute()
        writer.close()

    tasks = [server.spawn(partial(write, one_connection(node))) for node in nodes * 2]
    yield
    stopping.set()
    one_connection(nodes[0]).client_unpause()
    for task in tasks:
        task.result()


@pytest.mark.slow
def test_no_node_writes_after_client_pause_has_answered(server: SimulatedReplicatedCluster) -> None:
    def total() -> int:
        return int(server.clients[0].get("counter") or 0)

    with writing(server, server.nodes):
        for client in server.clients * 3:
            before = total()
            wait_until(lambda before=before: total() > before + 100)
            pause_writes(client)
            paused_at = total()
            for _ in range(50):
                assert {int(reader.get("counter")) for reader in server.clients} == {paused_at}
            assert client.client_unpause()
            wait_until(lambda paused_at=paused_at: total() > paused_at + 100)


@pytest.mark.slow
def test_client_pause_fails_if_a_script_may_still_write(server: SimulatedReplicatedCluster) -> None:
    errors: list[str] = []
    for client in server.clients:
        client.config_set("busy-reply-threshold", 100)
    leader = server.leader()

    def run() -> None:
        with pytest.raises(redis.ResponseError) as error:
            one_connection(server.nodes[0]).eval(ENDLESS, 1, "key")
        errors.append(str(error.value))

    running = server.spawn(run)
    try:
        wait_until(lambda: is_busy(leader))
        for client in server.clients:  # including the leader's client
            with pytest.raises(redis.ResponseError, match="no leader has confirmed"):
                client.client_pause(600_000, all=False)
    finally:
        assert server.clients[2].script_kill()
        running.result()
    pause_writes(server.clients[1])
    assert server.clients[1].client_unpause()


@pytest.mark.slow
def test_a_pause_outlives_the_leader() -> None:
    with SimulatedReplicatedCluster() as server:
        one, other = server.followers()
        client = one_connection(one)
        with writing(server, [one, other]):
            wait_until(lambda: int(client.get("counter") or 0) > 100)
            pause_writes(client)
            paused_at = int(client.get("counter"))
            server.leader().kill()
            server.leader()
            for _ in range(50):
                assert int(client.get("counter")) == paused_at
            assert client.client_unpause()
            wait_until(lambda: int(client.get("counter")) > paused_at + 100)


def test_a_restarted_node_honours_the_pause() -> None:
    with SimulatedReplicatedCluster() as server:
        lost = server.followers()[0]
        leader = one_connection(server.leader())
        lost.kill()
        assert leader.client_pause(600_000, all=False)
        server.start(lost)
        with lost.raw_client() as writer:
            writer.send("INCR", "key")
            wait_until(lambda: any(line["cmd"] == "incr" for line in listed(leader).values()))
            assert leader.get("key") is None
            assert leader.client_unpause()
            assert writer.reply() == 1


@pytest.mark.slow
def test_client_list_omits_an_unresponsive_node() -> None:
    with SimulatedReplicatedCluster() as server:
        leader = server.leader()
        silent, asked = server.followers()
        clients = {node: one_connection(node) for node in server.nodes}
        ids = {node: client.client_id() for node, client in clients.items()}
        silent.pause()
        try:
            found = set(listed(clients[asked]))
            assert ids[asked] in found
            assert ids[leader] in found
            assert ids[silent] not in found
        finally:
            silent.resume()
        wait_until(lambda: ids[silent] in listed(clients[asked]))


# --- scripts -----------------------------------------------------------------------------------


def test_a_script_that_one_node_knows_runs_at_every_node(
    server: SimulatedReplicatedCluster,
) -> None:
    for number, loader in enumerate(server.clients):
        loaded = loader.script_load(f"return {number}")
        assert loader.eval(f"return {{{number}}}", 0) == [number]
        run = redis.commands.core.Script(loader, f"return {{{number}}}").sha
        for client in server.clients:
            assert client.evalsha(loaded, 0) == number
            assert client.script_exists(loaded, run, "0" * 40) == [True, True, False]
            with client.pipeline(transaction=number == 1) as pipeline:
                assert pipeline.evalsha(run, 0).set("a", 1).evalsha(run, 0).execute() == [
                    [number],
                    True,
                    [number],
                ]
    with pytest.raises(redis.ResponseError, match="compiling"):
        server.clients[0].script_load("return (")
    server.clients[1].script_flush()
    for client in server.clients:
        assert client.script_exists(loaded, run) == [False, False]
        with pytest.raises(redis.exceptions.NoScriptError):
            client.evalsha(loaded, 0)


def test_script_kill_stops_a_script_on_any_node(server: SimulatedReplicatedCluster) -> None:
    for number, node in enumerate(server.nodes):
        killer = server.clients[number - 1]
        with pytest.raises(redis.ResponseError, match="No scripts in execution"):
            killer.script_kill()
        errors: list[str] = []

        def run(node: SimulatedNode = node, errors: list[str] = errors) -> None:
            with pytest.raises(redis.ResponseError) as error:
                one_connection(node).eval(ENDLESS, 0)
            errors.append(str(error.value))

        running = server.spawn(run)

        def is_killed(killer: redis.Redis = killer) -> bool:
            try:
                return bool(killer.script_kill())
            except redis.ResponseError:
                return False

        wait_until(is_killed)
        running.result()
        assert "killed" in errors[0].lower()
