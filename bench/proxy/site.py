"""Three replicated nodes, and the routes to one of them: direct, by the proxy, and by HAProxy."""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.loads import Load, RunningLoad, compiled_load, load_command_line
from bench.harness.processes import Build, MeasuredProcess, die_with_parent, server_environment
from bench.harness.three_nodes import Node, ReplicatedNodes, cluster_directory, running_nodes
from tests.deploy.haproxy import HAProxy
from tests.harness.proxy_process import ProxyProcess

DIRECT, PROXY, HAPROXY = "direct", "proxy", "HAProxy"


@dataclass
class Route:
    """A port for clients, and the process that listens there."""

    name: str
    port: int
    process: MeasuredProcess

    def cpu_seconds(self) -> float:
        """Return the CPU time of that process."""
        return self.process.cpu_seconds()


class Site:
    """Running nodes. A proxy starts when its route is requested, and stops with `stack`."""

    def __init__(
        self, bench: Bench, build: Build, nodes: ReplicatedNodes, home: Path, stack: ExitStack
    ) -> None:
        self.bench = bench
        self.nodes = nodes
        self.leader, self.followers = nodes.leader_and_followers()
        self.commands = {"nodes": nodes.command_line()}  # for the report
        self._build = build
        self._home = home
        self._stack = stack
        self._proxy: ProxyProcess | None = None

    def direct(self) -> Route:
        """Return the leader's own port, which speaks TLS if the site has it."""
        return Route(DIRECT, self._port_of(self.leader), self.leader)

    def proxy(self, node: Node | None = None) -> Route:
        """Start the build's proxy on a node, by default the leader. It learns the others there."""
        tls = ("--tls", "--cacert", self.nodes.ca_file) if self.nodes.tls else ()
        port = self._port_of(node or self.leader)
        proxy = self._proxy = proxy_of(self._build, self._home, port, *tls)
        self._stack.enter_context(proxy)
        self.commands[PROXY] = "respkv proxy --nodes NODE" + " --tls --cacert CA" * bool(tls)
        return _opened(Route(PROXY, proxy.port, MeasuredProcess.of(proxy)))

    def haproxy(self) -> Route:
        """Start HAProxy with the configuration of `respkv init`, but only the leader and no checks."""
        folder = self._home / "haproxy"
        folder.mkdir()
        haproxy, section = HAProxy(folder, []), "\npeers respkv-reload\n"
        transport = f"ca-file {self.nodes.ca_file}" if self.nodes.tls else "no-ssl"
        server = f"    server leader 127.0.0.1:{self._port_of(self.leader)} no-check {transport}"
        haproxy.edit(section, f"\n{server}\n{section}")
        self._stack.enter_context(haproxy)
        return _opened(Route(HAPROXY, haproxy.port, MeasuredProcess.of(haproxy)))

    def start_load(
        self, route: Route, load: Load, seconds: float, cpu_seconds: Callable[[], float]
    ) -> RunningLoad:
        """Return once the clients of a load have connected."""
        program, seed = compiled_load(self.bench.scratch), self.bench.rng.randrange(1 << 16)
        self.commands["driver"] = load_command_line(load, waits=False)
        return RunningLoad(program, load, seconds, seed, [f"{route.port}:0"], cpu_seconds)

    def require_moves(self, count: int) -> None:
        """Exit unless the proxy has changed its node so often: it would measure something else."""
        assert self._proxy is not None
        if (moves := self._proxy.metric("moves_total")) != count:
            raise SystemExit(
                f"the proxy has moved {moves:g} times instead of {count}; use an idle machine\n"
                + self._proxy.log_text()
            )

    def require_calm(self) -> None:
        """Exit if the proxy has moved, or another node leads."""
        self.require_moves(0)
        if self.nodes.leader_and_followers()[0] is not self.leader:
            raise SystemExit("the leader has changed during a measurement; use an idle machine")

    def _port_of(self, node: Node) -> int:
        return self.nodes.tls_ports.get(node.port, node.port)


def proxy_of(build: Build, home: Path, port: int, *options: str) -> ProxyProcess:
    """Return the build's proxy for the node at a port. `with` starts it."""
    proxy = ProxyProcess(home, [port], *options)
    proxy.program = [build.program]
    proxy.spawn_options = {"env": server_environment(), "preexec_fn": die_with_parent}
    return proxy


def _opened(route: Route) -> Route:
    """Send a first request, which a new HAProxy delays."""
    with Client(route.port) as client:
        client.call(b"SET", b"started", b"1")
    return route


@contextmanager
def new_site(bench: Bench, build: Build, has_tls: bool) -> Iterator[Site]:
    """Run new nodes until the end of the block."""
    with cluster_directory(bench.scratch) as home:
        nodes = ReplicatedNodes(build, home)
        if has_tls:
            nodes.enable_tls(home)
        with running_nodes(nodes), ExitStack() as stack:
            yield Site(bench, build, nodes, home, stack)
