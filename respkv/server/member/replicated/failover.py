"""Moves the leadership to a follower at an operator's request (SENTINEL FAILOVER).

Any node accepts the request, and passes it to the leader together with the term. The leader acts
only in that term, so a request that is late or was made at several nodes causes one failover.
`write_hold.py` keeps the transfer from doubling the writes that clients resend.
"""

import logging
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.wire.run import Argv
from respkv.replication.cluster.health import LEAD
from respkv.server.member.multiraft.leadership_transfer import awaits_scripts
from respkv.server.member.multiraft.node_rpc import Answered
from respkv.server.member.multiraft.partitions import Partitions

logger = logging.getLogger("respkv")

REQUEST: Final = b"FAILOVER-IN-TERM"
ATTEMPT_TICKS: Final = 10  # ticks spent on one follower
FAILOVER_TICKS: Final = 50  # after this the leader gives up, and stays; scripts add their time

IN_PROGRESS: Final = b"INPROG Failover already in progress"
NO_CANDIDATE: Final = b"NOGOODSLAVE No suitable replica to promote"


class ManualFailover:
    """One node's part in a requested failover, in replicated mode."""

    def __init__(self, partitions: Partitions) -> None:
        self._partitions = partitions
        self._view = partitions.view
        self._replica = partitions.replicas[0]
        self._term = 0  # the term that a requested failover is to end; 0: there is no request
        self._ticks = 0
        self._candidates: list[int] = []  # on the leader: the followers to try, best first
        partitions.node_calls.handlers[REQUEST] = self._handle_request

    def start(self) -> None:
        """Begin a failover. A leadership transfer loses no write, and may fail without harm.

        Raises:
            CommandError: the leader is changing already, or no follower can take over.
        """
        view, raft = self._view, self._replica.raft
        leader = view.live_leader(0)
        if not leader:
            has_quorum = 2 * len(view.health().up().intersection(raft.voters)) > len(raft.voters)
            raise CommandError(IN_PROGRESS if has_quorum else NO_CANDIDATE)
        if self._term == raft.term:
            raise CommandError(IN_PROGRESS)
        if not self._successors(leader):
            raise CommandError(NO_CANDIDATE)
        if leader == view.own_number:
            self._begin_transfer()
        else:
            self._term, self._ticks, self._candidates = raft.term, 0, []
            self._partitions.node_calls.notify(leader, [REQUEST, b"%d" % raft.term])

    def tick(self) -> None:
        """Continue a failover with the next follower, or end it."""
        if not self._term or awaits_scripts(self._replica):
            return
        self._ticks += 1
        if self._replica.raft.term != self._term:
            self._term = 0
        elif self._ticks >= FAILOVER_TICKS:
            self._term = 0
            logger.warning(
                "the requested failover was abandoned, as no follower took over: "
                "check the nodes with `respkv cluster status`"
            )
        elif self._candidates:
            self._transfer()

    def _handle_request(self, sender: int, argv: Argv, answered: Answered) -> None:
        term = self._replica.raft.term
        if self._replica.leads and int(argv[1]) == term != self._term:
            self._begin_transfer()

    def _successors(self, leader: int) -> list[int]:
        health = self._view.health()
        fittest = self._partitions.fittest(health, self._replica)
        return health.prefer_leader_zones(
            [at for at in fittest if at != leader and health.of(at, 0).abilities & LEAD]
        )

    def _begin_transfer(self) -> None:
        view, raft = self._view, self._replica.raft
        lags = raft.lags()
        self._candidates = sorted(
            [number for number in self._successors(view.own_number) if number in lags],
            key=lambda at: (not raft.has_caught_up(at), at != view.preferred[0], lags[at]),
        )
        if self._candidates:
            logger.warning("transferring the leadership, as SENTINEL FAILOVER requested")
            self._term, self._ticks = raft.term, 0
            self._transfer()

    def _transfer(self) -> None:
        """Offer the leadership to the follower whose turn it is."""
        if self._replica.leads:
            candidate = self._candidates[self._ticks // ATTEMPT_TICKS % len(self._candidates)]
            self._partitions.transfer(0, candidate, False)
