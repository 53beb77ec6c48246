"""An operator works while disks and links fail; the reported fault tolerance must be true.

python -m tests health [--seed N | --seeds A..B]

Three to five nodes, in replicated or cluster mode, get one or two faults that last. The seeds take
turns with the first fault. See "Lasting faults" in tests/README.md for the checks.
"""

from itertools import combinations, groupby

from respkv.replication.cluster.health import LAGGING
from tests.simulation.gray.cluster import SETTLE_MS, expect
from tests.simulation.health.cluster import HealthCluster
from tests.simulation.health.faults import (
    BEHIND,
    CUT,
    DISABLING,
    DISTANT,
    FAULTS,
    FULL,
    HUNG,
    SLOW,
    STALLING,
    FaultyNode,
)
from tests.simulation.model.repairs import AFTER_SECONDS
from tests.simulation.model.scaling import SUBCOMMANDS
from tests.simulation.runs import add_up, parser_of, seeds_of, show

ALL_BEHIND = "all falling behind"
KINDS = (*FAULTS, HUNG, CUT, ALL_BEHIND)
SECONDS_MAX = 150  # virtual; a seed usually ends after 20 to 30 s
DETECTION_MS = {BEHIND: 10_000, STALLING: 8000}
OTHER_DETECTION_MS = 3000
RECOVERY_MS = 5000
SAMPLE_MS = 100
MOVES_MS = 30_000
REPLICATED_SUBCOMMANDS = ("ADD", "ADD", "REMOVE", "REMOVE", "REMOVE", "CANCEL")
SHOWN = (
    *FAULTS,
    *("admin requests done", "admin requests refused", "nodes removed", "replicas moved"),
    *("repairs", "repairs required", "slow nodes promoted", "claims tested", "ok"),
)


def lasting_faults(cluster: HealthCluster) -> None:
    """Inject faults, let the operator work, and then test what the status claims."""
    world = cluster.world
    has_repair = not cluster.starts_replicated and world.happens(700)
    for node in cluster.nodes.values() if has_repair else ():
        node.config.set("cluster-repair-after", f"{AFTER_SECONDS}", "simulation")
    if world.happens(300):  # the faults begin during its moves
        _request(cluster)
        cluster.sleep(0, 600)
    faults = [kind_of(world.seed), *[cluster.pick(FAULTS)] * world.happens(400)]
    keeps_pace = set(faults) <= {SLOW, DISTANT}
    for fault, node in zip(faults, cluster.shuffled(cluster.members()), strict=False):
        node.inject(fault, cluster.pick([at for at in cluster.members() if at is not node]))
        cluster.sleep(0, 500)
    _check_readiness(cluster, max(DETECTION_MS.get(each, OTHER_DETECTION_MS) for each in faults))
    if keeps_pace:
        _add_slow_node(cluster, faults[0])
    _operate(cluster)
    if keeps_pace:
        cluster.wait(lambda: not cluster.has_moves(), MOVES_MS, "slow nodes hold a move back")
    if has_repair:
        _check_repair(cluster)
    _test_claim(cluster)
    _heal(cluster)


