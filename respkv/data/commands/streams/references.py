"""Deletion that takes consumer groups into account: XDELEX, XACKDEL, and the policies of trimming.

A group refers to an entry that it has not read yet, or that is pending. KEEPREF deletes an entry
regardless, DELREF also removes it from all pending entries lists, and ACKED deletes it only if no
group refers to it.
"""

from typing import Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.base.semantics import NEWER_COMMANDS_SEMANTICS
from respkv.data.commands.arguments import int64_or_none
from respkv.data.commands.sizes.rules import LITTLE
from respkv.data.commands.streams.ids import parse_id
from respkv.data.commands.streams.lookup import lookup_stream
from respkv.data.commands.table import FAST, WRITE, Argv, command
from respkv.data.keyspace.event_classes import STREAM
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.types.streams.groups import Group, hashed_id
from respkv.data.keyspace.types.streams.node import NODE_ENTRIES_MAX
from respkv.data.keyspace.types.streams.stream import MAX_ID, Stream

KEEPREF: Final = b"KEEPREF"
DELREF: Final = b"DELREF"
ACKED: Final = b"ACKED"
POLICIES: Final = (KEEPREF, DELREF, ACKED)

# The reply for each ID.
NOT_FOUND: Final = -1
DELETED: Final = 1
REFERENCED: Final = 2


class Policy:
    """Applies a deletion policy to the entries of one stream, during one command."""

    def __init__(self, stream: Stream, name: bytes) -> None:
        self.has_acknowledged = False
        self._stream = stream
        self._name = name
        self._groups = [] if name == KEEPREF else list(stream.groups.values())
        self._last_deletable = MAX_ID
        if name == ACKED and self._groups:
            self._last_deletable = min([group.last_id for group in self._groups])

    def prepare_deletion(self, entry_id: int) -> bool:
        """Return whether the entry may be deleted; with DELREF, remove the references to it."""
        if self._name == ACKED:
            key = hashed_id(entry_id)
            is_pending = any([key in group.deliveries for group in self._groups])
            return entry_id <= self._last_deletable and not is_pending
        for group in self._groups:
            self.has_acknowledged |= group.acknowledge(entry_id)
        return True

    def trim_size(self, maxlen: int, minid: int, limit: int) -> int:
        """Return an upper bound on the entries that `trim` removes."""
        last = min(self._last_deletable, MAX_ID if maxlen >= 0 else minid)
        reached = NODE_ENTRIES_MAX * (self._stream.nodes.index_of(last) + 1)
        return min(reached, len(self._stream) - max(maxlen, 0), limit or reached)

    def trim(self, maxlen: int, minid: int, limit: int) -> int:
        """Trim as `Stream.trim` does, but entry by entry; return how many were removed."""
        stream = self._stream
        length, at = len(stream), 0
        while at < stream.nodes.count:
            node = stream.nodes.at(at, 1)
            is_over_limit = 0 < limit < length - len(stream) + node.live
            if is_over_limit or len(stream) <= maxlen or node.first > self._last_deletable:
                break
            is_whole = len(stream) - node.live >= maxlen if maxlen >= 0 else node.last < minid
            for position in range(node.first_live(), len(node.ends)):
                entry_id = node.id_at(position)
                is_done = len(stream) <= maxlen if maxlen >= 0 else entry_id >= minid
                if is_done or entry_id > self._last_deletable:
                    break
                if node.is_live(position) and self.prepare_deletion(entry_id):
                    stream.trim_entry(at, position)
            if not is_whole:
                break
            if stream.nodes.live_at(at):
                at += 1
            else:
                stream.nodes.remove(at, at + 1)
        stream.find_first()
        return length - len(stream)


@command(arity=-5, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW delete",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def xdelex(keyspace: Keyspace, argv: Argv) -> list[int]:
    stream = lookup_stream(keyspace, argv[1])
    options = DeleteOptions(argv, 2)
    if stream is None:
        return [NOT_FOUND] * len(options.ids)
    return _delete(keyspace, argv[1], stream, None, options)


@command(arity=-6, flags=WRITE | FAST, group="stream", keys=(1, 1, 1), access="RW update delete",
         since=NEWER_COMMANDS_SEMANTICS, size=LITTLE)  # fmt: skip
def xackdel(keyspace: Keyspace, argv: Argv) -> list[int]:
    stream = lookup_stream(keyspace, argv[1])
    options = DeleteOptions(argv, 3)
    if stream is None or argv[2] not in stream.groups:
        return [NOT_FOUND] * len(options.ids)
    return _delete(keyspace, argv[1], stream, stream.groups[argv[2]], options)


class DeleteOptions:
    """The policy and the unparsed IDs of XDELEX and XACKDEL, which start at argv[at]."""

    def __init__(self, argv: Argv, at: int) -> None:
        policy = b""
        self.ids: list[bytes] = []
        while at < len(argv):
            option = argv[at].upper()
            at += 1
            if option in POLICIES and not policy:
                policy = option
            elif option == b"IDS" and at < len(argv):
                count = int64_or_none(argv[at])
                if count is None or count < 1:
                    raise CommandError(b"ERR Number of IDs must be a positive integer")
                if at + count >= len(argv):
                    raise CommandError(
                        b"ERR The `numids` parameter must match the number of arguments"
                    )
                self.ids = argv[at + 1 : at + 1 + count]
                at += 1 + count
            else:
                raise BadSyntax
        self.policy = policy or KEEPREF


def _delete(
    keyspace: Keyspace, key: bytes, stream: Stream, group: Group | None, options: DeleteOptions
) -> list[int]:
    """Delete entries; with a `group`, only its pending ones, which are acknowledged first."""
    ids = [parse_id(raw) for raw in options.ids]
    policy, length = Policy(stream, options.policy), len(stream)
    results: list[int] = []
    for entry_id in ids:
        if group is not None and not group.acknowledge(entry_id):
            results.append(NOT_FOUND)
        elif not policy.prepare_deletion(entry_id):
            results.append(REFERENCED)
        else:
            results.append(DELETED if stream.delete(entry_id) or group is not None else NOT_FOUND)
    if len(stream) < length:
        keyspace.modified(key)
        keyspace.notify(STREAM, b"xdel", key)
    elif policy.has_acknowledged or (group is not None and set(results) - {NOT_FOUND}):
        keyspace.record_change(b"xack", key)
    return results
