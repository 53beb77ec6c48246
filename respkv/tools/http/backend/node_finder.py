"""Knows the members of the deployment, and finds one that is ready. It needs no login.

Only a ready member's list can remove an address, so no order of failures loses one.
"""

import asyncio
import contextlib
import ssl
import time
from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any, Final

from redis.exceptions import ResponseError

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.admin.health import AT_MAXCLIENTS, Fields, not_ready_reason
from respkv.tools.http.backend.connection import REPLY_TIMEOUT_SECONDS, OutcomeUnknown, Pool
from respkv.tools.remote.slot_map import Address, parse_address

WATCH_SECONDS: Final = 1.0  # between two probes of the node in use
SILENCE_SECONDS: Final = 2.0  # after which that node counts as frozen
SEARCH_SECONDS: Final = 1.0  # for which a search waits for replies
SEARCH_PAUSE_SECONDS: Final = 0.25  # after a search in vain, however many requests fail


class AtMaxclients(ConnectionError):
    """The node runs, but refuses further connections."""


class NodeFinder:
    """`current` is the first of `seeds`, the process's own node, whenever that one is ready."""

    def __init__(self, seeds: Sequence[Address], tls: ssl.SSLContext | None) -> None:
        self.seeds = seeds
        self.own_node = self.current = seeds[0]
        self.members: list[Address] = []
        self.is_ready = True  # `current` was, when it was last probed
        self.stranger: Address | None = None  # the own node, while it serves another deployment
        self._cluster_id = ""
        self._own_member: list[Address] = []  # the own node's entry in `members`, once it is known
        self._pool = Pool(None, tls)
        # One connection to a node suffices, and maxclients may allow no other.
        self._probing: defaultdict[Address, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._search_due = 0.0  # by the monotonic clock
        self._searching: asyncio.Task[None] | None = None
        self._tasks: set[asyncio.Future[Any]] = {asyncio.create_task(self._watch())}

    def add(self, members: Iterable[Address]) -> None:
        """Remember the addresses of members."""
        self.members = [*dict.fromkeys([*self.members, *members])]

    async def probe(self, address: Address) -> Fields:
        """Return a node's readiness and mode as fields of INFO, and learn the members from it.

        Raises:
            OSError, ResponseError: the node is unreachable, or refuses.
        """
        try:
            async with asyncio.timeout(REPLY_TIMEOUT_SECONDS), self._probing[address]:
                try:
                    reply = await self._pool.call(address, "RESPKV.PROBE")
                except OutcomeUnknown:  # the node had just closed the pooled connection
                    reply = await self._pool.call(address, "RESPKV.PROBE")
        except ResponseError as error:
            if str(error) == AT_MAXCLIENTS:
                raise AtMaxclients(AT_MAXCLIENTS) from None
            raise
        fields = parse_info(reply.decode(errors="replace"))
        if address == self.own_node:
            self.stranger = address if self._is_stranger(fields) else None
        if self.current == self.stranger:
            # Requests must rather fail at a member that is down than reach another deployment.
            others = [
                each for each in self.members if each not in (self.own_node, *self._own_member)
            ]
            self.current = others[0] if others else self.own_node
        if fields.get("cluster_id") and self._is_ours(fields):
            self._cluster_id = fields["cluster_id"]
            listed = [parse_address(each, address[0]) for each in fields["members"].split()]
            if address == self.own_node:
                self._own_member = listed[:1]
            if self._can_serve(fields):
                self.members = []
            self.add(listed)
        return fields

    async def avoid(self, address: Address) -> None:
        """Change to another node, if `address` is the current one and a better one answers."""
        if address != self.current or not (self.members or self.seeds[1:]):
            return
        if self._searching is None or self._searching.done():
            if time.monotonic() < self._search_due:
                return
            self._searching = asyncio.create_task(self._search(address))
        await asyncio.shield(self._searching)

    def close(self) -> None:
        """Stop probing, and close the connections."""
        for task in filter(None, [*self._tasks, self._searching]):
            task.cancel()
        self._pool.close()

    async def _watch(self) -> None:
        """Follow the members also without requests, and return to the own node."""
        while True:
            for address in dict.fromkeys([self.own_node, self.current]):
                if self._can_serve(await self._try(address, SILENCE_SECONDS)):
                    self.current, self.is_ready = address, True
                    break
            else:
                self.is_ready = False
                await self.avoid(address)
            await asyncio.sleep(WATCH_SECONDS)

    async def _search(self, failed: Address) -> None:
        """Probe all nodes at once, so that frozen ones delay nothing."""
        probes: dict[asyncio.Future[Fields], Address] = {
            asyncio.create_task(self._try(address, SEARCH_SECONDS)): address
            for address in dict.fromkeys([failed, *self.seeds, *self.members])
        }
        for probe in probes:  # they run to their end: cancelling one would close its connection
            self._tasks.add(probe)
            probe.add_done_callback(self._tasks.discard)
        async for done in asyncio.as_completed(probes):
            if probes[done] != failed and self._can_serve(done.result()):
                self.current, self.is_ready = probes[done], True
                return
        answers = {address: probe.result() for probe, address in probes.items()}
        if ours := [address for address, fields in answers.items() if self._is_ours(fields)]:
            self.current = ours[0]  # it can at least check logins, and say what is wrong
        elif self._is_rebuilt(answers):
            self.current, self._cluster_id, self.members = self.own_node, "", []
            self.stranger = None
        self.is_ready = self._can_serve(answers[self.current])
        self._search_due = time.monotonic() + SEARCH_PAUSE_SECONDS

    async def _try(self, address: Address, seconds: float) -> Fields:
        """Return the fields of `probe`, or none after an error."""
        with contextlib.suppress(OSError, ResponseError):
            async with asyncio.timeout(seconds):
                return await self.probe(address)
        return {}

    def _is_ours(self, fields: Fields) -> bool:
        """Another server may have taken the address of a former member."""
        known = self._cluster_id
        return bool(fields) and known in ("", fields.get("cluster_id", known))

    def _can_serve(self, fields: Fields) -> bool:
        return self._is_ours(fields) and not not_ready_reason(fields)

    def _is_stranger(self, fields: Fields) -> bool:
        return bool(fields) and not self._is_ours(fields) and not not_ready_reason(fields)

    def _is_rebuilt(self, answers: dict[Address, Fields]) -> bool:
        """Return whether another deployment has replaced most members, among them the own node.

        One node that returns without its data is not enough: the others may return with theirs.
        """
        if self.stranger is None or not set(self._own_member).issubset(self.members):
            return False
        replaced = [
            each in self._own_member or self._is_stranger(answers.get(each, {}))
            for each in self.members
        ]
        return 2 * sum(replaced) > len(replaced)
