"""A script's entry that is overwritten on its leader, and commits all the same."""

from respkv.replication.consensus.raft import LEADER, Raft
from tests.simulation.gray.cluster import GrayCluster, GrayNode, expect
from tests.simulation.gray.probe import CLOSED
from tests.simulation.workloads.script_sources import MARK


def _raft(node: GrayNode) -> Raft:
    return node.partitions[0].raft


def returning_entry(cluster: GrayCluster) -> None:
    """Figure 8 of the Raft paper, on five voters. The script's result differs in every run."""
    key, first = cluster.new_key(), cluster.leader()
    cluster.stop_workload()
    cluster.sleep(200, 400)
    holder, *rest = cluster.others(first)
    term, client = _raft(first).term, cluster.connect(first)
    cluster.connect_only([first, holder], rest)
    client.send_argv(
        b"EVAL", MARK.replace(b"'PUBLISH', 'marks'", b"'GET'"), b"1", key.encode(), b"0"
    )

    # The second leader's first entry reaches only the first leader, and overwrites the script's.
    def winner() -> GrayNode | None:
        votes = {(_raft(node).term, _raft(node).vote) for node in rest}
        return next((at for at in rest if votes == {(_raft(at).term, at.number)}), None)

    cluster.step_until(lambda: _raft(rest[0]).term > term and winner(), "no second leader")
    second = winner()
    rest.remove(second)
    cluster.network.cut |= {(second.id, node.id) for node in rest}
    cluster.step_until(lambda: _raft(second).role == LEADER, "the votes were lost")
    cluster.connect_only([first, second])
    cluster.step_until(lambda: _raft(first).truncations, "the script's entry is not overwritten")
    cluster.sleep(0, 300)
    second.crash(power_loss=cluster.world.happens(500))

    # The third leader has the script's entry, and commits it.
    cluster.connect_only([holder, *rest])
    cluster.step_until(lambda: holder.partitions[0].serving, "no third leader")
    cluster.connect_only([first, holder, *rest])
    value = cluster.call(f"GET {key}")
    expect(value is not None, "the script's entry has not returned")
    reply = client.reply()
    expect(reply in (CLOSED, value), f"the script's client got {reply!r}, but it wrote {value!r}")
    cluster.world.count("script entries returned")
