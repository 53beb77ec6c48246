"""KEYS over many partitions. Each lists the keys that it had when the command reached it."""

from respkv.base.errors import CommandError
from respkv.base.steps import Steps
from respkv.data.commands.generic.scan import KeyList, matching_keys
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.reply import Reply, SteppedReply
from respkv.data.wire.run import Argv


def keys_of_partition(keyspace: Keyspace, argv: Argv) -> Reply:
    """The handler that replaces KEYS on each partition; only `all_keys` can use its reply."""
    return SteppedReply(matching_keys(keyspace, argv[1]), [])


def all_keys(replies: list[tuple[int, Reply]]) -> Reply:
    """Return the keys of all partitions, or the first error."""
    for _, reply in replies:
        if isinstance(reply, CommandError):
            return reply
    return SteppedReply(_joining([reply for _, reply in replies]), [])


def _joining(replies: list[SteppedReply]) -> Steps[Reply]:
    joined = KeyList()
    while replies:
        found = yield from replies.pop().steps
        joined.count += found.count
        joined.parts += found.parts
    return (yield from joined.replying(True))
