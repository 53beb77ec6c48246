"""The clients whose next writes do not fit beside those in flight, in a queue for each replica."""

from functools import partial

from respkv.replication.replica.replica import Replica
from respkv.server.node.clients.session import Session
from respkv.server.node.waiting import reasons
from respkv.server.node.waiting.inbox import Wait


class RoomQueues:
    """Only the first client of a queue tries again. It keeps its place until it has done so."""

    def __init__(self) -> None:
        self.by_replica: dict[Replica, dict[Session, Wait]] = {}
        self._tried_serials: dict[Replica, int] = {}  # `done_serial` at the last attempt

    def join(self, replica: Replica, client: Session) -> Wait:
        """Make a client wait for room."""
        wait = client.inbox.begin_wait(reasons.ROOM)
        self.by_replica.setdefault(replica, {})[client] = wait
        wait.clean_up = partial(self._leave, replica, client, wait)
        return wait

    def advance(self, is_tick: bool) -> None:
        """Let the first clients try again if a batch is done, and at each tick for other changes."""
        for replica, queue in self.by_replica.items():
            if is_tick or self._tried_serials.get(replica) != replica.proposals.done_serial:
                self._tried_serials[replica] = replica.proposals.done_serial
                next(iter(queue.values())).end()

    def _leave(self, replica: Replica, client: Session, wait: Wait) -> None:
        queue = self.by_replica.get(replica)
        if queue is None or queue.get(client) is not wait:
            return  # it waits again, in the same place
        del queue[client]
        if queue:
            next(iter(queue.values())).end()
        else:
            del self.by_replica[replica]
            self._tried_serials.pop(replica, None)
