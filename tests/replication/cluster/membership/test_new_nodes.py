"""Nodes with only `cluster-enabled yes`, as their clients and init scripts see them."""

import pytest

from respkv.replication.cluster.replacements import joined_node_number
from tests.harness.simulated import SimulatedCluster
from tests.harness.wait import wait_until

RANGES = ((0, 5460), (5461, 10922), (10923, 16383))
EVERY_SLOT = ("CLUSTER", "ADDSLOTSRANGE", "0", "16383")


class NewNodes(SimulatedCluster):
    """Nodes that know nothing of each other. `own` has further options of the last one."""

    def __init__(self, *options, count=3, own=None):
        super().__init__("--cluster-peers", "", *options, count=count)
        self.nodes[-1].machine.options.update(own or {})

    def start(self, *nodes):
        for node in nodes:
            node.launch()
            node_id = node.machine.discovery.membership.node_id
            self._network.machine_of[joined_node_number(node_id)] = node.machine.id


def meet(node, other):
    return node.call("CLUSTER", "MEET", "127.0.0.1", str(other.port))


def add_slots(nodes):
    for node, (first, last) in zip(nodes, RANGES, strict=False):
        assert node.call("CLUSTER", "ADDSLOTSRANGE", str(first), str(last)) == b"OK"


def known_nodes(node):
    return len(node.call("CLUSTER", "NODES").splitlines())


def assert_one_cluster(cluster):
    count = len(cluster.nodes)
    wait_until(lambda: all(known_nodes(node) == count for node in cluster.nodes))
    wait_until(lambda: all(b"state:ok" in node.call("CLUSTER", "INFO") for node in cluster.nodes))
    cluster.wait_settled()
    locks = [cluster.at_leader(b"SET", b"lock", b"1", b"NX", asked=at) for at in cluster.nodes]
    assert locks == [b"OK"] + [None] * (count - 1)


def test_a_new_node_owns_no_slots_and_names_the_next_steps():
    with NewNodes(count=1) as cluster:
        (node,) = cluster.nodes
        assert node.call("PING") == b"PONG"
        for line in ("SET a 1", "GET a", "EVAL return 0", "FUNCTION RESTORE x"):
            assert str(node.call(*line.split())).startswith("CLUSTERDOWN Hash slot not served")
        assert node.pipeline("CLUSTER SLOTS", "DBSIZE", "KEYS *", "FLUSHALL") == [[], 0, [], b"OK"]
        assert b"cluster_state:fail" in node.call("CLUSTER", "INFO")
        info = node.info()
        assert (info["loading"], info["not_ready"]) == ("0", "waiting_for_slots")
        assert "redis-cli --cluster create" in node.log_text()
        assert "create the cluster first" in str(node.call("ACL", "SETUSER", "app", "on"))


@pytest.mark.parametrize("line", ["DELSLOTS 1", "DELSLOTSRANGE 0 1", "FLUSHSLOTS"])
def test_a_new_node_says_how_to_take_slots_back(line):
    with NewNodes(count=1) as cluster:
        (node,) = cluster.nodes
        assert node.call("CLUSTER", "ADDSLOTS", "0", "1") == b"OK"
        assert "CLUSTER RESET forgets its slots" in str(node.call("CLUSTER", *line.split()))
        assert node.pipeline("CLUSTER RESET", "CLUSTER ADDSLOTSRANGE 1 16383") == [b"OK"] * 2
        assert "CLUSTERDOWN" in str(node.call("GET", "a"))


def test_a_lone_node_serves_once_it_has_all_slots_and_keeps_earlier_settings():
    with NewNodes(count=1) as cluster:
        (node,) = cluster.nodes
        assert node.call("CLUSTER", "ADDSLOTSRANGE", "1", "16383") == b"OK"
        node.kill()
        cluster.start(node)
        assert node.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru") == b"OK"
        assert node.call("CLUSTER", "ADDSLOTS", "0") == b"OK"
        assert node.call("SET", "a", "1") == b"OK"
        assert node.call("CONFIG", "GET", "maxmemory-policy")[1] == b"allkeys-lru"
        assert str(node.call(*EVERY_SLOT)) == "ERR Slot 0 is already busy"
        refusal = str(node.call("CLUSTER", "RESET"))
        assert "respkv cluster remove" in refusal
        assert "FLUSH" not in refusal


