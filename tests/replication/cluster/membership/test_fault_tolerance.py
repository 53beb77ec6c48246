"""A change that lowers fault tolerance says so before it is made, and asks at a terminal."""

import json
import os
import pty
import subprocess
import sys
from pathlib import Path

import hiredis
import pytest

from respkv.cli.cluster import cluster as cluster_command
from tests.harness.cluster import Node
from tests.harness.local_replicated import LocalReplicated
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

LOWERS = "this change lowers the number of node failures that the cluster tolerates"
SINGLE_COPY = "this change leaves a single copy of the data, which one disk can lose"


def preview(node: Node, *words: str) -> list[str]:
    return json.loads(node.call("RESPKV.MEMBERS", "PREVIEW", *words))["warnings"]


def member_count(node: Node) -> int:
    return len(json.loads(node.call("RESPKV.MEMBERS"))["members"])


def test_a_preview_names_what_a_change_gives_up_and_changes_nothing() -> None:
    with SimulatedReplicatedCluster(count=4) as cluster:
        asked = cluster.nodes[0]
        _, two, three, four = [f"127.0.0.1:{node.port}" for node in cluster.nodes]
        assert preview(asked, "REMOVE", four) == []
        assert preview(asked, "REMOVE", four, three) == [f"{LOWERS} from 1 to 0"]
        assert preview(asked, "REMOVE", four, three, two) == [f"{LOWERS} from 1 to 0", SINGLE_COPY]
        assert preview(asked, "REMOVE", "unknown", four, three) == []
        for words in (["FROB"], ["MOVE", "0"], ["CANCEL", "now"], []):
            assert isinstance(asked.call("RESPKV.MEMBERS", "PREVIEW", *words), hiredis.ReplyError)
        assert member_count(asked) == 4


def test_a_change_counts_the_nodes_that_are_down_and_is_logged() -> None:
    with SimulatedCluster("--cluster-partitions", "1", count=4) as cluster:
        members = json.loads(cluster.nodes[0].call("RESPKV.MEMBERS"))["members"]
        empty = next(each["address"] for each in members if not each["copies"])
        down = next(node for node in cluster.nodes if empty.endswith(f":{node.port}"))
        down.kill()
        cluster.advance(3)
        asked = cluster.running()[0]
        assert "is unreachable" in str(asked.call("RESPKV.MEMBERS", "MOVE", "0", empty))
        assert preview(asked, "REMOVE", empty) == []
        warning = f"{LOWERS} with all nodes up from 1 to 0"
        assert json.loads(asked.call("RESPKV.MEMBERS", "COPIES", "2"))["warnings"][0] == warning
        assert any(f"COPIES 2: {warning}" in node.log_text() for node in cluster.nodes)


def at_terminal(typed: bytes, *words: str) -> tuple[int, str]:
    """Run `respkv cluster` with a terminal; return its exit status and its standard error."""
    screen, terminal = pty.openpty()
    with open(screen, "r+b", buffering=0) as user, open(terminal, "r+b", buffering=0) as line:
        user.write(typed)
        command = [sys.executable, "-m", "respkv", "cluster", *words]
        done = subprocess.run(
            command, stdin=line, stdout=subprocess.DEVNULL, stderr=line,
            timeout=WAIT_TIMEOUT_SECONDS, check=False,
        )  # fmt: skip
        line.write(b"\0")
        shown = b""
        while not shown.endswith(b"\0"):
            shown += os.read(screen, 4096)
    return done.returncode, shown.decode()


@pytest.mark.system
def test_only_a_terminal_is_asked(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with LocalReplicated(tmp_path) as cluster:
        first, second, third = cluster.nodes
        removal = ("remove", f"127.0.0.1:{third.port}", "--port", str(first.port))
        status, shown = at_terminal(b"\n", *removal)
        assert (status, member_count(first)) == (1, 3)
        assert f"warning: {LOWERS} from 1 to 0\r\nContinue? [y/N] " in shown
        assert cluster_command(list(removal)) == 0
        assert capsys.readouterr().err == f"warning: {LOWERS} from 1 to 0\n"
        removal = ("remove", f"127.0.0.1:{second.port}", "--port", str(first.port))
        status, shown = at_terminal(b"", *removal, "--yes")
        assert (status, member_count(first)) == (0, 1)
        assert shown == f"warning: {SINGLE_COPY}\r\n\0"
