"""Routes commands to the nodes that serve their keys, and repeats them through failovers."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from hiredis import ReplyError

from respkv.data.keyspace.slots import slot_of
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable, pack_command
from respkv.tools.remote.errors import ToolError
from respkv.tools.remote.refusals import (
    is_cluster_disabled,
    is_transient,
)
from respkv.tools.remote.slot_map import Address, SlotMap, parse_members
from respkv.tools.remote.target import Target

SOCKET_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 0.2


class Router:
    """Connections to the nodes of a deployment, and which of them serves each key.

    All reads of data are linearizable.

    Raises:
        ErrorReply, Unreachable: the node at `seed` cannot be queried, or its release is too old.
    """

    def __init__(self, seed: Target, timeout: float, name: str = "the target") -> None:
        self.is_cluster_mode = False
        self.has_password = bool(seed.password)
        self.nodes: list[Address] = [(seed.host, seed.port)]  # reachable; the first is the default
        self._name = name  # for messages
        self._seed = seed
        self._timeout = timeout
        self._db = 0
        self._clients: dict[Address, RespClient] = {}
        self._members: list[Address] = []  # also those that are down, for they may return first
        self._ids: set[str] = set()  # of those, unless there has been only one
        self._slots = SlotMap()
        self._discover(self.nodes[0])
        seed.check_release()

    def address_of(self, key: bytes) -> Address:
        """Return the node that serves a key."""
        default = self.nodes[0]
        return self._slots.leader_of(slot_of(key), default) if self.is_cluster_mode else default

    def client(self, address: Address) -> RespClient:
        """Return the connection to a node, with the current database selected."""
        if address not in self._clients:
            target = self._seed.peer(*address).with_timeout(SOCKET_SECONDS)
            self._clients[address] = target.connect_linearizable(binary=True)
            if self._db:
                self._clients[address].call("SELECT", str(self._db))
        return self._clients[address]

    def take_client(self, address: Address) -> RespClient:
        """Hand over the open connection to a node, which the caller must close."""
        return self._clients.pop(address)

    def select(self, db: int) -> None:
        """Select a database for later requests; none may be in flight."""
        if db != self._db:
            self._db = db
            self.close()

    def call(self, *argv: bytes | str | int, key: bytes | None = None) -> Any:
        """Run an idempotent command at the node that serves `key`, or at any node."""
        return self.retrying(
            lambda: self.call_once(self.nodes[0] if key is None else self.address_of(key), *argv)
        )

    def time_ms(self) -> int:
        """Return the deployment's Unix time."""
        seconds, microseconds = map(int, self.call(b"TIME"))
        return 1000 * seconds + microseconds // 1000

    def call_once(self, address: Address, *argv: bytes | str | int | float) -> Any:
        """Run a command at a node.

        Raises:
            ErrorReply, Unreachable: it failed, or its outcome is unknown.
        """
        client = self.client(address)
        client.send(pack_command(argv))
        reply = client.receive()
        if isinstance(reply, ReplyError):
            raise ErrorReply(str(reply))
        return reply

    def retrying[Result](self, attempt: Callable[[], Result]) -> Result:
        """Call `attempt` until it succeeds, with new connections and routes after each failure.

        Raises:
            ErrorReply: a command failed for good.
            ToolError: the deployment has been unavailable for too long.
        """
        deadline = 0.0
        while True:
            try:
                return attempt()
            except (ErrorReply, Unreachable) as error:
                self.close()
                if isinstance(error, ErrorReply) and not is_transient(error):
                    raise
                deadline = deadline or time.monotonic() + self._timeout
                if time.monotonic() > deadline:
                    raise ToolError(
                        f"{self._name} has been unavailable for {self._timeout:g} s: {error}"
                    ) from None
            time.sleep(RETRY_SECONDS)
            self._rediscover()

    def close(self) -> None:
        """Close all connections."""
        while self._clients:
            self._clients.popitem()[1].close()

    def _rediscover(self) -> None:
        """Ask another node for the routes: the last one may be dead or cut off."""
        seed = self._seed.host, self._seed.port
        # In a circle, so that nodes which answer but cannot serve do not hide the others.
        known = [*dict.fromkeys([*self._members, seed, self.nodes[0]])]
        after = known.index(self.nodes[0]) + 1
        for address in known[after:] + known[:after]:
            with suppress(ErrorReply, Unreachable):
                self._discover(address)
                return

    def _discover(self, address: Address) -> None:
        with self._seed.peer(*address).connect() as client:
            try:
                listed = client.call_text("CLUSTER", "NODES")
                self.is_cluster_mode = True
                with suppress(ErrorReply):  # replicated mode lists its nodes too
                    (hello,) = client.pipeline([("HELLO", "2")])
                    self.is_cluster_mode = "cluster" in hello
            except ErrorReply as refusal:
                if not is_cluster_disabled(refusal):
                    raise
                listed = ""
                with suppress(ErrorReply):  # by a standalone server
                    listed = client.call_text("RESPKV.CLUSTER", "NODES")
        members = parse_members(listed, address[0])
        ids = {member.id for member in members}
        if self._ids and self._ids.isdisjoint(ids):
            raise Unreachable(f"{address[0]}:{address[1]} is not a member of the deployment")
        # A node that has been down may list too few, so no address is ever dropped.
        self._members = [*dict.fromkeys([*self._members, *[each.address for each in members]])]
        self._ids |= ids if len(ids) > 1 else set()
        self.nodes, self._slots = [address], SlotMap()
        for member in members:
            at = address if member.is_asked else member.address
            if member.is_up and at != address:
                self.nodes.append(at)
            for first, last in member.ranges:
                self._slots.assign(first, last, at)
