"""Options that weaken durability log a warning that names the risk."""

from pathlib import Path

import pytest

from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedCluster


@pytest.mark.parametrize("policy", ["everysec", "no", "always"])
def test_config_set_appendfsync_logs_what_is_lost(policy: str) -> None:
    with SimulatedCluster() as cluster:
        node = cluster.nodes[0]
        assert node.call("CONFIG", "SET", "appendfsync", policy) == b"OK"
        assert ("a power loss can lose" in node.log_text()) == (policy != "always")


@pytest.mark.system
def test_a_start_with_everysec_logs_what_is_lost(tmp_path: Path) -> None:
    with ServerProcess(tmp_path, "--appendfsync", "everysec") as server:
        assert "WARNING appendfsync everysec" in server.log.read_text()