@pytest.mark.parametrize(
    ("line", "error"),
    [
        ("ADDSLOTS 1 16384", "Invalid or out of range slot"),
        ("ADDSLOTSRANGE 0 x", "Invalid or out of range slot"),
        ("ADDSLOTSRANGE 5 4", "start slot number 5 is greater than end slot number 4"),
        ("ADDSLOTSRANGE 0 1 2", "wrong number of arguments"),
        ("MEET 127.0.0.1 65536", "Invalid node address specified: 127.0.0.1:65536"),
        ("REPLICATE nobody", "Unknown node nobody"),
        ("SET-CONFIG-EPOCH -1", "Invalid config epoch specified: -1"),
        ("RESET NOW", "syntax error"),
        ("FORGET nobody", "in no cluster yet"),
    ],
)
def test_bad_arguments_are_refused(line, error):
    with NewNodes(count=1) as cluster:
        assert error in str(cluster.nodes[0].call("CLUSTER", *line.split()))


@pytest.mark.slow
@pytest.mark.parametrize("count", [3, 6])
@pytest.mark.parametrize("meets_first", [True, False])
def test_an_init_script_makes_one_cluster_in_either_order(count, meets_first):
    with NewNodes(count=count) as cluster:
        first, *others = cluster.nodes
        if not meets_first:
            add_slots(cluster.nodes)
        assert [meet(first, other) for other in others] == [b"OK"] * len(others)
        assert known_nodes(first) == count
        if meets_first:
            cluster.advance(15)
            add_slots(cluster.nodes)
        master = first.call("CLUSTER", "MYID")
        assert others[-1].call("CLUSTER", "REPLICATE", master) == b"OK"
        assert_one_cluster(cluster)
        assert [meet(other, first) for other in others] == [b"OK"] * len(others)


@pytest.mark.slow
def test_new_nodes_join_a_cluster_whichever_side_sends_meet():
    with NewNodes() as cluster:
        first, second, third = cluster.nodes
        first.call(*EVERY_SLOT)
        assert first.call("SET", "a", "1") == b"OK"
        assert (meet(first, second), meet(third, first)) == (b"OK", b"OK")
        assert_one_cluster(cluster)
        assert cluster.at_leader(b"GET", b"a") == b"1"


def test_two_clusters_do_not_meet():
    with NewNodes(count=2) as cluster:
        first, second = cluster.nodes
        assert [node.call(*EVERY_SLOT) for node in cluster.nodes] == [b"OK"] * 2
        assert "clusters never merge" in str(meet(first, second))
        assert known_nodes(first) == known_nodes(second) == 1


@pytest.mark.parametrize("is_formed", [False, True])
@pytest.mark.parametrize(
    ("own", "error"),
    [
        ({"cluster-secret": "another"}, "cluster-secret does not match"),
        ({"requirepass": "word"}, "would serve the same data without a password"),
        ({"requirepass": "word", "cluster-secret": ""}, "cluster-secret is empty"),
    ],
)
def test_meet_returns_the_errors_of_passwords_and_secrets(own, error, is_formed):
    with NewNodes(count=2, own=own) as cluster:
        first, second = cluster.nodes
        login = [("AUTH", "word")] * ("requirepass" in own)
        if is_formed:
            assert second.pipeline(*login, EVERY_SLOT)[-1] == b"OK"
        assert error in str(meet(first, second))
        back = ("CLUSTER", "MEET", "127.0.0.1", str(first.port))
        assert error in str(second.pipeline(*login, back)[-1])
        cluster.advance(0.5)
        assert known_nodes(first) == 1


def test_meet_waits_for_a_node_to_start_but_not_forever():
    with NewNodes(count=2) as cluster:
        first, second = cluster.nodes
        second.kill()
        assert "no node answers at 127.0.0.1" in str(meet(first, second))
        task = cluster.spawn(lambda: meet(first, second))
        cluster.advance(1)
        cluster.start(second)
        assert task.result() == b"OK"


def test_a_reset_node_forgets_its_slots_its_peers_and_its_id():
    with NewNodes(count=2) as cluster:
        first, second = cluster.nodes
        first.call("CLUSTER", "ADDSLOTS", "0")
        meet(first, second)
        before = first.call("CLUSTER", "MYID")
        assert first.call("CLUSTER", "RESET", "HARD") == b"OK"
        first.call("CLUSTER", "ADDSLOTSRANGE", "1", "16383")
        cluster.advance(2)
        assert first.call("CLUSTER", "MYID") != before
        assert known_nodes(first) == known_nodes(second) == 1
        assert str(first.call("GET", "a")).startswith("CLUSTERDOWN")
