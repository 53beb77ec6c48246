"""Decides whether the surviving nodes may take over, and which of them then vote in each group.

See "Takeover" in DESIGN.md. `member/coordination/takeover.py` collects the facts and carries it out.
"""

import json
from collections.abc import Collection
from typing import Final, NamedTuple

from respkv.base.config.tokenizer import to_bytes
from respkv.base.errors import NOTHING_CHANGED, RESTORE_ADVICE, CommandError
from respkv.base.groups import group_name
from respkv.data.keyspace.slots import Layout
from respkv.replication.cluster.topology import METADATA, Successors, Topology, refusal

TAKEOVER_TERMS: Final = 10**6  # successors begin at the next multiple, which the lost nodes do not

# What the loss of a zone means. The values are shown in `--json` output.
AUTOMATIC: Final = "automatic"
SERVING: Final = "serving"  # only the metadata group needs a takeover
TAKEOVER: Final = "takeover"
RESTORE: Final = "restore"


class ReplicaSurvey(NamedTuple):
    """What a survivor says of one replica. The order is part of the peer protocol."""

    term: int
    end: list[int]  # term and index of its last entry
    promised_end: list[int]
    end_ms: int  # the Unix time of that entry
    electorates: list[list[int]]
    is_configuration_committed: bool
    split_partitions: int
    is_intact: bool
    is_at_rest: bool  # it neither leads nor backs a lease, has stored its log, and is not rebuilt
    has_caught_up: bool  # with a leader, since its process started


class NodeSurvey(NamedTuple):
    """What a survivor says of itself. The order is part of the peer protocol."""

    state: str  # it agrees to a takeover only while this is unchanged
    version: int
    reached: list[int]  # sorted, with itself
    last_contact_ms: int  # with any other member; 0: none since its start
    is_synced: bool
    replicas: dict[int, ReplicaSurvey]

    def encode(self) -> bytes:
        return json.dumps(self).encode()

    @staticmethod
    def decode(encoded: bytes) -> NodeSurvey:
        state, version, reached, last_contact_ms, is_synced, rows = json.loads(encoded)
        replicas = {int(group): ReplicaSurvey(*row) for group, row in rows.items()}
        return NodeSurvey(state, version, reached, last_contact_ms, is_synced, replicas)


class Plan(NamedTuple):
    """A takeover that is possible."""

    topology: Topology
    doubts: list[str]  # why acknowledged writes may be lost
    last_contact_ms: int


def plan_takeover(topology: Topology, surveys: dict[int, NodeSurvey]) -> Plan:
    """Return the takeover by the nodes that have answered a survey.

    Raises:
        CommandError: it is not needed, not safe, or not possible yet.
    """
    survivors = sorted(surveys)
    if any([(at.version, at.reached) != (topology.version, survivors) for at in surveys.values()]):
        raise try_again("the nodes do not agree yet on the members and on which of them they reach")
    successors, doubts, times = {}, [], []
    for group in topology.placements:
        replicas = {at: it.replicas[group] for at, it in surveys.items() if group in it.replicas}
        best = _best_replica(group, replicas)
        surplus = _surplus(best.electorates, replicas)
        is_at_rest = all([each.is_at_rest for each in replicas.values()])
        if surplus > 0:
            if is_at_rest and group != METADATA:
                _complete_replicas(group, replicas)  # or else this majority never elects a leader
            continue
        if surplus < 0 and group != METADATA:
            raise _impossible(f"they hold fewer than half of the votes of {group_name(group)}")
        if not is_at_rest:
            raise try_again(f"a replica of {group_name(group)} is still busy")
        _check_splits(topology, group, replicas)
        found = [] if group == METADATA else _doubts(topology, group, surveys, best)
        successors[group] = _successors(group, replicas, bool(found))
        doubts += found
        times.append(best.end_ms)
    if not successors:
        raise refusal("no quorum is lost: for a node that is gone, run respkv cluster remove")
    after = topology.copy()
    after.take_over(survivors, successors)
    last_contact_ms = max([each.last_contact_ms for each in surveys.values()]) or max(times)
    return Plan(after, list(dict.fromkeys(doubts)), last_contact_ms)


def _surplus(electorates: list[list[int]], nodes: Collection[int]) -> int:
    """Return more than 0 if the nodes are a quorum, and less than 0 if the other voters may be."""
    return min([2 * sum([at in nodes for at in each]) - len(each) for each in electorates])


