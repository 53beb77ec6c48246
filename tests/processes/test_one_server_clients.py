"""Commands about clients, subscribers and scripts reach all nodes that look like one server."""

import contextlib
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis

from tests.http.serving import HttpServer
from tests.patience import PATIENCE_SECONDS, wait_until
from tests.processes.one_server import OneServer
from tests.processes.trio import TrioProcess

ENDLESS = "while true do end"


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OneServer]:
    options = ("--cluster-hold-ms", "60000")  # a busy machine may elect at any time
    with OneServer(tmp_path_factory.mktemp("one-server"), *options) as server:
        yield server


@pytest.fixture(autouse=True)
def empty(server: OneServer) -> None:
    server.clients[0].flushall()
    server.clients[0].script_flush()


def one_connection(node: TrioProcess, **options: object) -> redis.Redis:
    return redis.Redis(
        port=node.port, socket_timeout=PATIENCE_SECONDS, single_connection_client=True, **options
    )


def listed(client: redis.Redis, **options: object) -> dict[int, dict[str, str]]:
    """Return the lines of CLIENT LIST by id, none of which may come twice."""
    lines = client.client_list(**options)
    found = {int(line["id"]): line for line in lines}
    assert len(found) == len(lines)
    return found


def pause_writes(client: redis.Redis) -> None:
    """Ask until it is confirmed: nodes give up when a write under way waits 2 s for its sync."""

    def is_confirmed() -> bool:
        try:
            return bool(client.client_pause(600_000, all=False))
        except redis.ResponseError as error:
            assert "no leader has confirmed" in str(error)
            return False

    wait_until(is_confirmed)


def is_busy(leader: TrioProcess) -> bool:
    """Return whether it has run a script for long; a call that came before that waits for it."""
    try:
        return "BUSY" in str(leader.call("SET", "any", "value", seconds=1))
    except OSError:
        return False


# --- subscribers -------------------------------------------------------------------------------


def test_publish_and_pubsub_count_the_subscribers_of_all_nodes(server: OneServer) -> None:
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


def test_shard_channels_belong_to_all_nodes(server: OneServer) -> None:
    one, other, _ = server.clients
    with one.pubsub() as subscriber:
        subscriber.execute_command("SSUBSCRIBE", "shard")
        wait_until(lambda: other.execute_command("SPUBLISH", "shard", "hello") == 1)
        assert other.execute_command("PUBSUB", "SHARDNUMSUB", "shard") == [b"shard", 1]
        assert subscriber.parse_response()[0] == b"ssubscribe"
        assert subscriber.parse_response() == [b"smessage", b"shard", b"hello"]


def test_counts_are_right_after_a_node_was_lost_and_came_back(tmp_path: Path) -> None:
    with OneServer(tmp_path) as server:
        kept, lost = server.followers()
        client = one_connection(kept)
        many = [f"channel-{number}" for number in range(3_000)]
        with one_connection(lost).pubsub() as at_lost, client.pubsub() as at_kept:
            at_lost.subscribe("news")
            at_kept.subscribe("news", *many)
            wait_until(lambda: client.publish("news", "hello") == 2)
            lost.kill()
            wait_until(lambda: client.publish("news", "hello") == 1)
            lost.launch()
            server.wait_ready()
            back = one_connection(lost)
            wait_until(lambda: back.publish("news", "hello") == 1)
            wait_until(lambda: len(back.pubsub_channels("channel-*")) == len(many))
            with back.pubsub() as again:
                again.subscribe("news")
                wait_until(lambda: client.publish("news", "hello") == 2)


# --- clients -----------------------------------------------------------------------------------


def test_each_client_has_an_id_of_its_own_and_every_node_lists_it(server: OneServer) -> None:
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


