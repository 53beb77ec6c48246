"""A simulated deployment in which one client's pipeline is brought into a wait."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from respkv.testing.simulation.world import MILLISECOND, SECOND
from tests.harness.client import Client, Command
from tests.server.node.frontend.placements import Placement, placed

KEY = "{t}doc:counter"
READ = f"HGET {KEY} n"
INCREMENT = f"HINCRBY {KEY} n 1"
STEP = [READ, INCREMENT, READ]
SYNC_US = 8 * MILLISECOND


class Stage:
    """Disks, links and long work are slow here, so that other clients can act during any wait."""

    def __init__(self, placement: Placement) -> None:
        self.cluster, self.node = placement.cluster, placement.node
        self.writable = placement.writable
        self.machine, self.world = self.node.machine, self.cluster.world
        self.operator = self.node.raw_client()
        for node in self.cluster.nodes:
            node.machine.sync_us = node.machine.slice_gap_us = SYNC_US, SYNC_US
            node.machine.quick_syncs = 0
            for other in self.cluster.nodes:
                self.cluster.delay(node, other, 0.004)
        self.cluster.use_default_page_limits()
        self.run(f"HSET {KEY} n 0")

    def run(self, *commands: Command) -> list[Any]:
        """Return the replies to the operator's commands, none of which may fail."""
        return succeeded(self.operator.pipeline(*commands))

    def count(self) -> int:
        """Return the counter's value."""
        return int(self.run(READ)[0])

    def send_aside(self, *commands: Command) -> None:
        """Send commands from a client that leaves once they are answered."""
        self.cluster.spawn(lambda: self.node.pipeline(*commands))
        self.cluster.advance(0.002)

    def after(self, seconds: float, call: Callable[[], object]) -> None:
        """Schedule a call in the node's process."""
        self.machine.later(round(seconds * SECOND), call)

    def until(self, condition: Callable[[], object], explain: Callable[[], object] = str) -> None:
        """Run one event after another until the condition holds."""
        deadline = self.world.now + 5 * SECOND
        while not condition():
            assert self.world.now < deadline, explain()
            self.world.run_until(self.world.next_time())

    def until_waiting(self, client: Client, reason: str) -> None:
        """Run until the client waits for this reason."""
        inbox, seen = server_end(client)._protocol.session.inbox, set()

        def waits() -> bool:
            if inbox.wait is not None and inbox.wait.is_pending:
                seen.add(inbox.wait.reason.name)
            return reason in seen

        self.until(waits, lambda: f"the client has waited for {seen}, but not for {reason}")


@contextmanager
def staged(placement: str, *options: str) -> Iterator[Stage]:
    """Start the deployment of one of `PLACEMENTS`."""
    if placement.startswith("cluster"):
        options = ("--cluster-partitions", "3", *options)
    with placed(
        placement, "--cache-memory", "64mb", "--enable-debug-command", "yes", *options
    ) as started:
        yield Stage(started)


def server_end(client: Client) -> Any:
    """Return the node's transport for this client."""
    return client.socket.wire.near.other


def succeeded(replies: list[Any]) -> list[Any]:
    """Return the replies, after checking that none is an error or the end of the connection."""
    assert not [each for each in replies if isinstance(each, Exception) or each == "closed"]
    return replies
