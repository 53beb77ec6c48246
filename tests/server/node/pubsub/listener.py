"""A subscriber or tracking client of a simulated node, which records what it has received."""

from typing import Any

from tests.harness.simulated import SimulatedNode


class Listener:
    """A RESP3 connection that has sent some commands, by default a SUBSCRIBE to `news`."""

    def __init__(self, node: SimulatedNode, *commands: str) -> None:
        self.node = node
        self.client = node.raw_client(resp=3)
        self.received: list[Any] = []  # the last field of each push
        self.is_closed = "closed" in self.client.pipeline(*commands or ["SUBSCRIBE news"])

    def poll(self) -> list[Any]:
        """Read what has arrived, without letting time pass; return all that was received."""
        self.client.socket.settimeout(0)
        try:
            while not self.is_closed:
                reply = self.client.reply()
                if reply == "closed":
                    self.is_closed = True
                else:
                    self.received.append(reply[-1])
        except ConnectionError:
            self.is_closed = True
        except TimeoutError, BlockingIOError:
            pass
        return self.received


def closed(listeners: list[Listener]) -> list[bool]:
    """Return which listeners have been disconnected."""
    for listener in listeners:
        listener.poll()
    return [listener.is_closed for listener in listeners]
