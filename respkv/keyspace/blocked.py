"""Calls that wait until a key gets elements (BLPOP and its relatives). They are part of the state.

An entry of the log parks a call, and a later one ends the wait: a push that serves the oldest
waiter for a key, a timeout, or the end of the client's connection. So all replicas agree on which
client got which element. When the term changes, calls of earlier terms are dropped: their clients
were connected to another leader.
"""

from collections import OrderedDict
from itertools import islice
from struct import Struct, pack
from typing import Final

from respkv.errors import Unblocked
from respkv.keyspace.strings.packed import pack_items, unpack_items

WaiterId = tuple[int, int]  # index of the entry that parked the call, position of the command

_HEADER: Final = Struct("<sQI")
_WAITER: Final = Struct("<QIIII?")
_CALLER: Final = Struct("<QB")  # deadline, bytes of the token

CALLER_SEMANTICS: Final = 5  # from here on, waiters have a deadline and a token


class Waiter:
    """A parked call: `argv` is run when one of `keys` in database `db` is ready.

    A `bound` call depends on its keys: it ends when one of them is gone or holds another type.
    """

    def __init__(
        self,
        index: int,
        position: int,
        db: int,
        keys: list[bytes],
        argv: list[bytes],
        bound: bool = False,
    ) -> None:
        self.index = index
        self.position = position
        self.db = db
        self.keys = keys
        self.argv = argv
        self.bound = bound
        self.deadline_ms = 0  # log time after which it gets nothing; 0: none
        self.token = b""  # the name by which its client's node cancels it
        self.node: int = 0  # that the client is connected to, if not to the leader; only it knows


class Waiters:
    """All parked calls, in log order overall and for each (database, key).

    `ready` holds keys that changed and still have to be checked. `answered` holds replies still to
    be sent to clients, which only the leader can do.
    """

    def __init__(self) -> None:
        self.term: int = 0
        self.by_id: dict[WaiterId, Waiter] = {}
        self.by_token: dict[bytes, Waiter] = {}
        self.by_key: dict[tuple[int, bytes], dict[WaiterId, Waiter]] = {}
        self.bound_by_key: dict[tuple[int, bytes], dict[WaiterId, Waiter]] = {}
        # With a plain dict, finding the first key would walk over all keys served before it.
        self.ready: OrderedDict[tuple[int, bytes], None] = OrderedDict()
        self.answered: list[tuple[WaiterId, object]] = []

    def add(self, term: int, waiter: Waiter) -> None:
        """Park a call in this term."""
        self.term = term
        waiter_id = (waiter.index, waiter.position)
        self.by_id[waiter_id] = waiter
        for key in waiter.keys:
            self.by_key.setdefault((waiter.db, key), {})[waiter_id] = waiter
            if waiter.bound:
                self.bound_by_key.setdefault((waiter.db, key), {})[waiter_id] = waiter

    def name(self, waiter: Waiter, token: bytes) -> None:
        """Give a waiter its token."""
        waiter.token = token
        self.by_token[token] = waiter

    def parked_by(self, index: int) -> list[Waiter]:
        """Return the calls that an entry has parked and that still wait."""
        return [waiter for waiter in self.by_id.values() if waiter.index == index]

    def note_node(self, index: int, node: int) -> None:
        """The calls that an entry has parked are those of another node's clients."""
        for waiter in reversed(self.by_id.values()):
            if waiter.index != index:
                return
            waiter.node = node

    def mark_ready(self, db: int, key: bytes) -> None:
        """Let the key's waiters be checked when the command is done."""
        if (db, key) in self.by_key:
            self.ready[(db, key)] = None

    def mark_gone(self, db: int, key: bytes) -> None:
        """Let the `bound` waiters of a deleted key be checked."""
        if (db, key) in self.bound_by_key:
            self.ready[(db, key)] = None

    def bound_to(self, place: tuple[int, bytes]) -> list[Waiter]:
        """Return the waiters that depend on a (database, key), oldest first."""
        bound = self.bound_by_key.get(place)
        return [] if bound is None else list(bound.values())

    def mark_database(self, db: int) -> None:
        """Let all waiters of a database be checked: its keys have been replaced."""
        for waited_db, key in self.by_key:
            if waited_db == db:
                self.ready[(db, key)] = None

    def next_of(self, place: tuple[int, bytes], skip: int, count: int) -> list[Waiter]:
        """Return at most `count` waiters for a (database, key), oldest first, after `skip`."""
        waiting = self.by_key.get(place)
        return [] if waiting is None else list(islice(waiting.values(), skip, skip + count))

    def answer(self, waiter: Waiter, reply: object) -> None:
        """End a wait with a reply."""
        self.remove((waiter.index, waiter.position))
        self.answered.append(((waiter.index, waiter.position), reply))

    def remove(self, waiter_id: WaiterId) -> bool:
        """End a wait without a reply; return whether the call was waiting."""
        waiter = self.by_id.pop(waiter_id, None)
        if waiter is None:
            return False
        if waiter.token:
            del self.by_token[waiter.token]
        for key in waiter.keys:
            _remove_from(self.by_key, (waiter.db, key), waiter_id)
            if waiter.bound:
                _remove_from(self.bound_by_key, (waiter.db, key), waiter_id)
        return True

    def begin_entry(self, term: int) -> None:
        """Start an entry of this term: drop calls that have waited since an earlier term."""
        self.answered.clear()
        if self.by_id and term != self.term:
            for waiter in list(self.by_id.values()):
                self.answer(waiter, Unblocked())

    def dump(self) -> bytes:
        """Return all waiters as one chunk of a dump."""
        parts = [_HEADER.pack(b"W", self.term, len(self.by_id))]
        for waiter in self.by_id.values():
            items = waiter.keys + waiter.argv
            numbers = (waiter.index, waiter.position, waiter.db, len(waiter.keys), len(items))
            packed = pack_items(items)
            parts += (_WAITER.pack(*numbers, waiter.bound), pack("<I", len(packed)), packed)
        # Before `CALLER_SEMANTICS` no waiter has either, and the chunk ends here.
        if any([waiter.deadline_ms or waiter.token for waiter in self.by_id.values()]):
            for waiter in self.by_id.values():
                parts += (_CALLER.pack(waiter.deadline_ms, len(waiter.token)), waiter.token)
        return b"".join(parts)

    def load(self, chunk: bytes) -> None:
        """Add the waiters of a chunk that `dump` returned."""
        _, term, count = _HEADER.unpack_from(chunk)
        at = _HEADER.size
        for _ in range(count):
            index, position, db, keys, items, bound = _WAITER.unpack_from(chunk, at)
            at += _WAITER.size
            size = int.from_bytes(chunk[at : at + 4], "little")
            texts = unpack_items(chunk, at + 4, items)
            at += 4 + size
            self.add(term, Waiter(index, position, db, texts[:keys], texts[keys:], bound))
        for waiter in self.by_id.values() if at < len(chunk) else ():
            waiter.deadline_ms, size = _CALLER.unpack_from(chunk, at)
            at += _CALLER.size + size
            if size:
                self.name(waiter, chunk[at - size : at])


def _remove_from(
    by_key: dict[tuple[int, bytes], dict[WaiterId, Waiter]],
    place: tuple[int, bytes],
    waiter_id: WaiterId,
) -> None:
    waiting = by_key.get(place)
    if waiting is not None:
        waiting.pop(waiter_id, None)
        if not waiting:
            del by_key[place]
