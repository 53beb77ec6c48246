"""Client timeouts: closes idle clients, slow readers and abandoned connections."""

from respkv.node.node import Node


def close_due(node: Node) -> None:
    """Check the timeouts and soft output limits of all clients. Called once a second."""
    idle_seconds = node.config["timeout"]
    checks_output = node.output_limit.soft or node.subscriber_limit.soft
    for client in list(node.clients.values()):
        waits = client.blocked is not None or client.subscriptions is not None
        if idle_seconds and node.turn_time - client.last_input > idle_seconds and not waits:
            client.close_now()
            continue
        if checks_output and client.output_limit.soft:
            client.check_output()
        if client.is_abandoned:  # disconnected while its requests were suspended
            client.abort()
