"""Client timeouts: closes idle clients, slow readers and abandoned connections."""

from respkv.node.clients.session import Session
from respkv.node.node import Node


def close_due(node: Node) -> None:
    """Check the timeouts and soft output limits of all clients. Called once a second."""
    idle_seconds = node.config["timeout"]
    checks_output = node.output_limit.soft or node.subscriber_limit.soft
    for client in list(node.clients.values()):
        if idle_seconds and _waits(client):
            client.last_waited = node.turn_time
        elif 0 < idle_seconds < node.turn_time - max(client.last_input, client.last_waited):
            client.close_now()
            continue
        if checks_output and client.output_limit.soft:
            client.check_output()
        if client.is_abandoned:  # disconnected while its requests were suspended
            client.abort()


def _waits(client: Session) -> bool:
    """Return whether a client waits for the server, and not the server for it to read."""
    if client.blocked is not None or client.subscriptions is not None:
        return True
    is_busy = client.requests_waiting() is not None or not client.is_answered
    return is_busy and not client.output_bytes()
