"""Writers wait for eviction and expiry, whose quotas are scaled down here."""

from functools import partial

import pytest

from respkv.replication.replica import maxmemory
from respkv.replication.replica.core import expiry
from respkv.server.node.admission import cleanup
from tests.harness.simulated import SimulatedCluster
from tests.server.node.recovery.faults import MODES
from tests.simulation.model.commands import observed_writes

CLIENTS, PIPELINES, LENGTH = 6, 10, 20
KEYS = CLIENTS * PIPELINES * LENGTH
QUOTA = 10  # keys that one entry removes
KINDS = {**MODES, "cluster": partial(SimulatedCluster, "--cluster-partitions", "3")}


@pytest.fixture(
    params=[pytest.param(m, marks=() if m == "standalone" else pytest.mark.slow) for m in KINDS]
)
def cluster(request, monkeypatch):
    monkeypatch.setattr(maxmemory, "EVICTED_MAX", QUOTA)
    monkeypatch.setattr(maxmemory, "EXCESS_BYTES", 0)
    for module in (expiry, cleanup):
        monkeypatch.setattr(module, "SWEEP_KEYS", QUOTA)
    started = KINDS[request.param]("--cache-memory", "64mb")
    # Rounds are sized by CPU time, so they would grow without bound if writes cost none.
    with observed_writes(lambda *_: started.current.machine.spend(1)), started:
        for node in started.nodes:
            node.machine.sync_us, node.machine.quick_syncs = (30_000, 30_000), 0
        yield started


def tag_at(cluster, node):
    is_sharded = node.info("cluster")["cluster_enabled"] == "1"
    return cluster.key_led_by(node).decode() if is_sharded else "any"


def load(cluster, options=""):
    """Set new keys from clients on all nodes, and check that none is refused."""

    def send(client, prefix):
        for part in range(PIPELINES):
            sets = [f"SET {prefix}:{part}:{at} {'x' * 500} {options}" for at in range(LENGTH)]
            assert client.pipeline(*sets) == [b"OK"] * LENGTH

    senders = [
        partial(send, node.raw_client(), f"{{{tag_at(cluster, node)}}}{number}")
        for number, node in enumerate((cluster.nodes * CLIENTS)[:CLIENTS])
    ]
    for task in list(map(cluster.spawn, senders)):
        task.result()


def test_a_full_cache_refuses_no_write_even_when_its_limit_is_halved(cluster):
    node = cluster.nodes[-1]
    empty = int(node.info("memory")["used_memory"])
    node.pipeline(f"CONFIG SET maxmemory-policy allkeys-lru maxmemory {empty + 200_000}")
    load(cluster)
    assert int(node.info("memory")["used_memory"]) < empty + 400_000
    commands = f"CONFIG SET maxmemory {empty + 100_000}", f"SET {tag_at(cluster, node)} more"
    assert node.pipeline(*commands) == [b"OK", b"OK"]


def test_expiry_keeps_up_with_writers_of_short_ttls(cluster):
    load(cluster, "PX 1")
    assert int(cluster.nodes[-1].info("stats")["expired_keys"]) > KEYS * 2 // 3