def test_a_pipeline_around_client_list_is_answered_in_order(server: OneServer) -> None:
    for client in server.clients:
        client.ping()  # it is connected from now on
    for client in server.clients:
        with client.pipeline(transaction=False) as pipeline:
            pipeline.set("key", 1).client_list().incr("key").client_list().get("key")
            replies = pipeline.execute()
        assert (replies[0], replies[2], replies[4]) == (True, 2, b"2")
        assert len(replies[1]) == len(replies[3]) >= 3
        with client.pipeline() as transaction:  # there it tells of its own node
            assert transaction.set("key", 1).client_list().execute()[1]


def test_client_kill_closes_clients_of_any_node(server: OneServer) -> None:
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
    assert killer.client_kill_filter(_id=own, skipme=False) == 1  # it still hears that
    killer.close()


def test_client_unblock_ends_a_wait_at_any_node(server: OneServer) -> None:
    for node in server.nodes:
        waiter = one_connection(node)
        number = waiter.client_id()
        got: list[object] = []
        waiting = threading.Thread(target=lambda waiter=waiter: got.append(waiter.blpop("q", 0)))  # noqa: B023
        waiting.start()
        for client in server.clients:
            assert client.client_unblock(number + 1) is False
        wait_until(lambda number=number: server.clients[0].client_unblock(number))
        waiting.join()
        assert got == [None]
        waiter.close()


def test_the_list_of_all_clients_may_be_long(server: OneServer) -> None:
    names = ["n" * 200_000 + str(node.port) for node in server.nodes]
    clients = [
        one_connection(node, client_name=name)
        for node, name in zip(server.nodes, names, strict=True)
    ]
    for client in clients:
        client.ping()
    for client in clients:
        assert {line["name"] for line in listed(client).values()}.issuperset(names)
    for client in clients:
        client.close()


def test_the_page_about_clients_shows_those_of_all_nodes(server: OneServer) -> None:
    clients = [one_connection(node, client_name="on-the-page") for node in server.nodes]
    ids = [client.client_id() for client in clients]
    with HttpServer(server.nodes[0].port) as http:
        http.wait_healthy()
        rows = [row for row in http.get("/diagnose/clients") if row["name"] == "on-the-page"]
        assert sorted(row["id"] for row in rows) == sorted(ids)
        for row in rows:
            assert http.ask(f"/diagnose/clients/{row['node']}/{row['id']}", "DELETE")[0] == 200
    assert not set(ids) & set(listed(server.clients[0]))


@contextlib.contextmanager
def writing(nodes: list[TrioProcess]) -> Iterator[None]:
    """Have two clients of each node add to "counter" in many ways."""
    stopping = threading.Event()

    def write(writer: redis.Redis) -> None:
        while not stopping.is_set():
            with writer.pipeline(transaction=False) as pipeline:
                pipeline.get("counter").incr("counter").get("counter").incr("counter")
                pipeline.eval("return redis.call('INCR', KEYS[1])", 1, "counter").execute()
            with writer.pipeline() as transaction:
                transaction.incr("counter").get("counter").execute()
        writer.close()

    threads = [threading.Thread(target=write, args=(one_connection(node),)) for node in nodes * 2]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stopping.set()
        one_connection(nodes[0]).client_unpause()
        for thread in threads:
            thread.join()


def test_no_node_writes_after_client_pause_has_answered(server: OneServer) -> None:
    def total() -> int:
        return int(server.clients[0].get("counter") or 0)

    with writing(server.nodes):
        for client in server.clients * 3:
            before = total()
            wait_until(lambda before=before: total() > before + 100)
            pause_writes(client)
            paused_at = total()
            for _ in range(50):
                assert {int(reader.get("counter")) for reader in server.clients} == {paused_at}
            assert client.client_unpause()
            wait_until(lambda paused_at=paused_at: total() > paused_at + 100)


