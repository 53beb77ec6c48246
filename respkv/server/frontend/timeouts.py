"""Client timeouts: closes idle clients and slow readers."""

import logging

from respkv.server.frontend.client_session import ClientSession, sessions_of
from respkv.server.frontend.stretch import first_write
from respkv.server.node.clients.session import Session
from respkv.server.node.node import Node


def close_due(node: Node) -> None:
    """Check the timeouts and the memory of all clients. Called once a second."""
    idle_seconds = node.config["timeout"]
    checks_output = node.output_limit.soft or node.subscriber_limit.soft
    for client in sessions_of(node):
        client.output.check_reader(client)
        client.update_reading()
        if idle_seconds and _waits(client):
            client.activity.last_waited = node.turn_time
        elif (
            0
            < idle_seconds
            < node.turn_time - max(client.activity.last_input, client.activity.last_waited)
        ):
            _time_out(node, client)
            continue
        if checks_output and client.output.limit_of(client).soft:
            client.output.check_limits(client)
        if client.has_given_up():
            client.close_now()
    node.update_client_budget()
    node.client_memory.tick()


def _time_out(node: Node, client: ClientSession) -> None:
    """Close an idle client. Its received requests run, because Redis would have run them already."""
    inbox = client.inbox
    may_write = inbox.unparsed_bytes() > 0 or first_write(client, inbox.runs) is not None
    if may_write and client.output.end_pacing(client):
        client.activity.last_waited = node.turn_time  # as in Redis, it has that long to read
        return
    node.log_limit(client.label, f"the idle timeout ({node.config['timeout']} s)", logging.INFO)
    if client.output_bytes():  # a close would wait for the client to read them
        client.socket.reset()
    else:
        client.mark_killed(b"it has reached the idle timeout")
        client.close_now()


def _waits(client: Session) -> bool:
    """Return whether a client waits for the server, and not the server for it to read."""
    if client.blocked is not None or client.subscriptions is not None or client.monitors:
        return True
    is_busy = client.is_waiting or client.inbox.has_requests or not client.is_answered
    is_withheld = client.awaited_message != 0 or client.awaited_report != 0
    return is_withheld or (is_busy and not client.output_bytes())
