"""One server becomes nine nodes and loses two, under load, with the feed and a backup running."""

import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from itertools import cycle

import pytest

from tests.harness.client import NOT_RUN, Client
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import (
    address,
    kill_and_await_repair,
    node_id,
    replica_holders,
    wait_for_log,
)
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import Follow, events_in, quiet_moment, restore_into, succeed

pytestmark = pytest.mark.system

KEYS = [f"counter:{number * number}" for number in range(48)]
WRITERS = 3
PACE_SECONDS = 0.02  # of each writer; nine nodes share the machine


class Counters:
    """Request N for a key increments it, so each reply must be N, also that to a later repeat."""

    def __init__(self, deployment):
        self.acknowledged = dict.fromkeys(KEYS, 0)
        self._deployment = deployment
        self._ports = dict.fromkeys(KEYS, deployment.port)
        self._stopped = threading.Event()
        self._pool = ThreadPoolExecutor(WRITERS)
        self._writers = [self._pool.submit(self._write, KEYS[n::WRITERS]) for n in range(WRITERS)]

    def stop(self):
        self._stopped.set()
        self._pool.shutdown()
        for writer in self._writers:
            writer.result()

    def moment(self):
        """Once each key has had another write, return a time and the counts before and after it."""
        earlier = dict(self.acknowledged)
        wait_until(
            lambda: (
                any(writer.done() and writer.result() for writer in self._writers)
                or all(self.acknowledged[key] > earlier[key] for key in KEYS)
            )
        )
        return dict(self.acknowledged), quiet_moment(), dict(self.acknowledged)

    def _write(self, keys):
        for key in cycle(keys):
            if self._stopped.wait(PACE_SECONDS):
                return
            last = self.acknowledged[key]
            for number in (last or 1, last + 1):
                wait_until(lambda key=key, number=number: self._is_answered(key, number))
            self.acknowledged[key] += 1

    def _is_answered(self, key, number):
        try:
            with Client(self._ports[key]) as client:
                reply = client.call("RESPKV.ONCE", key, str(number), "INCR", key)
        except OSError:
            reply = "closed"
        if reply == "closed":  # the node was killed, and the repeat tells the outcome
            self._ports[key] = self._deployment.port
            return False
        if str(reply).startswith("MOVED "):
            self._ports[key] = int(str(reply).rpartition(":")[2])
        assert reply == number or str(reply).startswith(NOT_RUN), (key, number, reply)
        return reply == number


def values_in(deployment):
    return {key.decode(): int(value) for (_, key), (_, value, _) in deployment.state().keys.items()}


def add(first, nodes, cluster_enabled):
    for node in nodes:
        node.options += ("--cluster-enabled", cluster_enabled, "--cluster-join", address(first))
        node.launch()
    for node in nodes:
        wait_for_log(node, "respkv cluster add")
        succeed("cluster", "add", address(node), "--port", first.port)


@pytest.mark.timeout(600)
def test_from_standalone_to_nine_nodes_and_through_two_failures(tmp_path):
    url, moments = tmp_path / "backup", []
    cluster = LocalCluster(tmp_path, "--cluster-repair-after", "1", count=9)
    first, *others = nodes = cluster.nodes
    for node in nodes:
        node.peers = ""
    first.options += ("--cluster-enabled", "no")
    with ExitStack() as stack:
        stack.push(cluster)
        first.start()
        succeed("feed", "on", "--port", first.port)
        follow = stack.enter_context(Follow(url, first.port))
        tail = stack.enter_context(Process(tmp_path / "tail.log"))
        words = f"-m respkv feed tail --json --from oldest --port {first.port}"
        tail.spawn([sys.executable, *words.split()])
        deployment = Deployment(first)
        counters = Counters(deployment)
        stack.callback(counters.stop)
        tail.wait(lambda: events_in(tail))
        moments.append(counters.moment())

        succeed("cluster", "grow", "--port", first.port)
        add(first, others[:2], "no")
        moments.append(counters.moment())

        succeed("cluster", "shard", "--yes", "--port", first.port)
        moments.append(counters.moment())

        add(first, others[2:], "yes")
        deployment.servers = nodes
        assert succeed("cluster", "partitions", "--port", first.port)["partitions"] < 16
        succeed("cluster", "partitions", 16, "--yes", "--port", first.port)
        assert len(set().union(*replica_holders(first))) == 9
        moments.append(counters.moment())

        # Without a repair in between, a partition would lose its quorum.
        shared = next(
            ids for ids in replica_holders(first) if len(ids) == 3 and node_id(first) in ids
        )
        second, witness = [node for node in others if node_id(node) in shared]
        for victim in (first, second):
            kill_and_await_repair(victim, witness)
            moments.append(counters.moment())

        counters.stop()
        assert values_in(deployment) == counters.acknowledged
        tail.wait(lambda: events_in(tail).total() >= sum(counters.acknowledged.values()))
        assert events_in(tail) == counters.acknowledged
        follow.stop()
        assert cluster.errors_logged() == []

    assert succeed("backup", "list", url)["gaps"] == []
    with ServerProcess(tmp_path / "target") as server:
        target = Deployment(server)
        restore_into(target, url)
        assert values_in(target) == counters.acknowledged
        for before, time, after in moments:
            target.clear()
            restore_into(target, url, "--at", time)
            values = values_in(target)
            for key in KEYS:  # one write may have been in flight
                assert before[key] <= values[key] <= after[key] + 1, (key, time)
