"""INFO, the metrics and the verdict name a holder that delays writes, and no other node."""

from collections.abc import Callable

import pytest

from respkv.replication.cluster.info_parser import RECENT_SECONDS
from respkv.tools.admin.survey import Survey
from respkv.tools.admin.verdict import judge
from respkv.tools.http.metrics.own import add_own
from respkv.tools.http.metrics.page import Page
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedNode
from tests.replication.latency.zones import Zones

pytestmark = pytest.mark.slow


class Site(Zones):
    """Both followers have a reader, and the leader has a writer."""

    round_trip_ms, sync_ms = 2, 0.1  # so a quorum often has an entry before the other holder

    def begin(self) -> None:
        self.head, (self.slow, self.other) = self.leader(), self.followers()
        self.ids = {node: id_of(node) for node in self.nodes}
        self.delay(self.head, self.slow, 0.002)

    def load(self, seconds: float, fault: Callable[[], object] = str, write_ms: int = 7) -> None:
        """Send requests without awaiting their replies, and call `fault` every 100 ms."""
        writer, *readers = map(InlineClient, (self.head, self.slow, self.other))
        for now_ms in range(round(1000 * seconds)):
            for reader in readers if now_ms % 50 == 0 else ():
                reader.send_all("GET a")
            if now_ms % write_ms == 0:
                writer.send_all("SET b 1")
            if now_ms % 100 == 99:
                fault()
            self.advance(0.001)

    def freeze(self, node: SimulatedNode, ms: int) -> None:
        if not node.machine.paused:
            node.pause()
            self.world.after(1000 * ms, node.resume)

    def warnings(self) -> list[str]:
        names = {self.head: "leader", self.slow: "slow", self.other: "other"}
        addresses = {self.ids[node]: name for node, name in names.items()}
        verdict = judge(Survey(addresses, {at: node.info("all") for node, at in self.ids.items()}))
        return [each["what"].partition(" as the holder")[0] for each in verdict.warnings]


def id_of(node: SimulatedNode) -> str:
    return node.machine.member.view.nodes[node.machine.number].node_id


def metrics_of(node: SimulatedNode) -> dict[str, float]:
    page = Page()
    add_own(page, node.info("all"), "")
    samples = [line.split() for line in page.text().splitlines() if line.startswith("respkv_lease")]
    return {name.removeprefix("respkv_lease_"): float(value) for name, value in samples}


@pytest.fixture
def site():
    with Site("--read-consistency", "local") as site:
        site.begin()
        yield site


def test_the_metrics_count_reads_and_show_the_holders(site) -> None:
    reader = InlineClient(site.slow)
    for _ in range(4):
        reader("GET a")
    assert metrics_of(site.slow) == {"reads_total": 3, "fallbacks_total": 1, "holders": 0}
    found = metrics_of(site.head)
    held = [found[f'held{{peer="{site.ids[node]}"}}'] for node in (site.slow, site.other)]
    assert (found["holders"], held) == (1, [1, 0])
    site.advance(0.4)
    assert metrics_of(site.head)["holders"] == 0


def test_a_holder_that_was_frozen_once_is_named_for_a_while(site) -> None:
    site.load(0.7, lambda: site.freeze(site.slow, 700))
    site.advance(0.2)
    assert site.warnings() == ["slow has delayed writes"]
    found = metrics_of(site.head)
    assert 0.1 < found[f'wait_seconds_total{{peer="{site.ids[site.slow]}"}}'] <= 0.3
    assert found[f'wait_seconds_total{{peer="{site.ids[site.other]}"}}'] == 0
    site.advance(RECENT_SECONDS + 1)
    assert site.warnings() == []


def test_a_throttled_holder_is_named(site) -> None:
    site.load(1.5, lambda: site.freeze(site.slow, 30))
    assert site.warnings() == ["slow has delayed writes"]


@pytest.mark.parametrize(("round_trip_ms", "write_ms"), [(16, 7), (40, 200)])
def test_a_distant_holder_is_named(site, round_trip_ms, write_ms) -> None:
    site.delay(site.head, site.slow, round_trip_ms / 2000)
    site.delay(site.slow, site.head, round_trip_ms / 2000)
    site.load(1.5, write_ms=write_ms)
    assert site.warnings() == ["slow has delayed writes"]


@pytest.mark.parametrize("fault", ["none", "throttled leader", "busy leader", "holder's disk"])
def test_a_holder_that_answers_promptly_is_not_named(site, fault) -> None:
    faults = {
        "none": str,
        "throttled leader": lambda: site.freeze(site.head, 60),
        "busy leader": lambda: site.head.work(0.06),
        "holder's disk": lambda: site.slow.hang_disk(0.08),
    }
    site.load(1.5, faults[fault])
    found = metrics_of(site.head)
    assert [value for name, value in found.items() if name.startswith("wait")] == [0, 0]
    assert site.warnings() == []


def test_a_node_may_go_without_leases_and_causes_no_warning(site) -> None:
    infos = {at: node.info("all") for node, at in site.ids.items()}
    infos[site.ids[site.slow]]["read_consistency"] = "readindex"
    assert judge(Survey({at: at for at in infos}, infos)).warnings == []
