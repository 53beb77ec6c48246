"""Failures of nodes are only a pause, and the proxy chooses its node with care."""

import pytest

from respkv.proxy import monitoring
from respkv.proxy.link_queue import HANDSHAKES_MAX
from respkv.proxy.probe import CLUSTER_MODE, NEEDS_UPGRADE, Probe
from respkv.testing.simulation.faulty_disk import FaultyDisk
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.proxy.application import Application
from tests.proxy.simulated import SimulatedProxy, texts

FAULTS = {
    "kill": lambda cluster, node: node.kill(),
    "freeze": lambda cluster, node: node.pause(),
    "stop": lambda cluster, node: node.machine.handle(node.machine.shut_down),
    "cut": lambda cluster, node: cluster.cut(node),
}
PAUSES_MAX = {"kill": 0.5, "stop": 0.5, "freeze": 1.6, "cut": 1.6}


@pytest.mark.parametrize("role", ["leader", "follower"])
@pytest.mark.parametrize("fault", FAULTS)
def test_a_failed_node_is_only_a_pause(cluster, fault, role, caplog) -> None:
    node = cluster.leader() if role == "leader" else cluster.followers()[0]
    proxy = SimulatedProxy(cluster, node)
    application = Application(proxy)
    cluster.advance(0.05)
    FAULTS[fault](cluster, node)
    cluster.advance(0.01)
    while proxy.node is node:
        cluster.advance(0.05)
    cluster.advance(0.15)
    application.finish()
    assert application.longest < PAUSES_MAX[fault]
    assert (proxy.report.moves, proxy.report.give_ups) == (1, 0)
    assert f"moved from 127.0.0.1:{node.port} to 127.0.0.1:{proxy.node.port} after a" in caplog.text


def test_a_follower_is_kept_when_its_leader_fails(cluster) -> None:
    proxy = SimulatedProxy(cluster, cluster.followers()[0])
    application = Application(proxy)
    cluster.advance(0.05)
    cluster.leader().pause()
    cluster.advance(1.5)
    application.finish()
    assert proxy.report.moves == 0


def test_the_restart_of_a_standalone_server_is_only_a_pause(server, proxy) -> None:
    application = Application(proxy)
    server.advance(0.05)
    server.nodes[0].machine.crash(power_loss=True)
    server.advance(1)
    assert monitoring.health(proxy.proxy)[0].startswith("503")
    server.start(server.nodes[0])
    application.finish()
    assert monitoring.health(proxy.proxy)[0].startswith("200")


def test_a_node_that_serves_its_clients_is_kept_although_its_probe_is_late(cluster) -> None:
    proxy = SimulatedProxy(cluster)
    client = proxy.client()
    proxy.links[0].is_dropping = True
    for _ in range(10):
        client.call("INCR", "n")
        cluster.advance(0.2)
    assert proxy.report.moves == 0


def test_a_link_that_drops_its_packets_is_replaced(server, proxy) -> None:
    client = proxy.client("SET n 1")
    proxy.link.is_dropping = True
    assert client.call("INCR", "n") == 2


def test_members_are_learned_from_the_one_given_node(cluster) -> None:
    proxy = SimulatedProxy(cluster, nodes=cluster.nodes[:1])
    client = proxy.client("SET n 1")
    cluster.nodes[0].kill()
    assert client.call("INCR", "n") == 2


def test_a_crowd_connects_in_turns(server, proxy) -> None:
    clients = [proxy.client() for _ in range(HANDSHAKES_MAX + 10)]
    server.nodes[0].pause()
    for client in clients:
        client.send("INCR", "n")
    server.advance(0.1)
    assert sum(not link.is_probe for link in proxy.links) == HANDSHAKES_MAX
    server.nodes[0].resume()
    assert sorted(client.reply() for client in clients) == list(range(1, len(clients) + 1))


def test_short_connections_share_one_id(server, proxy) -> None:
    for _ in range(5):
        proxy.client("INCR n").close()
    assert len(server.nodes[0].machine.replicas()[0].keyspace.requests.records) == 1


def test_another_deployment_is_adopted_after_its_clients_have_got_errors(server, proxy) -> None:
    node, client = server.nodes[0], proxy.client("SET n 1")
    node.kill()
    node.machine.disk = FaultyDisk(server.world.rng)
    client.send("INCR", "n")
    server.start(node)
    assert texts(client.replies(2)) == [
        "ERR the command was not run: another deployment has replaced the nodes",
        "closed",
    ]
    assert proxy.client().call("INCR", "n") == 1


def test_cluster_mode_is_refused() -> None:
    with SimulatedCluster() as cluster:
        proxy = SimulatedProxy(cluster)
        assert CLUSTER_MODE in str(proxy.client().call("GET", "k"))


@pytest.mark.parametrize(
    "reply",
    [
        b"*5\r\n:10\r\n$10\r\nreplicated\r\n*1\r\n$1\r\nx\r\n*0\r\n*0\r\n",
        b"-ERR wrong number of arguments for 'respkv.probe' command\r\n",
    ],
)
def test_older_semantics_are_refused(proxy, reply) -> None:
    probe = Probe(proxy, proxy.proxy.shared.nodes.current.address, id)
    probe.ask(proxy.now())
    probe._link.data_received(reply)
    assert (probe.failure, probe.is_unsuitable) == (NEEDS_UPGRADE, True)


