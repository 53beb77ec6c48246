"""A node is given no leadership while its announced name resolves to its previous address."""

from pathlib import Path

import pytest

from respkv.replication.cluster.health import LAGGING, Health, HealthReport
from tests.harness.local_cluster import LocalCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import wait_for_log


@pytest.mark.parametrize(
    ("stale", "lagging", "best"), [([2], [], [1]), ([1, 2], [], [1, 2]), ([2], [1], [2])]
)
def test_a_stale_name_only_decides_between_equally_fit_leaders(
    stale: list[int], lagging: list[int], best: list[int]
) -> None:
    reports = {at: HealthReport([LAGGING] if at in lagging else []) for at in (1, 2)}
    assert Health(reports, stale_names=stale).best_leaders(0, [1, 2], [1, 2]) == best


@pytest.mark.system
def test_a_node_leads_again_once_its_name_resolves_to_it(tmp_path: Path) -> None:
    with LocalCluster(tmp_path, "--cluster-announce-ip", "localhost") as cluster:
        stopping, staying, moving = cluster.nodes
        options = moving.options
        moving.stop()
        moving.options = (*options, "--bind", "127.0.0.2")
        moving.launch()
        for peer in (stopping, staying):
            wait_for_log(peer, "localhost does not resolve to that node's new address yet")
        wait_until(lambda: moving.log_text().count("ready on") == 2, moving.log_text)

        stopping.stop()
        wait_until(lambda: {port for *_, port in staying.led_slots()} == {staying.port})
        assert "may lead again" not in staying.log_text()

        stopping.start()
        moving.stop()
        moving.options = options
        cluster.start(moving)
        assert moving.port in cluster.leaders()
        assert "may lead again" not in staying.log_text()
