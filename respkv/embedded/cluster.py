"""`respkv.Cluster`: several nodes on this machine, and the ways to break them."""

import json
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Self

from respkv.embedded.child import Child
from respkv.embedded.group import LOG_LINES, PATIENCE_SECONDS, Error, Group, leader
from respkv.embedded.resources import HOST
from respkv.embedded.service import Service, url_of

if TYPE_CHECKING:
    import redis

PORTS_FILE: Final = "ports.json"  # nodes that all move at once would not find each other
OWN_OPTIONS: Final = ("cluster_enabled", "cluster_peers", "cluster_join", "cluster_port")
OF_FIRST_NODE: Final = ("http_port", "unixsocket", "pidfile")
COUNTED_UP: Final = ("tls_port", "sentinel_port")


class Node:
    """One of `Cluster.nodes`; it stays the same when its process is killed and started."""

    def __init__(
        self, number: int, child: Child, client: Callable[[dict[str, Any]], "redis.Redis"]
    ) -> None:
        self.number = number  # from 1
        self.host = child.host
        self.port = child.port
        self._child = child
        self._client = client

    @property
    def url(self) -> str:
        """`redis://host:port`, with the password if there is one."""
        return url_of(self._child)

    @property
    def state(self) -> str:
        """`running`, `paused` or `down`."""
        return "running" if self._child.answers else "paused" if self._child.is_alive else "down"

    def client(self, **settings: Any) -> "redis.Redis":
        """Return a new client that speaks to this node alone."""
        return self._client(settings)

    def log(self, lines: int = LOG_LINES) -> str:
        """Return the last lines that it has logged."""
        return self._child.log(lines)

    def __repr__(self) -> str:
        return f"<node {self.number} at {self.host}:{self.port}, {self.state}>"


