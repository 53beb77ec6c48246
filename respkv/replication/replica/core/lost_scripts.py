"""What a follower does with a batch whose leader failed while it ran the batch.

Such a batch had no effect, so the next leader gets it. But a script may be what killed that leader,
and must not kill one after another.
"""

from respkv.replication.replica.batch import COMPOSED, LOCAL, Batch, is_script
from respkv.replication.replica.client import Item
from respkv.replication.replica.core.proposal_queue import ProposalQueue
from respkv.replication.replica.execution.transaction import Transaction
from respkv.replication.replica.protocol.forward import LOST_WITH_SCRIPT


def count_lost_leader(proposals: ProposalQueue, batch: Batch) -> None:
    """Handle a requeued batch. At its second lost leader, refuse its clients that have scripts.

    The commands of the other clients go to one more leader: a client for a single server does not
    retry an error.
    """
    batch.may_have_crashed_leader = False
    batch.lost_leaders += 1
    if batch.lost_leaders == 1:
        return
    refused = batch
    if batch.lost_leaders == 2 and batch.is_speculative:
        clients = {item.client for item in batch.items if _is_speculative(item)} - {None}
        refused = batch.take_items(lambda item: item.client in clients or _is_speculative(item))
        proposals.insert_part(batch, refused)
    refused.refuse(LOST_WITH_SCRIPT)
    for item in refused.items:
        client = item.client
        if client is not None and item.kind != LOCAL:
            client.refuse_rest(batch.is_part or client.batch_serial > batch.serial)


def _is_speculative(item: Item) -> bool:
    """Return whether an item has a script, or another command that only the leader runs."""
    handler, argvs, kind = item.handler, item.argvs, item.kind
    if kind == LOCAL:
        return False
    if isinstance(handler, Transaction):
        return handler.has_scripts or handler.is_speculative
    return kind == COMPOSED or is_script(argvs)
