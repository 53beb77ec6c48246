"""Checks redelivery: no job on a key in `redeliver-keys` is lost, and only a fault doubles one.

A job on any other key is never delivered twice, and is lost only to a pop without a reply.
"Redelivery" in respkv/replication/replica/REQUESTS.md has the rules. Times are in microseconds.
"""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.simulation.checkers.observed import UNKNOWN

REDELIVERED_KEYS = (b"queue:a", b"celery")  # by the default of the option
OTHER_KEY = b"queues"
SUSPICION = 3 * SECOND  # rule 3: between a close and a failure
SILENCE = 3 * SECOND  # rule 4: from the receipt of a job until that confirms it
SLACK = 500 * MILLISECOND  # for ticks, clock drift, and the interval at which faults are sampled
CONFIRMATION = 600 * MILLISECOND  # from a proof until its entry is applied, at a steady node
SAFE_AFTER = 7 * SECOND  # from the receipt of a job; no later fault may double it
OUTAGE_MIN = 600 * MILLISECOND  # a planned transfer is shorter


class Periods:
    """The times in which something held, in order."""

    def __init__(self) -> None:
        self.items: list[tuple[int, int]] = []

    def add(self, began: int, ended: int) -> None:
        """Add the latest period, which may continue the one before."""
        if self.items and began <= self.items[-1][1]:
            began = min(began, self.items.pop()[0])
        self.items.append((began, ended))

    def overlap(self, since: int, until: int, length_min: int = 0) -> bool:
        """Return whether a period of at least this length touches the interval."""
        return any([a <= until and since <= b and b - a >= length_min for a, b in self.items])


class NodeHistory:
    """What happened to one node, whatever injected it."""

    def __init__(self) -> None:
        self.faults = Periods()  # it crashed, or was frozen, cut off or lagging
        self.delays = Periods()  # it had no leader, or its writes did not commit at once
        self.stops = Periods()  # it was stopping, or down after a clean stop
        self.absences = Periods()  # its peers heard nothing of it
        self.losses: list[int] = []  # when its peers had to find it unreachable, after a fault

    def confirmed_by(self, proven: int) -> int:
        """Return when a confirmation has certainly been applied."""
        until = proven + CONFIRMATION
        for began, ended in self.delays.items:
            if began <= until:
                until = max(until, ended + CONFIRMATION)
        return until


@dataclass(slots=True, eq=False)
class Pop:
    """One blocking pop of a worker."""

    node: int
    keys: list[bytes]
    count: int
    sent: int
    key: bytes = b""  # of `jobs`
    jobs: list[bytes] = field(default_factory=list)
    is_answered: bool = False
    received: int = UNKNOWN
    is_unread: bool = False  # the worker reset the connection while the reply was on its way
    spoke: int = UNKNOWN  # when the node read the first input that was sent after the reply
    closed: int = UNKNOWN  # when the connection ended, if that was earlier
    has_other_calls: bool = False  # by then, the connection had made several blocking calls
    failed_copy: int = 0  # the node at which the copy failed, so that the jobs were dropped


class JobHistory:
    """The pushes, pops and faults of a run."""

    def __init__(self, nodes: dict[int, NodeHistory]) -> None:
        self.nodes = nodes
        self.keys: dict[bytes, bytes] = {}  # of every job that was sent
        self.acknowledged: list[bytes] = []
        self.pops: list[Pop] = []
        self.counts: Counter[str] = Counter()

    def problems(self, left: dict[bytes, list[bytes]]) -> Iterator[str]:
        """Yield the violations, given the final lists."""
        pops_of: dict[bytes, list[Pop]] = {job: [] for job in self.keys}
        for key, jobs in [*left.items(), *[(pop.key, pop.jobs) for pop in self.pops]]:
            for job in jobs:
                if self.keys.get(job) != key:
                    yield f"nobody has pushed {job!r} to {key!r}"
                    return
        for pop in self.pops:
            for job in pop.jobs:
                pops_of[job].append(pop)
        remaining = Counter([job for jobs in left.values() for job in jobs])
        for job, pops in pops_of.items():
            yield from self._duplicates(job, pops, remaining[job])
        unseen = sum([at.count for at in self.pops if OTHER_KEY in at.keys and not at.is_answered])
        for job in self.acknowledged:
            pops = pops_of[job]
            if self.keys[job] == OTHER_KEY:
                unseen -= not (pops or remaining[job])
            elif all([self._must_return(pop) for pop in pops]):
                self.counts["dropped jobs returned"] += bool(pops)
                if not remaining[job]:
                    yield f"{job!r} of {self.keys[job]!r} is lost; it went to {pops}"
            else:
                self.counts["dropped jobs returned"] += any([self._must_return(at) for at in pops])
        if unseen < 0:
            yield f"{OTHER_KEY!r} has lost more jobs than unanswered pops can have taken"

    def _duplicates(self, job: bytes, pops: list[Pop], remaining: int) -> Iterator[str]:
        key = self.keys[job]
        self.counts["jobs confirmed"] += key != OTHER_KEY and bool(pops) and not remaining
        copies = remaining + sum([not pop.is_unread for pop in pops])
        if key != OTHER_KEY and copies > 1:
            self.counts["jobs doubled"] += copies - 1
            copies -= sum([not pop.is_unread and self._met_fault(pop) for pop in pops])
        if copies > 1:
            yield f"{job!r} of {key!r} is doubled; it is left {remaining} times, and went to {pops}"

    def _met_fault(self, pop: Pop) -> bool:
        """Return whether the jobs of a pop may return although the worker has them."""
        node, proven = self.nodes[pop.node], min(pop.spoke, pop.closed)
        since, until = pop.sent - SUSPICION - SLACK, pop.received + SAFE_AFTER
        has_faults = any([each.faults.overlap(since, until) for each in self.nodes.values()])
        if not (has_faults or node.delays.overlap(since, until, OUTAGE_MIN)):
            return False
        if proven == pop.closed and pop.has_other_calls and len(self.nodes) > 1:
            since, proven = proven - SUSPICION - SLACK, proven + SUSPICION + SLACK
            if node.delays.overlap(since, proven, OUTAGE_MIN):
                return True
            if any([each.faults.overlap(since, proven) for each in self.nodes.values()]):
                return True
        return node.faults.overlap(pop.sent, node.confirmed_by(proven))

    def _must_return(self, pop: Pop) -> bool:
        """Return whether the worker has dropped the jobs, and rule 3 covers that."""
        if not (pop.failed_copy and pop.has_other_calls) or pop.spoke < pop.closed:
            return False
        if any([at.stops.overlap(pop.sent, pop.closed + SUSPICION) for at in self.nodes.values()]):
            return False  # rule 7 confirms it
        losses = self.nodes[pop.failed_copy].losses
        near = [lost for lost in losses if abs(lost - pop.closed) < SUSPICION - SLACK]
        # Silence confirms it, unless the close or the loss comes first.
        return any([min(lost, pop.closed) < pop.received + SILENCE - SLACK for lost in near])
