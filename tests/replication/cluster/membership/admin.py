"""What an operator does with real nodes: runs `respkv cluster`, reads logs, wipes a disk."""

import json
import shutil
import subprocess
import sys

from respkv.replication.cluster.topology import Topology
from tests.harness.local_cluster import LocalNode
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until


def wait_for_log(node: LocalNode, text: str) -> None:
    """Wait until the node's log contains `text`."""
    wait_until(lambda: text in node.log_text(), lambda: f"{text!r} is not in:\n{node.log_text()}")


def is_loading(node: LocalNode) -> bool:
    return str(node.call("GET", "key")).startswith("LOADING ")


def cluster_cli(asked: ServerProcess, *words: str) -> subprocess.CompletedProcess[str]:
    """Run `respkv cluster` against a running node."""
    command = [sys.executable, "-m", "respkv", "cluster", *words, "--port", str(asked.port)]
    return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)


def address(node: ServerProcess) -> str:
    return f"127.0.0.1:{node.port}"


def node_id(node: LocalNode) -> str:
    found = node.call("CLUSTER", "MYID")
    assert isinstance(found, bytes)
    return found.decode()


def wipe(node: LocalNode) -> None:
    node.kill()
    shutil.rmtree(node.directory)


def wait_for_save(node: LocalNode) -> None:
    wait_until(lambda: b"rdb_bgsave_in_progress:0" in node.call("INFO", "persistence"))


def stored_topology(node):
    return Topology.decode(json.loads(node.membership_file())["register"])


def replica_holders(node):
    """Return the ids of each Raft group's voters."""
    topology = stored_topology(node)
    return [
        {topology.members[number].member.node_id for number in placement.voters}
        for placement in topology.placements.values()
    ]


def kill_and_await_repair(victim, witness):
    lost = node_id(victim)
    victim.kill()
    wait_until(
        lambda: all(lost not in ids and len(ids) >= 3 for ids in replica_holders(witness)),
        witness.log_text,
    )
