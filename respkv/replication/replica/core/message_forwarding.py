"""Replicated mode: has the leader publish the messages of a follower's batch, in log order.

Each node applies its own batches at its own pace. If it published their messages then, those of
different nodes would reach the leader in any order. `pubsub/DESIGN.md` has the rules.
"""

from typing import Final

from respkv.replication.replica.batch import COMPOSED, LOCAL, SENT, Argv, Batch
from respkv.replication.replica.client import Client, Item
from respkv.replication.replica.core.base import ReplicaBase
from respkv.replication.replica.execution.replay import EntryReplay
from respkv.replication.replica.execution.speculation import Outcome
from respkv.replication.replica.execution.transaction import PUBLISHES, Transaction
from respkv.replication.replica.protocol.forwarded_messages import ForwardedMessage, SentMessages

MESSAGE_BYTES_MAX: Final = 4 << 20  # of one batch; more would delay Raft's messages on the link

# --- on a follower -------------------------------------------------------------------------------


def collect_messages(batch: Batch) -> SentMessages | None:
    """Return the messages of a batch, if it has any."""
    if not _has_publisher(batch):
        return None
    sent: SentMessages | None = None
    position = 0
    for item in batch.items:
        client, kind = item.client, item.kind
        is_counted = kind != LOCAL if batch.is_speculative else kind == COMPOSED
        if is_counted:
            position += 1
        if client is None or not client.has_held_message:
            continue
        argvs = _messages_of(item)
        if not argvs:
            continue
        if sent is None:
            sent = SentMessages()
        if _depends_on_follower(item, is_counted):
            sent.excluded.add(client)
        for argv in argvs:
            if sent.size + len(argv[1]) + len(argv[2]) > MESSAGE_BYTES_MAX:
                sent.excluded.add(client)
            if client not in sent.excluded:
                sent.add(client, position, is_counted, argv)
                client.has_forwarded_message = True
    return sent


def _has_publisher(batch: Batch) -> bool:
    for item in batch.items:
        client = item.client
        if client is not None and client.has_held_message:
            return True
    return False


def _messages_of(item: Item) -> list[Argv]:
    handler = item.handler
    if isinstance(handler, Transaction):
        return [argv for _, _, argv in handler.queued_messages()]
    argvs = item.argvs
    is_message = item.kind == LOCAL and len(argvs[0]) == 3 and argvs[0][0].upper() in PUBLISHES
    return argvs if is_message else []


def _depends_on_follower(item: Item, runs_on_leader: bool) -> bool:
    """Return whether an item is a transaction that subscribes, or that only this node may abort."""
    handler = item.handler
    if not isinstance(handler, Transaction):
        return False
    if not runs_on_leader and (handler.may_abort or item.principal.is_conditional):
        return True
    return any([each[2] and each[1][0].upper().endswith(b"SUBSCRIBE") for each in handler.commands])


def would_overtake(sealed: list[Batch], batch: Batch, clients: set[Client]) -> bool:
    """Return whether one of a batch's publishers has an earlier message that is not ordered yet."""
    for client in clients:
        if client.awaited_message:
            return True
    for earlier in sealed:
        if earlier is batch:
            break
        sent = earlier.sent_messages
        if earlier.state != SENT:
            if any(
                [item.client in clients and len(_messages_of(item)) > 0 for item in earlier.items]
            ):
                return True
        elif sent is not None and sent.excluded and not clients.isdisjoint(sent.excluded):
            return True
    return False


# --- on the leader -------------------------------------------------------------------------------


def add_to_outcomes(batch: Batch, outcomes: list[Outcome]) -> list[ForwardedMessage] | None:
    """Move a batch's messages among those of its scripts; return those of the items yet to run."""
    rest: list[ForwardedMessage] = []
    leading = 0
    for each in batch.messages or []:
        message = each.channel, each.text, each.to_shard, 0
        if each.position > len(outcomes):
            each.position -= len(outcomes)
            rest.append(each)
        elif each.position == 0:
            outcomes[0].messages.insert(leading, message)
            leading += 1
        else:
            outcome = outcomes[each.position - 1]
            handler = outcome.item.handler
            if not each.is_conditional or (isinstance(handler, Transaction) and handler.publishes):
                outcome.messages.append(message)
    batch.messages = None
    return rest or None


def track_transactions(batch: Batch | None, replay: EntryReplay) -> None:
    """Have the replay of a batch's entry keep what `drop_aborted` needs."""
    if batch is not None and batch.messages is not None:
        replay.transactions = []


def drop_aborted(batch: Batch, transactions: list[Transaction] | None) -> None:
    """Drop the messages of the transactions that the replay of a batch's entry has not run."""
    if batch.messages is not None and transactions is not None:
        batch.messages = [
            each
            for each in batch.messages
            if not each.is_conditional or transactions[each.position - 1].publishes
        ]


def publish_messages(replica: ReplicaBase, batch: Batch) -> None:
    """Publish the messages of an applied batch, unless this leader was replaced unexpectedly.

    The next leader may then have published later ones long ago.
    """
    if batch.term not in (replica.raft.term, replica.raft.leader_transfer.last_term):
        discard_messages(replica, batch)
    messages, batch.messages = batch.messages, None
    for each in messages or []:
        replica.runtime.notifier.publish(each.channel, each.text, each.to_shard)


def discard_messages(replica: ReplicaBase, batch: Batch) -> None:
    """Give up the messages of a batch that may be committed, which disconnects the subscribers."""
    if batch.messages:
        replica.runtime.notifier.messages_lost()
    batch.messages = None
