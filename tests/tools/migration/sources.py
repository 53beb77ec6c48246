"""Real Redis and Valkey servers and clusters, which tests kill and restart."""

from contextlib import ExitStack, contextmanager
from pathlib import Path

from tests.harness.process import ServerProcess
from tests.harness.reference_programs import conda_server, peer_server, redis_7_server
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment

REDIS_6, REDIS_7, REDIS_8, VALKEY = KINDS = ("redis-6", "redis-7", "redis-8", "valkey")
OLDEST_VERSION = "6.2.5"  # that conda-forge has


def program_of(kind: str) -> str:
    """Return the server program, fetching it if needed."""
    if kind == REDIS_6:
        return conda_server("redis-server", OLDEST_VERSION)
    return redis_7_server() if kind == REDIS_7 else peer_server(kind)


class Source(ServerProcess):
    """A server of one of KINDS, without persistence unless the options say otherwise."""

    def __init__(self, kind: str, directory: Path, *options: str) -> None:
        super().__init__(directory, *options)
        directory.mkdir(exist_ok=True)
        self.kind = kind
        self.url = f"redis://127.0.0.1:{self.port}"
        self.data = Deployment(self)

    def launch(self) -> None:
        """Start the process."""
        words = ["--port", str(self.port), "--bind", "127.0.0.1", "--dir", str(self.directory)]
        words += ["--repl-diskless-sync-delay", "0", "--hz", "100", "--save", ""]
        if self.kind != REDIS_6:
            words += ["--enable-debug-command", "yes", "--shutdown-timeout", "1"]
        self.spawn([program_of(self.kind), *words, *self.options])

    def _answers(self) -> bool:
        return self.ask(b"PING", seconds=2).startswith((b"+PONG", b"-NOAUTH"))

    def close(self):
        self.kill()

    def saved(self) -> Path:
        """Return an RDB file with the current data."""
        self.data.call("SAVE")
        return self.directory / "dump.rdb"


@contextmanager
def source_cluster(kind: str, directory: Path, *options: str):
    """Yield three masters, whose slots do not end where respkv's partitions do."""
    with ExitStack() as stack:
        masters = [
            stack.enter_context(
                Source(kind, directory / name, "--cluster-enabled", "yes", *options)
            )
            for name in ("master-1", "master-2", "master-3")
        ]
        for master, bounds in zip(masters, ((0, 5000), (5000, 11000), (11000, 16384)), strict=True):
            master.data.call("CLUSTER", "ADDSLOTS", *map(str, range(*bounds)))
            master.data.call("CLUSTER", "MEET", "127.0.0.1", str(masters[0].port))
        wait_for_cluster(masters)
        yield masters


def wait_for_cluster(masters: list[Source]) -> None:
    """Wait until all masters serve."""
    wait_until(lambda: all(b"state:ok" in each.data.call("CLUSTER", "INFO") for each in masters))


def fail_over(master: Source, replica: Source, others: list[Source]) -> None:
    """Make a new node the replica of a master, kill that master, and promote the replica."""
    for node in (master, *others):
        replica.data.call("CLUSTER", "MEET", "127.0.0.1", str(node.port))
    command = b"CLUSTER REPLICATE " + master.data.call("CLUSTER", "MYID")
    wait_until(lambda: replica.ask(command) == b"+OK\r\n")
    wait_until(lambda: replica.data.info("master_link_status") == "up")
    master.kill()
    replica.data.call("CLUSTER", "FAILOVER", "TAKEOVER")

    def knows_the_new_master(node: Source) -> bool:
        return replica.port in [each[2][1] for each in node.data.call("CLUSTER", "SLOTS")]

    wait_until(lambda: all(map(knows_the_new_master, others)))
    wait_for_cluster([replica, *others])
