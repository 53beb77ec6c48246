"""Follows members to the addresses at which they answer in `cluster-peers`.

A member whose options name none of the addresses that it knows has either moved with its whole
cluster, or runs on a copied directory. It cannot tell which, so it never calls the old addresses:
it waits for a majority of the members at the new ones, and then forgets the old. Copies of a
majority thus form a separate deployment, and a single copy never starts.

A member without such options asks the addresses that it has stored instead. If its machine no longer
has its own, as in a new container, it also asks the machine's current one.
"""

import asyncio
import contextlib
import logging
from collections.abc import Callable, Container
from typing import Final

from respkv.base.config import Config
from respkv.base.config.parsers import shown_address
from respkv.data.log.damage import ForeignDirectory
from respkv.replication.cluster.addresses import bound_hosts, is_host_name, listening_host
from respkv.replication.cluster.initial_cluster import InitialCluster, Member
from respkv.replication.cluster.locator import Locator
from respkv.server.member.membership.bootstrap import PeerCaller, WaitReport, unreachable_self
from respkv.server.member.membership.member_options import (
    address_refusal,
    configured_addresses,
    is_found_by_meet,
)
from respkv.server.member.multiraft.cluster_file import Membership
from respkv.server.network.addresses import source_towards
from respkv.server.node.node import Node
from respkv.server.node.stats.readiness import WAITING_FOR_PEERS

logger = logging.getLogger("respkv")

SEARCH_SECONDS_MIN: Final = 0.25
SEARCH_SECONDS_MAX: Final = 5.0
OWN_SEARCH_ROUNDS: Final = 20  # after the list has changed: this node's name may not resolve yet


class Relocation:
    """Updates the addresses in the cluster file of a node that starts as a member.

    `refusal` is not empty while the options name none of the known addresses.
    """

    def __init__(
        self, node: Node, membership: Membership, initial_cluster: InitialCluster, directory: str
    ) -> None:
        self._node = node
        self._membership = membership
        self._locator = Locator(node.config, initial_cluster)
        self._caller = PeerCaller(node.certificates.links)
        self._has_new_list = configured_addresses(node.config) != membership.configured
        topology = membership.stored_topology()
        self._members = [each.member for each in topology.members.values()]
        is_member = topology.number_of(membership.node_id)
        self.refusal = (
            address_refusal(node.config, membership, topology, directory) if is_member else ""
        )

    @property
    def may_have_moved(self) -> bool:
        """Whether the options name only new addresses, and enough of them for all members."""
        return bool(self.refusal) and len(self._locator.listed) >= len(self._members)

    async def wait_for_members(self) -> None:
        """Wait for a majority of the members at the new addresses, and store those.

        Raises:
            ForeignDirectory: too many of the addresses belong to other nodes.
        """
        locator, own_id = self._locator, self._membership.node_id
        report = WaitReport(self._node.readiness)
        headline = "this node waits for its peers at their new addresses"
        logger.warning("%s", self.refusal)
        report.update(WAITING_FOR_PEERS, headline, [], [])
        while True:
            await self._ask()
            if moved := locator.new_addresses(self._members, own_id):
                break
            if not locator.can_move(self._members, own_id):
                raise ForeignDirectory(self.refusal)
            problems = [
                f"{shown_address(*address)} refuses: {error}"
                for address, error in locator.refusals.items()
            ]
            if not (problems or self._own_addresses()):
                problems = unreachable_self(self._node.config)
            silent = [shown_address(*at) for at in locator.unanswered if at not in locator.refusals]
            report.update(WAITING_FOR_PEERS, headline, problems, silent)
            await asyncio.sleep(report.retry_seconds)
        self._membership.persist_addresses(moved, configured_addresses(self._node.config))
        self.refusal = ""
        self._node.readiness.end_wait()
        logger.info("the cluster has moved to the addresses in cluster-peers")

    async def search(self, introduced: Container[str], changed: Callable[[], None]) -> None:
        """Ask the listed addresses who runs there, until every member has introduced itself.

        This finds members that have exchanged addresses, or of which only some have moved.
        `introduced` has the ids of the peers that have connected since this node started. `changed`
        is called after new addresses were stored.
        """
        own_id, delay = self._membership.node_id, SEARCH_SECONDS_MIN
        own_rounds = OWN_SEARCH_ROUNDS if self._has_new_list else 0
        if is_found_by_meet(self._node.config) and len(self._members) > 1:
            self._locator.unanswered = self._unlisted_addresses()
        while self._locator.unanswered:
            found = await self._ask()
            topology = self._membership.stored_topology()
            members = {each.member.node_id: each.member for each in topology.members.values()}
            # A peer that has connected reports its own address.
            absent = {each for each in members if each != own_id and each not in introduced}
            moved = [
                each
                for each in found
                if each.node_id in absent and self._is_elsewhere(each, members[each.node_id])
            ]
            own = self._own_addresses()
            if own and own_id in members:
                known = _address(self._membership.at_current_address(members[own_id]))
                moved += [] if known in map(_address, own) else own[:1]
            if moved:
                with contextlib.suppress(OSError):  # a full disk: the next start searches again
                    self._membership.persist_addresses(moved, self._membership.configured)
                for each in moved:
                    logger.info(
                        "node %s is now at %s", each.node_id, shown_address(*_address(each))
                    )
                changed()
            await asyncio.sleep(delay)
            delay, own_rounds = min(2 * delay, SEARCH_SECONDS_MAX), own_rounds - 1
            if all(each in introduced for each in absent) and (own or own_rounds < 0):
                return

    def _unlisted_addresses(self) -> list[tuple[str, int]]:
        membership = self._membership
        addresses = [_address(membership.at_current_address(each)) for each in self._members]
        recorded, local = _own_hosts(self._node.config, membership)
        if membership.had_local_host and local != recorded:
            addresses.append((local, _own_member(membership).port))
        return sorted({(host, port) for host, port in addresses if host})

    async def _ask(self) -> list[Member]:
        locator = self._locator
        return locator.handle_answers(await self._caller.ask(locator.unanswered, locator.command()))

    def _own_addresses(self) -> list[Member]:
        found = self._locator.found.values()
        return [each for each in found if each.node_id == self._membership.node_id]

    def _is_elsewhere(self, found: Member, member: Member) -> bool:
        known = self._membership.at_current_address(member)
        bus_port = self._membership.peers.get(member.node_id, {}).get("bus_port") or known.bus_port
        return (_address(found), found.bus_port) != (_address(known), bus_port)


def note_local_host(config: Config, membership: Membership) -> None:
    """Record that a member's IP address is its machine's. One behind NAT never is, nor changes."""
    if is_found_by_meet(config) and membership.stored_topology().number_of(membership.node_id):
        recorded, local = _own_hosts(config, membership)
        if recorded and recorded == local:
            with contextlib.suppress(OSError):  # a full disk: the next start tries again
                membership.persist_local_host()


def _own_hosts(config: Config, membership: Membership) -> tuple[str, str]:
    """Return this node's recorded IP address, and its machine's in that network; empty if none."""
    host, port = _address(_own_member(membership))
    if not host or is_host_name(host):
        return "", ""
    bound = bound_hosts(config)
    return host, host if host in bound else listening_host(source_towards(host, port), bound)


def _own_member(membership: Membership) -> Member:
    topology = membership.stored_topology()
    member = topology.members[topology.number_of(membership.node_id)].member
    return membership.at_current_address(member)


def _address(member: Member) -> tuple[str, int]:
    return member.peer_host or member.host, member.port
