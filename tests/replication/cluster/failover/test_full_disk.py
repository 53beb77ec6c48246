"""A node with a full disk transfers leadership to followers that can write."""

import contextlib
from collections.abc import Iterator
from pathlib import Path

import hiredis
import pytest

from tests.harness.client import NOT_RUN
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.processes.injection.full_disk import full_flag, make_full

pytestmark = pytest.mark.system

REFUSALS = ("MISCONF No disk space", *NOT_RUN)  # NOT_RUN errors occur while leadership moves
MEGABYTE = b"x" * (1 << 20)
FILLING_WRITES_MAX = 200  # one megabyte each, enough for several segments


@pytest.fixture
def local_cluster(tmp_path: Path) -> Iterator[LocalCluster]:
    program = ("tests.processes.injection.faulty_server",)
    with LocalCluster(tmp_path, "--cluster-partitions", "4", program=program) as nodes:
        yield nodes


def fill(node: LocalNode, key: bytes, seconds: float = WAIT_TIMEOUT_SECONDS) -> str:
    """Write one key until the node refuses, and return the error."""
    for _ in range(FILLING_WRITES_MAX):
        reply = node.call(b"SET", key, MEGABYTE, seconds=seconds)
        if isinstance(reply, hiredis.ReplyError):
            return str(reply)
    raise AssertionError(f"the node still accepts writes:\n{node.log_text()}")


def test_other_nodes_lead_until_disk_space_is_available_again(local_cluster: LocalCluster) -> None:
    full = local_cluster.leader_of(b"key")
    key = local_cluster.key_led_by(full)
    make_full(full.directory)
    answer = fill(full, key)
    assert answer.startswith(REFUSALS)
    wait_until(lambda: full.port not in local_cluster.leaders(), full.log_text)
    assert local_cluster.at_leader(b"SET", key, b"written elsewhere") == b"OK"
    assert str(full.call(b"SET", key, b"refused")).startswith("MOVED")
    full.call(b"CLUSTER", b"FAILOVER")  # the node declines leadership while it cannot write
    assert local_cluster.at_leader(b"SET", key, b"again") == b"OK"
    assert full.port not in local_cluster.leaders()
    full_flag(full.directory).unlink()
    wait_until(
        lambda: full.port in local_cluster.leaders(), full.log_text
    )  # it is the preferred leader

    def writes() -> bool:
        with contextlib.suppress(LookupError):
            return bool(full.call(b"SET", local_cluster.key_led_now(full), b"small") == b"OK")
        return False

    wait_until(writes, full.log_text)


def test_leaders_stay_and_log_a_warning_when_all_disks_are_full(
    local_cluster: LocalCluster,
) -> None:
    for node in local_cluster.nodes:
        make_full(node.directory)
    answers = []

    def is_logged() -> bool:
        for (
            node
        ) in local_cluster.nodes:  # leaders may still move to a node that has not noticed yet
            with contextlib.suppress(
                LookupError, TimeoutError
            ):  # a write may also block until there is disk space
                answers.append(fill(node, local_cluster.key_led_now(node), seconds=2))
        return any(
            "no reachable follower accepts leadership" in n.log_text() for n in local_cluster.nodes
        )

    wait_until(is_logged)
    assert [answer for answer in answers if not answer.startswith(REFUSALS)] == []