def test_one_unsuitable_address_does_not_end_a_short_pause() -> None:
    with SimulatedReplicatedCluster(count=5) as cluster:
        leader, stranger = cluster.leader(), cluster.followers()[0]
        proxy = SimulatedProxy(cluster, leader)
        client = proxy.client("PING")

        def answer_as_redis(link) -> None:
            if link.node is stranger:
                error = b"-ERR unknown command 'RESPKV.PROBE'\r\n"
                link.write = lambda _: proxy.later(1000, lambda: link.data_received(error))
                link.write(b"")

        proxy.on_link = answer_as_redis
        others = [node for node in cluster.nodes if node is not stranger]
        for node in others:
            node.pause()
        client.send("INCR", "n")
        cluster.advance(1.3)
        for node in others:
            node.resume()
        assert client.reply() == 1


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_the_hung_disk_of_the_proxys_node_is_only_a_pause(cluster, role) -> None:
    node = cluster.leader() if role == "leader" else cluster.followers()[0]
    proxy = SimulatedProxy(cluster, node)
    client = proxy.client("INCR n")
    node.hang_disk(20)
    began = proxy.now()
    assert [client.call("INCR", "n") for _ in range(3)] == [2, 3, 4]
    assert proxy.now() - began < 2


def test_the_log_says_when_a_node_ceases_to_sync(server, proxy, caplog) -> None:
    assert "appendfsync" not in caplog.text
    server.nodes[0].call("CONFIG", "SET", "appendfsync", "everysec")
    server.advance(1)
    assert caplog.text.count("does not use 'appendfsync always'") == 1


def test_a_crowd_that_has_timed_out_gets_no_connections(server, proxy) -> None:
    proxy.on_link = lambda link: setattr(link, "is_muted", True)
    impatient = [proxy.client() for _ in range(3 * HANDSHAKES_MAX)]
    for client in impatient:
        client.send("INCR", "timed-out")
        server.advance(0.001)
    careless = proxy.client()
    careless.send("INCR", "unread")
    careless.close()
    server.advance(0.1)
    proxy.on_link = id
    for client in impatient[HANDSHAKES_MAX:]:
        client.close()
    server.advance(0.1)
    for client in impatient[:HANDSHAKES_MAX]:
        client.close()
    server.advance(0.1)
    assert server.nodes[0].pipeline("GET timed-out", "GET unread") == [None, b"1"]
    assert len(proxy.links) < HANDSHAKES_MAX + 5


@pytest.mark.parametrize("how", ["READONLY", "replica-reads"])
def test_stale_reads_do_not_keep_the_writers_at_a_cut_off_node(how) -> None:
    options = ("--replica-reads", "yes") if how == "replica-reads" else ()
    with SimulatedReplicatedCluster(*options) as cluster:
        node = cluster.followers()[0]
        proxy = SimulatedProxy(cluster, node)
        reader = proxy.client("READONLY" if how == "READONLY" else "PING")
        writer = proxy.client("PING", seconds=0.01)
        cluster.cut(node)
        writer.send("INCR", "n")
        for _ in range(10):
            assert reader.call("GET", "k") is None
            cluster.advance(0.1)
        assert writer.reply() == 1


def test_new_clients_connect_one_by_one_until_a_storm_has_faded(server, proxy) -> None:
    def links_for(count: int) -> int:
        before, clients = len(proxy.links), [proxy.client() for _ in range(count)]
        for client in clients:
            client.send("PING")
        server.advance(0.03)
        made = len(proxy.links) - before
        for client in clients:
            client.close()
        server.advance(0.01)
        return made

    proxy.on_link = lambda link: setattr(link, "is_muted", True)
    assert [links_for(100), links_for(100)] == [HANDSHAKES_MAX, 1]
    server.advance(4)
    assert links_for(100) == HANDSHAKES_MAX


def test_a_busy_client_yields_to_a_crowd_that_moves(server, proxy) -> None:
    busy, *crowd = [proxy.client("PING") for _ in range(HANDSHAKES_MAX + 2)]
    for link in proxy.links[-len(crowd) :]:
        link.reset()
    server.advance(0.01)
    proxy.on_link = lambda link: setattr(link, "is_muted", True)
    for client in crowd:
        client.send("INCR", "crowd")
    server.advance(0.1)
    began = proxy.now()
    assert [busy.call("INCR", "n") for _ in range(3)] == [1, 2, 3]
    assert 0.9 < proxy.now() - began < 1.6
    proxy.on_link = id
    for link in proxy.links[-HANDSHAKES_MAX:]:
        link.reset()
    assert sorted(client.reply() for client in crowd) == list(range(1, len(crowd) + 1))
    began = proxy.now()
    assert [busy.call("INCR", "n") for _ in range(3)] == [4, 5, 6]
    assert proxy.now() - began < 0.1