def _best_replica(group: int, replicas: dict[int, ReplicaSurvey]) -> ReplicaSurvey:
    best = max(replicas.values(), key=lambda each: each.end, default=None)
    if best is None or not (all(best.electorates) and (best.end[1] or group == METADATA)):
        raise _impossible(f"none of them has {group_name(group)}")
    return best


def _check_splits(topology: Topology, group: int, replicas: dict[int, ReplicaSurvey]) -> None:
    """Refuse a parent that would serve the slots of a child, or whose child may be elsewhere."""
    layout = Layout(topology.initial_partitions)
    known = max(layout.initial, *[each.split_partitions for each in replicas.values()])
    if topology.is_splitting or group in map(layout.parent_of, range(known, topology.partitions)):
        raise _impossible("a split of partitions is unfinished")


def _complete_replicas(group: int, replicas: dict[int, ReplicaSurvey]) -> list[int]:
    """Return the undamaged replicas that have every entry known to a survivor; refuse if none."""
    end = max([max(each.end, each.promised_end) for each in replicas.values()])
    complete = [at for at, each in replicas.items() if each.end == end and each.is_intact]
    if not complete:
        raise _impossible(f"none of them has {group_name(group)} both complete and undamaged")
    return complete


def _successors(group: int, replicas: dict[int, ReplicaSurvey], is_lossy: bool) -> Successors:
    """Let only the replicas with the best log vote: any majority of them has all its entries."""
    voters = _complete_replicas(group, replicas)
    term = (max([each.term for each in replicas.values()]) // TAKEOVER_TERMS + 1) * TAKEOVER_TERMS
    return Successors(term, voters, [at for at in replicas if at not in voters], is_lossy)


def _doubts(
    topology: Topology, group: int, surveys: dict[int, NodeSurvey], best: ReplicaSurvey
) -> list[str]:
    """Return the reasons why half of the voters may not have every acknowledged write."""
    doubts = []
    for number, survey in surveys.items():
        if group in survey.replicas and any([number in each for each in best.electorates]):
            address = address_in(topology, number)
            if not survey.replicas[group].has_caught_up:
                doubts.append(
                    f"{address} has not caught up with a leader since it started, so nothing shows "
                    "that its directory is current"
                )
            if not survey.is_synced:
                doubts.append(f"{address} does not run with appendfsync always")
    replicas = [each.replicas[group] for each in surveys.values() if group in each.replicas]
    if not any([each.end == best.end and each.is_configuration_committed for each in replicas]):
        doubts.append(f"the last change of the voters of {group_name(group)} may be unfinished")
    return doubts


def address_in(topology: Topology, number: int) -> str:
    """Return the address by which messages name a member."""
    return topology.members[number].member.address


def try_again(reason: str) -> CommandError:
    """Return the error for a takeover that may be possible in a moment."""
    return CommandError(b"TRYAGAIN %b; %b" % (to_bytes(reason), NOTHING_CHANGED))


def _impossible(reason: str) -> CommandError:
    return refusal(
        f"the nodes in reach cannot take over, because {reason}. Start more nodes. If their data "
        f"is permanently lost, {RESTORE_ADVICE}"
    )


def outcomes_by_zone(topology: Topology) -> dict[str, str]:
    """Return what the loss of each zone would mean for the present voters."""
    outcomes = {}
    for zone in sorted({each.member.zone for each in topology.members.values()} - {""}):
        left = {at for at, each in topology.members.items() if each.member.zone != zone}
        surplus = {at: _surplus([each.voters], left) for at, each in topology.placements.items()}
        has_metadata_quorum, least = surplus.pop(METADATA) > 0, min(surplus.values())
        if least > 0:
            outcomes[zone] = AUTOMATIC if has_metadata_quorum else SERVING
        elif least == 0 and left.intersection(topology.placements[METADATA].voters):
            outcomes[zone] = TAKEOVER
        else:
            outcomes[zone] = RESTORE
    return outcomes


def has_quorum_without(electorates: list[list[int]], nodes: Collection[int]) -> bool:
    """Return whether a group's other voters can be a quorum."""
    return _surplus(electorates, {at for each in electorates for at in each} - set(nodes)) > 0
