"""How clients' commands reach a replica. `replica/DESIGN.md` has the diagram of the transitions."""

from typing import Final

DIRECT: Final = 0  # standalone, or the metadata group: only the leader takes commands
FORWARDING: Final = 1  # replicated mode: a follower takes commands too, and forwards its writes
ROUTED: Final = 2  # cluster mode: the router sends the leader the commands for its slots
REROUTING: Final = 3  # the waiting commands were routed before the slots changed, and are refused


class Routing:
    """A replica's role in routing. Only the methods of this class change `value`."""

    def __init__(self) -> None:
        self.value = DIRECT

    @property
    def forwards_writes(self) -> bool:
        """Whether the replica is in replicated mode."""
        return self.value == FORWARDING

    @property
    def is_rerouting(self) -> bool:
        """Whether every waiting command is refused, so that the router can send it elsewhere."""
        return self.value == REROUTING

    def begin_forwarding(self) -> None:
        """DIRECT becomes FORWARDING."""
        self.value = FORWARDING

    def begin_routing(self) -> None:
        """DIRECT becomes ROUTED. A replica that leaves replicated mode has been rerouted already."""
        if self.value == DIRECT:
            self.value = ROUTED

    def begin_rerouting(self) -> None:
        """FORWARDING or ROUTED becomes REROUTING, because the replica's slots have changed."""
        self.value = REROUTING

    def end_rerouting(self) -> None:
        """REROUTING becomes ROUTED, once no command waits."""
        self.value = ROUTED