def test_client_pause_says_if_a_script_may_still_write(server: OneServer) -> None:
    errors: list[str] = []
    for client in server.clients:
        client.config_set("busy-reply-threshold", 100)
    leader = server.leader()

    def run() -> None:
        with pytest.raises(redis.ResponseError) as error:
            one_connection(server.nodes[0]).eval(ENDLESS, 1, "key")
        errors.append(str(error.value))

    running = threading.Thread(target=run)
    running.start()
    try:
        wait_until(lambda: is_busy(leader))
        for client in server.clients:  # of the leader, too
            with pytest.raises(redis.ResponseError, match="no leader has confirmed"):
                client.client_pause(600_000, all=False)
    finally:
        assert server.clients[2].script_kill()
        running.join()
    pause_writes(server.clients[1])
    assert server.clients[1].client_unpause()


def test_a_pause_outlives_the_leader(tmp_path: Path) -> None:
    with OneServer(tmp_path, "--cluster-hold-ms", "60000") as server:
        one, other = server.followers()
        client = one_connection(one)
        with writing([one, other]):
            wait_until(lambda: int(client.get("counter") or 0) > 100)
            pause_writes(client)
            paused_at = int(client.get("counter"))
            server.leader().kill()
            server.leader()
            for _ in range(50):
                assert int(client.get("counter")) == paused_at
            assert client.client_unpause()
            wait_until(lambda: int(client.get("counter")) > paused_at + 100)


def test_a_node_that_comes_back_keeps_to_the_pause(tmp_path: Path) -> None:
    with OneServer(tmp_path) as server:
        lost = server.followers()[0]
        leader = one_connection(server.leader())
        lost.kill()
        assert leader.client_pause(600_000, all=False)
        lost.launch()
        server.wait_ready()
        writers: list[socket.socket] = []

        def is_paused() -> bool:
            """Write once more, until the node itself keeps a write waiting."""
            writers.append(socket.create_connection(("127.0.0.1", lost.port), PATIENCE_SECONDS))
            writers[-1].sendall(b"INCR key\r\n")
            return any(line["cmd"] == "incr" for line in listed(leader).values())

        wait_until(is_paused, server._logs)
        assert leader.get("key") is None
        assert leader.client_unpause()
        replies = [writer.recv(100) for writer in writers]
        assert sorted(replies) == sorted(b":%d\r\n" % n for n in range(1, len(writers) + 1))
        for writer in writers:
            writer.close()


def test_a_silent_node_is_left_out(tmp_path: Path) -> None:
    with OneServer(tmp_path) as server:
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


def test_a_script_that_one_node_knows_runs_at_every_node(server: OneServer) -> None:
    for number, knows in enumerate(server.clients):
        loaded = knows.script_load(f"return {number}")
        assert knows.eval(f"return {{{number}}}", 0) == [number]
        run = redis.commands.core.Script(knows, f"return {{{number}}}").sha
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


def test_script_kill_ends_a_script_wherever_it_runs(server: OneServer) -> None:
    for number, node in enumerate(server.nodes):
        killer = server.clients[number - 1]
        with pytest.raises(redis.ResponseError, match="No scripts in execution"):
            killer.script_kill()
        errors: list[str] = []

        def run(node: TrioProcess = node, errors: list[str] = errors) -> None:
            with pytest.raises(redis.ResponseError) as error:
                one_connection(node).eval(ENDLESS, 0)
            errors.append(str(error.value))

        running = threading.Thread(target=run)
        running.start()

        def ends(killer: redis.Redis = killer) -> bool:
            try:
                return bool(killer.script_kill())
            except redis.ResponseError:
                return False

        wait_until(ends)
        running.join()
        assert "killed" in errors[0].lower()


# --- large commands ----------------------------------------------------------------------------


def test_large_values_pass_through_every_node(server: OneServer) -> None:
    for client in server.clients:
        value = b"x" * (3 << 20)
        with client.pipeline(transaction=False) as pipeline:
            assert pipeline.set("large", value).append("large", "y").strlen("large").execute() == [
                True,
                len(value) + 1,
                len(value) + 1,
            ]
