"""Reference counting frees everything: with the collector off, nothing becomes unreachable."""

import subprocess
import sys
from collections.abc import Iterator

import pytest

from tests.ageing import workloads
from tests.ageing.site import Site
from tests.harness.wait import wait_until
from tests.replication.cluster.split.splits import partitions_at, shard, split

pytestmark = pytest.mark.system

PROGRAM = ("tests.processes.injection.leak_server",)
REMEMBERED_MAX = 2  # fields such as `current_client` hold the most recent connections
WORKLOADS = (
    *(workloads.connections, workloads.long_replies, workloads.other_ports, workloads.commands),
    *(workloads.scripts, workloads.stopped_scripts, workloads.errors, workloads.administration),
    workloads.search,
)


@pytest.fixture(scope="module", params=[False, True], ids=["replicated", "cluster"])
def site(request, tmp_path_factory) -> Iterator[Site]:
    directory = tmp_path_factory.mktemp("nodes")
    site = Site(directory, is_sharded=request.param, has_http=False, program=PROGRAM)
    with site.cluster:
        workloads.search(site, site.leader())  # imports leave cycles, but only once
        cycles(site)
        yield site


def cycles(site: Site) -> list[str]:
    return [each.decode() for node in site.cluster.running() for each in node.call("LOLWUT")]


def assert_all_is_freed(site: Site) -> None:
    for node in site.cluster.running():
        wait_until(
            lambda node=node: node.info("clients")["connected_clients"] == "1",
            lambda node=node: node.call("CLIENT", "LIST").decode(),
        )
    found = []

    def kept() -> list[list[int]]:
        counts = [node.call("LOLWUT", "KEPT") for node in site.cluster.running()]
        found.extend(cycles(site))
        return [[closed, tasks] for closed, tasks in counts if closed > REMEMBERED_MAX or tasks]

    wait_until(lambda: not kept(), lambda: f"connections and tasks: {kept()} {found}")
    assert not found, "\n".join(found)
    assert not site.cluster.errors_logged()


@pytest.mark.parametrize("workload", WORKLOADS)
def test_clients_leave_nothing(site: Site, workload) -> None:
    for node in site.servers():
        workload(site, node)
    assert_all_is_freed(site)


def test_a_backup_leaves_nothing(site: Site) -> None:
    arguments = ["backup", "create", site.directory / "backup", "--port", str(site.leader().port)]
    subprocess.run([sys.executable, "-m", "respkv", *arguments], check=True)
    assert_all_is_freed(site)


@pytest.mark.parametrize("fault", ["pause", "stop", "kill"])
def test_a_failover_leaves_nothing(site: Site, fault: str) -> None:
    cluster, leader = site.cluster, site.leader()
    other = next(node for node in cluster.nodes if node is not leader)
    with workloads.busy_clients(site):
        getattr(leader, fault)()
        wait_until(lambda: cluster.leader_of(b"k", other) is not leader)
        if fault == "pause":
            cluster.resume(leader)
        else:
            cluster.start(leader)
            workloads.search(site, site.leader())
            leader.call("LOLWUT")
    assert_all_is_freed(site)


def test_a_lost_quorum_leaves_nothing(site: Site) -> None:
    leader = site.leader()
    others = [node for node in site.cluster.nodes if node is not leader]
    for node in others:
        node.kill()
    with workloads.busy_clients(site):
        wait_until(lambda: "DOWN" in str(leader.call("SET", "{k}a", "1")))
        site.cluster.start(*others)
    workloads.search(site, site.leader())
    for node in others:
        node.call("LOLWUT")
    assert_all_is_freed(site)


def test_new_partitions_leave_nothing(site: Site) -> None:
    if not site.cluster.is_sharded:
        shard(site.cluster)
        cycles(site)  # the services of replicated mode, which a process discards only once
    with workloads.busy_clients(site):
        split(site.cluster, partitions_at(site.leader()) * 2)
    assert_all_is_freed(site)
