"""Keeps a planned stop from losing or doubling the jobs of `redeliver-keys`.

Celery copies a job that it has just popped over a second connection, perhaps to another node, and
drops the job if that fails. So before a node closes its clients, all nodes stop handing out jobs,
and the last ones get time to be copied. Then all nodes confirm their replies, because the stop may
take their quorum away. The peers do not take its end for a failure.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.steps import Waits
from respkv.data.wire.reply import OK, Reply
from respkv.data.wire.run import Argv
from respkv.replication.replica.replica import Replica
from respkv.server.node.node import Node

STOPPING: Final = b"RESPKV.STOPPING"  # with the tokens that the sender can no longer confirm
STOPPED: Final = b"RESPKV.STOPPED"  # the sender has closed its clients

POLL_SECONDS: Final = 0.002
COPY_MS: Final = 250  # for a worker to copy the job that it has got
STEP_MS_MAX: Final = 500  # for a commit or a peer's answer, which a failure may keep from coming
SETTLE_MS_MAX: Final = 2_000  # until all nodes' confirmations are committed
CONFIRM_MS_MAX: Final = 1_000  # for the replies that have arrived since
HOLD_MS_MAX: Final = 3_000  # at a peer, in case the stop takes longer or fails


def holding_before_stop(node: Node) -> Waits:
    """Wait until no node hands out jobs, and all are confirmed. Other commands still run."""
    replica = _redelivering(node)
    if replica is None:
        return
    answers: list[dict[int, Reply]] = []
    node.mode.call_peers(_peers(node), [STOPPING], answers.append)
    _hold(node, replica, replica.raft.node_id)
    yield from _waiting(node, STEP_MS_MAX, lambda: replica.suspend_blocked() and len(answers) > 0)
    yield from _waiting(node, SETTLE_MS_MAX, partial(_confirm_copied, replica))


def confirming_before_stop(node: Node) -> Waits:
    """Once the clients are closed, wait until nobody would return a job that one of them has."""
    replica = node.router
    if isinstance(replica, Replica):
        node.mode.call_peers(_peers(node), [STOPPED], _ignore)
        confirm = partial(replica.confirmations.confirm_before_stop, replica)
        yield from _waiting(node, CONFIRM_MS_MAX, confirm)


def before_removal(node: Node) -> None:
    """Have the peers confirm for this node, whose replica is no longer a member."""
    replica = _redelivering(node)
    if replica is not None:
        tokens = replica.confirmations.prove_before_stop(replica)
        node.mode.call_peers(_peers(node), [STOPPING, *tokens], _ignore)


def handle_stopping(node: Node, peer: int, argv: Argv, answered: Callable[[Reply], None]) -> None:
    """Serve `STOPPING`: answer once this node hands out no job."""
    replica = node.router
    if isinstance(replica, Replica):
        replica.confirmations.adopt(argv[1:])
        if replica.confirmations.has_had_pops:
            is_holding = node.pauses.pops.active
            _hold(node, replica, peer)
            if not is_holding:
                node.runtime.run_waits(_holding(node, replica, answered))
                return
    answered(OK)


def handle_stopped(node: Node, peer: int, _: Argv, answered: Callable[[Reply], None]) -> None:
    """Serve `STOPPED`: hand out jobs again, unless a stop could end the quorum that confirms them."""
    replica = node.router
    if isinstance(replica, Replica):
        replica.confirmations.peer_stopped(peer)
        staying = {replica.raft.node_id, *_peers(node)} - replica.confirmations.stopped
        voters = replica.raft.voters
        keeps_quorum = 2 * len(staying.intersection(voters)) > len(voters)
        if node.pauses.pops.active and keeps_quorum and not replica.confirmations.stopping:
            node.pauses.pops.end()
    answered(OK)


def _hold(node: Node, replica: Replica, stopping: int) -> None:
    if not node.pauses.pops.active:  # any earlier hold has timed out
        replica.confirmations.stopping.clear()
    replica.confirmations.stopping.add(stopping)
    node.pauses.pops.begin(HOLD_MS_MAX, everything=False)


def _holding(node: Node, replica: Replica, answered: Callable[[Reply], None]) -> Waits:
    pauses = node.pauses
    yield from _waiting(node, STEP_MS_MAX, replica.suspend_blocked)
    answered(OK)
    while pauses.pops.active:
        _confirm_copied(replica)
        yield POLL_SECONDS
    if not (pauses.stop.active or pauses.transfer.active):  # which keep the calls suspended
        replica.resume_blocked()


def _redelivering(node: Node) -> Replica | None:
    replica = node.router
    return replica if isinstance(replica, Replica) and node.config["redeliver-keys"] else None


def _confirm_copied(replica: Replica) -> bool:
    """Confirm this node's replies, once all jobs can be copied; return whether no node has any."""
    if not _has_new_delivery(replica):
        replica.confirmations.confirm_before_stop(replica)
    return replica.committed_deliveries.unconfirmed == 0


def _has_new_delivery(replica: Replica) -> bool:
    newest = next(reversed(replica.keyspace.deliveries.by_token.values()), None)
    return newest is not None and replica.log_clock.now_ms() - newest.taken_ms < COPY_MS


def _peers(node: Node) -> list[int]:
    return node.mode.view.reachable_peers()


def _waiting(node: Node, limit_ms: int, is_over: Callable[[], bool]) -> Waits:
    deadline_ms = node.runtime.monotonic_ms() + limit_ms
    while not is_over() and node.runtime.monotonic_ms() < deadline_ms:
        yield POLL_SECONDS


def _ignore(_: dict[int, Reply]) -> None:
    pass
