"""Replies for Valkey GLIDE, which speaks RESP3 but reads those of the FT commands as arrays."""

from functools import cache, partial
from itertools import chain

from respkv.base.steps import Steps
from respkv.data.commands.table import Argv, Command, Handler
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import PerProtocol, Reply, SteppedReply
from respkv.server.node.clients.session import Session


def wants_arrays(client: Session) -> bool:
    """Return whether a client is such a one."""
    return client.resp == 3 and client.library.name.lower().startswith(b"glide")


@cache
def with_array_replies(command: Command) -> Command:
    """Return a copy of a command whose replies have the shape of RESP2 in both protocols."""
    return command.with_handler(partial(_run, command.handler))


def _run(handler: Handler, keyspace: Keyspace, argv: Argv) -> Reply:
    return array_reply(handler(keyspace, argv))


def array_reply(reply: Reply) -> Reply:
    """Return a reply with the shape of RESP2."""
    if isinstance(reply, SteppedReply):
        return SteppedReply(_in_steps(reply.steps), reply.held)
    return _as_arrays(reply)


def _in_steps(steps: Steps[Reply]) -> Steps[Reply]:
    reply = _as_arrays((yield from steps))
    return PerProtocol(lambda _: reply) if isinstance(reply, list) else reply  # is sent in parts


def _as_arrays(reply: Reply) -> Reply:
    if isinstance(reply, PerProtocol):
        reply = reply.build(2)
    if isinstance(reply, dict):
        reply = list(chain.from_iterable(reply.items()))
    return list(map(_as_arrays, reply)) if isinstance(reply, list) else reply
