"""Finds the keys of a restore that the target has already."""

import heapq
from collections.abc import Callable, Iterator
from itertools import compress, islice
from typing import Final, NamedTuple

from hiredis import ReplyError

from respkv.tools.backup.key_state import KeyState, are_current
from respkv.tools.remote.client import pack_command
from respkv.tools.remote.pipeline import BATCH_REQUESTS, replies_to
from respkv.tools.remote.router import Router

NAMED_MAX: Final = 10_000


class Candidate(NamedTuple):
    """A key to restore, with its database and name in the target."""

    elements: int  # in the source
    db: int
    key: bytes


StateOf = Callable[[Candidate], KeyState | None]  # in the source; None if it is too large


class Conflicts:
    """Counts the existing keys, and names those with the most elements in the source."""

    def __init__(self, router: Router) -> None:
        self.count = 0
        self.unchanged = 0  # keys that are not counted, because they equal the source's
        self.uncompared = 0  # counted keys that may equal them too
        self.largest: list[Candidate] = []
        self.is_complete = True  # the ACL has allowed each lookup
        self._router = router

    def look_up(self, db: int, candidates: Iterator[Candidate], state_of: StateOf | None) -> None:
        """Ask for the keys of a database, and compare them with any `state_of` the source.

        No request may be in flight; raises like `Router.call`.
        """
        while batch := list(islice(candidates, BATCH_REQUESTS)):
            self._router.select(db)
            found = self._existing(batch)
            if state_of is not None:
                found = self._differing(found, state_of)
            self.count += len(found)
            self.largest = heapq.nlargest(NAMED_MAX, self.largest + found)
        self._router.select(0)

    def _differing(self, found: list[Candidate], state_of: StateOf) -> list[Candidate]:
        compared: list[Candidate] = []

        def states() -> Iterator[tuple[int, bytes, KeyState]]:
            for each in found:
                if (state := state_of(each)) is not None:
                    compared.append(each)
                    yield each.db, each.key, state

        are_same = are_current(self._router, states())
        same = set(compress(compared, are_same))
        self.unchanged += len(same)
        self.uncompared += len(found) - len(same) - are_same.count(False)
        return [each for each in found if each not in same]

    def _existing(self, batch: list[Candidate]) -> list[Candidate]:
        commands = [(each.key, pack_command((b"EXISTS", each.key))) for each in batch]
        replies = replies_to(self._router, commands, ("NOPERM",))
        self.is_complete &= not any([isinstance(reply, ReplyError) for reply in replies])
        return [each for each, reply in zip(batch, replies, strict=True) if reply == 1]
