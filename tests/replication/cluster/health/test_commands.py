"""`respkv cluster` reports success only for its own goal, and says what it waits for."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from respkv.cli.cluster import cluster as cluster_command
from respkv.cli.probe import probe
from respkv.tools.admin.health import SECTIONS, conditions_of
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.sockets import let_pass
from tests.replication.cluster.health.faults import cut_link, hang, write_all

slow = pytest.mark.slow


def address(node):
    return f"127.0.0.1:{node.port}"


def id_of(node):
    return node.machine.member.membership.node_id


class Operator:
    """Runs the tools against a simulated cluster. Only the `holders` have replicas at first."""

    def __init__(self, cluster, capsys):
        self.cluster, self._capsys = cluster, capsys
        rows = json.loads(cluster.nodes[0].call("RESPKV.MEMBERS"))["members"]
        holding = [each["id"] for each in rows if each["copies"]]
        self.asked = cluster.leader_of(b"key")
        self.holders = [at for at in cluster.nodes if id_of(at) in holding and at is not self.asked]
        self.spares = [at for at in cluster.nodes if id_of(at) not in holding]

    def run(self, line, status=0, seconds=30):
        timeout = [] if line in ("nodes", "status") else ["--timeout", str(seconds)]
        found = cluster_command([*line.split(), *timeout, "--port", str(self.asked.port)])
        output = "".join(self._capsys.readouterr())
        assert found == status, output
        return output

    def limit_moves(self, rate):
        for node in self.cluster.running():
            node.call("CONFIG", "SET", "cluster-move-bytes-per-second", str(rate))

    def stall_moves(self):
        write_all(self.cluster, 100_000)
        self.limit_moves(1)

    def meanwhile(self, action, seconds=1):
        self.cluster.spawn(lambda: let_pass(self.cluster.world, seconds) or action())

    def request(self, line):
        assert isinstance(self.asked.call("RESPKV.MEMBERS", *line.split()), bytes)


@pytest.fixture
def operate(monkeypatch, capsys):
    def start(count=4, replicated=False):
        kind = SimulatedReplicatedCluster if replicated else SimulatedCluster
        options = (
            ("--initial-report-cluster", "slots") if replicated else ("--cluster-partitions", "1")
        )
        cluster = stack.enter_context(kind(*options, count=count))

        def connect(_, port, seconds):
            return next(at for at in cluster.nodes if at.port == port).connect(seconds)

        monkeypatch.setattr("respkv.tools.remote.client.dial", connect)
        # The simulated world runs in one thread at a time.
        monkeypatch.setattr(ThreadPoolExecutor, "map", staticmethod(map))
        return Operator(cluster, capsys)

    with ExitStack() as stack:
        yield start


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "opposite", "reason"),
    [
        ("remove {holder}", "CANCEL", "is active again"),
        ("move 0 --to {spare}", "CANCEL", "partition 0 is not on node"),
        ("replication-factor 4", "COPIES 3", "set the replication factor to 3"),
        pytest.param("drain {holder}", "ADD {holder}", "is active again", marks=slow),
        pytest.param("remove {holder}", "DRAIN {holder}", "is drained", marks=slow),
        pytest.param("partitions 64", "CANCEL", "cancelled at", marks=slow),
        pytest.param("add {spare}", "DRAIN {spare}", "is drained", marks=slow),
    ],
)
def test_a_change_that_another_command_undoes_fails(operate, line, opposite, reason):
    operator = operate()
    names = {"holder": address(operator.holders[0]), "spare": address(operator.spares[0])}
    operator.stall_moves()
    operator.meanwhile(lambda: operator.request(opposite.format_map(names)))
    assert reason in operator.run(line.format_map(names), status=1)


@slow
@pytest.mark.parametrize("command", ["add", "rebalance"])
@pytest.mark.parametrize(
    ("reason", "free_bytes"), [("cancelled", 0), ("disk space", 0), ("disk space", 50_000)]
)
def test_a_node_that_does_not_get_its_share_is_no_success(operate, command, reason, free_bytes):
    operator = operate()
    node = operator.holders[0]
    operator.run("partitions 8")
    operator.run(f"drain {address(node)}")
    operator.stall_moves()
    operator.cluster.advance(3)
    if command == "rebalance":
        operator.request(f"ADD {address(node)}")
        operator.request("CANCEL")
        operator.cluster.advance(3)
    if reason == "cancelled":
        operator.meanwhile(lambda: operator.request("CANCEL"))
    else:
        node.machine.disk.capacity = node.machine.disk.used + free_bytes
        operator.limit_moves(0)
    line = f"add {address(node)}" if command == "add" else command
    assert reason in operator.run(line, status=1).splitlines()[-1]


@slow
def test_a_move_names_its_failed_destination_and_fails_once_it_is_redirected(operate):
    operator = operate(5)
    spare = operator.spares[0]
    operator.stall_moves()
    operator.meanwhile(spare.kill)
    output = operator.run(f"move 0 --to {address(spare)}", status=1)
    assert f"waiting for {address(spare)}, which is unreachable" in output
    assert "partition 0 is not on node" in output


@pytest.mark.slow
def test_a_drain_does_not_wait_for_an_unrelated_move_and_is_listed(operate):
    operator = operate(5)
    operator.stall_moves()
    operator.request(f"MOVE 0 {address(operator.spares[0])}")
    operator.run(f"drain {address(operator.spares[1])}")
    assert " up,drained " in operator.run("nodes")


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["full disk", pytest.param("cut", marks=slow)])
def test_a_node_with_an_old_topology_neither_ends_nor_prolongs_the_wait(operate, fault):
    operator = operate(5)
    cluster, witness = operator.cluster, operator.asked
    stale, spare = sorted(
        operator.spares,
        key=lambda at: at.machine.member.partitions.metadata_leader == at.machine.id,
    )
    operator.asked = stale
    if fault == "cut":
        operator.stall_moves()
        operator.meanwhile(lambda: cluster.cut(stale) or operator.limit_moves(0))
    else:
        stale.machine.disk.capacity = stale.machine.disk.used
    operator.run(f"move 0 --to {address(spare)}")
    assert id_of(spare) in json.loads(witness.call("RESPKV.MEMBERS"))["replicas"][0]


@slow
def test_the_queried_node_can_be_removed(operate):
    operator = operate()
    assert operator.run(f"remove {address(operator.asked)}").endswith("done\n")


@slow
def test_a_replacement_ends_if_there_is_nothing_to_copy_or_no_node_to_replace(operate):
    operator = operate(5)
    empty, removed = map(id_of, operator.spares)
    new = operator.cluster.start_joining_node()
    operator.cluster.advance(2)
    for node in operator.spares:
        node.kill()
    operator.cluster.advance(3)
    assert "0 of 0 done" in operator.run(f"replace {empty} --with {new}")
    operator.run(f"remove {removed}")
    assert "was removed" in operator.run(f"replace {removed}", status=1)


@slow
def test_sharding_ends_at_the_replication_factor(operate):
    operator = operate(4, replicated=True)
    operator.run("shard")
    replicas = json.loads(operator.asked.call("RESPKV.MEMBERS"))["replicas"]
    assert list(map(len, replicas)) == [3] * 8


@slow
def test_sharding_whose_splits_are_cancelled_fails(operate):
    operator = operate(3, replicated=True)
    operator.meanwhile(lambda: operator.request("CANCEL"), 0.5)
    assert "cancelled at" in operator.run("shard", status=1)


@slow
def test_hung_disks_are_named_and_make_no_quorum(operate, capsys):
    operator = operate(3)
    one, other = operator.holders
    hang(operator.cluster, one)
    assert " disk_stalled " in operator.run("nodes")
    assert "disk_stalled" in conditions(operator.cluster)
    assert probe("wait-ready", ["--port", str(one.port), "--timeout", "6"]) == 1
    assert "waiting: " in capsys.readouterr().err
    other.hang_disk(3600)
    operator.asked.connect().sendall(b"SET key value\r\n")
    operator.cluster.advance(5)
    assert "has a hung disk, so it counts as down" in operator.run(
        "replication-factor 2", 1, seconds=1
    )
    assert "health down" in operator.run("status", status=1)


def conditions(cluster):
    infos = {id_of(node): node.info(*SECTIONS) for node in cluster.nodes}
    return sorted(each.name for each in conditions_of(infos).values())


@pytest.mark.slow
def test_the_tools_blame_one_end_of_a_cut_link(operate):
    operator = operate(3)
    cut_link(operator.cluster, *operator.holders)
    operator.cluster.advance(3)
    assert conditions(operator.cluster) == ["healthy", "healthy", "link_cut"]
    assert operator.run("nodes").count(" link_cut ") == 1


@pytest.mark.slow
def test_a_change_that_full_disks_cannot_commit_names_them(operate):
    operator = operate(3, replicated=True)
    nodes = operator.cluster.nodes
    operator.cluster.advance(2)
    for node in nodes:
        node.machine.disk.capacity = node.machine.disk.used
    operator.asked.connect().sendall(b"SET key %b\r\n" % (b"x" * 30_000))
    operator.cluster.advance(2)
    new = operator.cluster.start_joining_node()
    operator.cluster.advance(1)
    first = operator.run(f"add {new}", status=1, seconds=4).splitlines()[0]
    assert first.startswith("waiting: ")
    assert "has no disk space" in first


@slow
def test_a_drain_of_the_only_replica_names_its_full_disk_and_ends_with_room(operate):
    operator = operate(3)
    operator.run("replication-factor 1 --yes")
    cluster = operator.cluster
    cluster.advance(3)
    full = cluster.leader_of(b"key")
    operator.asked = next(at for at in cluster.nodes if at is not full)
    disk = full.machine.disk
    capacity, disk.capacity = disk.capacity, disk.used
    full.connect().sendall(b"SET key %b\r\n" % (b"x" * 30_000))
    cluster.advance(2)
    output = operator.run(f"drain {id_of(full)}", status=1, seconds=5)
    assert f"{address(full)} has no disk space" in output
    disk.capacity = capacity
    operator.run(f"drain {id_of(full)}")
    assert cluster.leader_of(b"key") is not full


@pytest.mark.slow
@pytest.mark.parametrize("command", ["check", "status"])
def test_a_dead_node_of_replicated_mode_has_its_repair_state_only_in_json(operate, capsys, command):
    operator = operate(3, replicated=True)
    operator.holders[0].kill()
    operator.cluster.advance(5)
    words = [command, "--port", str(operator.asked.port)]
    cluster_command(words)
    assert "repair" not in capsys.readouterr().out
    cluster_command([*words, "--json"])
    assert "repair is held back" in json.loads(capsys.readouterr().out)["operations"][0]


@pytest.mark.slow
@pytest.mark.parametrize("replicated", [True, False])
def test_a_new_node_is_not_called_unreachable_while_it_starts(operate, replicated):
    operator = operate(3, replicated)
    new_id = operator.cluster.start_joining_node()
    operator.cluster.advance(2)
    new = operator.cluster.nodes[-1]
    new.kill()
    operator.meanwhile(new.launch)
    output = operator.run(f"add {new_id} --yes")
    assert "unreachable" not in output
    assert "advice" not in output
