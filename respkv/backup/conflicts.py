"""Finds the keys of a restore that the target has already."""

import heapq
from collections.abc import Iterator
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from hiredis import ReplyError

from respkv.remote.client import Refused, pack_command
from respkv.remote.pipeline import BATCH_REQUESTS
from respkv.remote.refusals import code_of
from respkv.remote.router import Router
from respkv.remote.slot_map import Address

NAMED_MAX: Final = 10_000


class Candidate(NamedTuple):
    """A key to restore, with its database and name in the target."""

    elements: int  # in the source
    db: int
    key: bytes


class Conflicts:
    """Counts the existing keys, and names those with the most elements in the source."""

    def __init__(self, router: Router) -> None:
        self.count = 0
        self.largest: list[Candidate] = []
        self.is_complete = True  # the ACL has allowed each lookup
        self._router = router

    def look_up(self, db: int, candidates: Iterator[Candidate]) -> None:
        """Ask for the keys of a database. No request may be in flight; raises like `Router.call`."""
        self._router.select(db)
        while batch := list(islice(candidates, BATCH_REQUESTS)):
            found = self._router.retrying(partial(self._existing, batch))
            self.count += len(found)
            self.largest = heapq.nlargest(NAMED_MAX, self.largest + found)
        self._router.select(0)

    def _existing(self, batch: list[Candidate]) -> list[Candidate]:
        by_node: dict[Address, list[Candidate]] = {}
        for each in batch:
            by_node.setdefault(self._router.address_of(each.key), []).append(each)
        found = []
        for address, asked in by_node.items():
            client = self._router.client(address)
            client.send(b"".join([pack_command((b"EXISTS", each.key)) for each in asked]))
            for each in asked:
                if isinstance(reply := client.receive(), ReplyError):
                    if code_of(reply) != "NOPERM":
                        raise Refused(str(reply))
                    self.is_complete = False
                elif reply:
                    found.append(each)
        return found