class Cluster(Service):
    """Nodes in processes of their own, which end with this one.

        with respkv.Cluster(nodes=3) as cluster:
            cluster.client().set("key", "value")
            cluster.kill_leader_of("key")

    With `one_server` they look like one Redis server, otherwise like Redis Cluster. `options` are
    as for `Server`; `port` is that of the first node. Methods take a `Node` or its number, from 1.
    """

    def __init__(
        self,
        nodes: int = 3,
        *,
        one_server: bool = False,
        dir: str | os.PathLike[str] | None = None,  # noqa: A002
        **options: Any,
    ) -> None:
        super().__init__(dir, options)
        if nodes < 1:
            raise ValueError(f"nodes={nodes}: a cluster has at least one")
        for name in OWN_OPTIONS:
            if name in self._options:
                raise ValueError(f"{name} follows from `nodes` and `one_server`: leave it out")
        self.nodes: tuple[Node, ...] = ()  # once it is started
        self._count = nodes
        self._one_server = one_server

    def _children(self, group: Group) -> list[Child]:
        scratch = group.belongings.directory
        directory = self._directory or scratch
        ports = self._ports(directory / PORTS_FILE, group.belongings.free_port)
        shared = {"cluster_secret": os.urandom(16).hex(), **self._options}
        if "cluster_secret_file" in shared:
            del shared["cluster_secret"]
        shared["cluster_enabled"] = not self._one_server
        shared["cluster_peers"] = [f"{HOST}:{port}" for port, _ in ports]
        children = []
        for before, (port, cluster_port) in enumerate(ports):
            name = f"node-{before + 1}"
            own = {
                option: int(value) + before if option in COUNTED_UP else value
                for option, value in shared.items()
                if not (before and option in OF_FIRST_NODE)
            }
            own.update(port=port, cluster_port=cluster_port, dir=directory / name)
            children.append(Child(own, scratch / f"{name}.log"))
        self.nodes = tuple(
            Node(number, child, partial(self._client, [child], False, False))
            for number, child in enumerate(children, 1)
        )
        return children

    def _ports(self, kept: Path, free_port: Callable[[], int]) -> list[list[int]]:
        """Return each node's port for clients and for nodes: those of the last time, if any."""
        first = int(self._options.get("port", 0))
        if not kept.exists():
            chosen = [
                [first + at if first else free_port(), free_port()] for at in range(self._count)
            ]
            kept.parent.mkdir(0o700, parents=True, exist_ok=True)
            with kept.open("w") as file:
                json.dump(chosen, file)
                file.flush()
                os.fsync(file.fileno())
        ports: list[list[int]] = json.loads(kept.read_bytes())
        if len(ports) != self._count or first not in (0, ports[0][0]):
            raise Error(
                f"{kept.parent} holds a cluster with nodes={len(ports)}, port={ports[0][0]}: "
                "ask for the same, or choose another dir"
            )
        return ports

    def _child(self, node: Node | int) -> Child:
        for known, child in zip(self.nodes, self._group.children, strict=True):
            if node in (known, known.number):
                return child
        raise ValueError(
            f"no node {node!r}: name one of `nodes`, or a number from 1 to {self._count}"
        )

    # --- using it ----------------------------------------------------------------------------

    def client(self, **settings: Any) -> Any:
        """Return a new `redis.RedisCluster`; `settings` are redis-py's. It is closed with the cluster.

        With `one_server` it is a `redis.Redis` that connects to a node that runs, as behind a load
        balancer.
        """
        return self._client(self._group.children, not self._one_server, False, settings)

    def async_client(self, **settings: Any) -> Any:
        """Return the same for asyncio, which the caller closes."""
        return self._client(self._group.children, not self._one_server, True, settings)

    def leader_of(self, key: str | bytes, timeout: float = PATIENCE_SECONDS) -> Node:
        """Return the node that leads a key, once one does that a majority can reach.

        Raises:
            Error: there is none within `timeout` seconds.
        """
        group = self._group
        look = partial(leader, self._partition_of(key))
        found = group.wait(look, f"a leader of {key!r}, which takes a majority of nodes", timeout)
        return self.nodes[group.children.index(found)]

    def _partition_of(self, key: str | bytes) -> int:
        data = key.encode() if isinstance(key, str) else key
        for partition in self._group.ask(self._group.answering(), "partition_of", data.hex()):
            if partition is not None:
                return int(partition)
        raise Error("no node runs: call start() or heal()")

    def wait_until_healthy(self, timeout: float = PATIENCE_SECONDS) -> None:
        """Wait until every key has a leader; if nothing is broken, until no leader will move.

        Raises:
            Error: that is not so within `timeout` seconds.
        """
        self._group.wait_until_healthy(timeout)

    # --- breaking it -------------------------------------------------------------------------

    def kill(self, node: Node | int) -> None:
        """End a node as kill -9 does."""
        self._group.end([self._child(node)], gently=False)

    def kill_leader_of(self, key: str | bytes) -> Node:
        """Kill the node that leads a key, and return it once the others lead all that they can."""
        node = self.leader_of(key)
        self.kill(node)
        self._group.wait_for_successors()
        return node

    def start(self, node: Node | int | None = None) -> Self:
        """Start a node that is down, or else all that are; return once they take commands.

        Raises:
            Error: an option is wrong, or a port or the directory is taken.
        """
        if node is None:
            return super().start()
        if not self._child(node).is_alive:
            self._group.start([self._child(node)])
        return self

    def restart_all(self) -> None:
        """Stop and start one node after the other, as for an upgrade."""
        for child in self._group.children:
            self._group.end([child], gently=True)
            self._group.start([child])
            self._group.wait_until_healthy()

    def pause(self, node: Node | int) -> None:
        """Have a node stand still: its connections stay open, and nothing comes of them."""
        child = self._child(node)
        if child.answers:
            self._group.ask([child], "pause")
            self._changed()

    def resume(self, node: Node | int) -> None:
        """Let a paused node go on."""
        self._child(node).is_paused = False
        self._changed()

    def cut(self, a: Node | int, b: Node | int | None = None) -> None:
        """Let nothing pass between two nodes, or between one and all others. Clients reach both."""
        for one, other in self._links(a, b):
            one.cut.add(other.port)
        self._changed()

    def slow(self, a: Node | int, b: Node | int | None, ms: float) -> None:
        """Delay all between two nodes by so many milliseconds each way; None for `b`: all others."""
        for one, other in self._links(a, b):
            one.delays_ms[other.port] = float(ms)
        self._changed()

    def move_clock(self, node: Node | int, seconds: float) -> None:
        """Have a node's wall clock jump, forth or back. Its monotonic clock goes on as before."""
        self._child(node).clock_seconds += seconds
        self._changed()

    def fill_disk(self, node: Node | int) -> None:
        """Let no file of a node grow. It hands over what it leads, or else refuses writes."""
        self._child(node).disk_is_full = True
        self._changed()

    def _links(self, a: Node | int, b: Node | int | None) -> list[tuple[Child, Child]]:
        one = self._child(a)
        others = self._group.children if b is None else [self._child(b)]
        if others == [one]:
            raise ValueError("a link is between two nodes: name another one")
        links = [(one, other) for other in others if other is not one]
        return links + [(other, one) for _, other in links]

    def _changed(self) -> None:
        self._group.is_worn = True
        self._group.tell_faults()
