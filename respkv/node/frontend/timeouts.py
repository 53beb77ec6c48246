"""Closes clients that read too slowly, have left, or have been idle for too long."""

from respkv.node.node import Node


def close_due(node: Node) -> None:
    """Look at all clients; called once a second."""
    idle_seconds = node.config["timeout"]
    checks_output = node.output_limit.soft or node.subscriber_limit.soft
    for client in list(node.clients.values()):
        waits = client.blocked is not None or client.subscriptions is not None
        if idle_seconds and node.turn_time - client.last_input > idle_seconds and not waits:
            client.close_now()
            continue
        if checks_output and client.output_limit.soft:
            client.check_output()
        if client.has_left:  # while it was kept waiting
            client.abort()