def all_behind(cluster: HealthCluster) -> None:
    """Every node lags, as under overload: some node stays ready.

    Writes keep arriving at the leaders. An idle group would lose its leader once a round trip takes
    longer than the election timeout, and its nodes would rightly be unready.
    """
    members, partitions = cluster.members(), range(cluster.partitions)
    probes = {cluster.new_key(at): cluster.connect(cluster.leader(at)) for at in partitions}
    for node in cluster.shuffled(members):
        node.inject(BEHIND, node)
        cluster.sleep(0, 300)
    for _ in range(DETECTION_MS[BEHIND] // SAMPLE_MS):
        for key, probe in probes.items():
            probe.send(f"SET {key} value")
        cluster.sleep(SAMPLE_MS)
        states = [node.readiness for node in members]
        expect("ready" in states, f"lag alone makes all nodes unready: {states}")
    for node in members:
        node.recover()
    cluster.sleep(1000)
    ready = [node for node in members if node.readiness == "ready"]
    for _ in range(RECOVERY_MS // SAMPLE_MS):
        cluster.sleep(SAMPLE_MS)
        expect(all(at.readiness == "ready" for at in ready), "readiness flaps after an overload")
    _heal(cluster)


def _check_readiness(cluster: HealthCluster, duration_ms: int) -> None:
    """Watch the nodes while they detect the faults."""
    samples: dict[FaultyNode, list[str]] = {node: [] for node in cluster.members()}
    voters, has_quorums = set(samples), True
    for _ in range(duration_ms // SAMPLE_MS):
        cluster.sleep(SAMPLE_MS)
        voters = set(filter(cluster.is_voter, voters))
        has_quorums &= cluster.has_quorums()
        for node, states in samples.items():
            states.append(node.readiness)
    cut = {end for link in cluster.network.cut for end in link}
    for node, states in samples.items():
        if not (has_quorums and node in voters):
            continue
        shown = f"node {node.id} ({node.fault or 'no fault'}): {[at for at, _ in groupby(states)]}"
        outages = sum(not is_ready for is_ready, _ in groupby(states, "ready".__eq__))
        expect(outages <= 2, f"readiness flaps at {shown}")  # the first stall may be the only one
        if LAGGING in states and node.fault in (STALLING, BEHIND) and node.id not in cut:
            expect("ready" not in states[states.index(LAGGING) :], f"readiness flaps at {shown}")
        if node.fault in (HUNG, STALLING, BEHIND):
            expect(
                states[-1] != "ready" or node.id in cut, f"cannot keep pace, but is ready: {shown}"
            )
        elif node.fault != FULL and node.id not in cut:
            expect(LAGGING not in states, f"keeps pace, but counts as lagging: {shown}")
            cluster.wait(
                lambda at=node: at.readiness in ("ready", "down"), 3000, f"unready {shown}"
            )


def _add_slow_node(cluster: HealthCluster, fault: str) -> None:
    node = cluster.nodes[cluster.size + 1]
    if node.booted:
        return
    node.inject(fault, node)
    cluster.send_admin_request(["ADD"])
    cluster.sleep(1500)
    cluster.wait(lambda: not cluster.has_moves(), MOVES_MS, "a node that keeps pace is no voter")
    cluster.world.count("slow nodes promoted", cluster.is_voter(node))


def _request(cluster: HealthCluster) -> None:
    cluster.send_admin_request(REPLICATED_SUBCOMMANDS if cluster.starts_replicated else SUBCOMMANDS)


def _operate(cluster: HealthCluster) -> None:
    """Send requests, none of which may take a partition's working majority away."""
    had_quorums = cluster.has_quorums()
    if had_quorums:
        cluster.expect_writes("with a working majority")
    for _ in range(cluster.world.between(1, 4)):
        _request(cluster)
        cluster.sleep(100, 1200)
    cluster.sleep(1000)
    if had_quorums:
        cluster.wait(cluster.has_quorums, SETTLE_MS, "a request has left no working majority")
        cluster.expect_writes("after the operator's requests")


def _check_repair(cluster: HealthCluster) -> None:
    """The only failed disk loses its replicas, if the other nodes are enough to hold them."""
    failed = [node for node in cluster.members() if node.fault in DISABLING]
    if cluster.network.cut or [node.fault for node in failed] not in ([HUNG], [FULL]):
        return
    node, topology = failed[0], cluster.topology()
    if node.fault == FULL and node.readiness != LAGGING:
        return  # it still stores the log
    if len(set(topology.active()) - {node.number}) >= topology.replication_factor:
        cluster.world.count("repairs required")
        cluster.wait(lambda: not cluster.is_voter(node), SETTLE_MS, f"no repair of a {node.fault}")


def _test_claim(cluster: HealthCluster) -> None:
    """Kill as many nodes as anyone says may fail: those that are needed most, or else any."""
    claims = cluster.settled_claims()
    if count := max(claims.values()):
        cluster.world.count("claims tested")
        choices = cluster.shuffled(list(combinations(cluster.members(), count)))
        victims = min(choices, key=cluster.has_quorums)
        when = f"without nodes {[node.id for node in victims]}"
        expect(cluster.has_quorums(victims), f"no working majority {when}, despite {claims}")
        for node in victims:
            node.crash(power_loss=cluster.world.happens(500))
        cluster.expect_writes(f"{when}, despite {claims}")


def _heal(cluster: HealthCluster) -> None:
    cluster.heal()
    cluster.expect_writes("after healing")
    claims = cluster.settled_claims()
    due = min((len(voters) - 1) // 2 for voters in cluster.data_voter_sets())
    expect(set(claims.values()) == {due}, f"after healing {due} nodes may fail, not {claims}")


def kind_of(seed: int) -> str:
    """Return a seed's first fault."""
    return KINDS[(seed - 1) % len(KINDS)]


def build(seed: int) -> HealthCluster:
    """Return the cluster that runs a seed."""
    return HealthCluster(seed, all_behind if kind_of(seed) == ALL_BEHIND else lasting_faults)


def main() -> int:
    """Run the selected seeds; return 0 if there was no violation."""
    parser = parser_of("tests health", SECONDS_MAX)
    parser.add_argument("--fault", default="", help="only seeds whose first fault begins with this")
    arguments = parser.parse_args()
    seeds = [seed for seed in seeds_of(arguments) if kind_of(seed).startswith(arguments.fault)]
    totals = add_up(build, seeds, arguments, kind_of)
    summary = f"{totals.seeds} seeds, {totals.violations} violations"
    show([*totals.table(SHOWN), summary], arguments)
    return 1 if totals.violations else 0
