"""The requests of the latency scenarios, and how they are sent from three zones."""

import contextlib
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from random import Random

from bench.applications.driver import OpenLoop, Watch, replay
from bench.applications.units import Prepared, prepare_streams
from bench.applications.workloads import Unit
from bench.harness.bench import Bench
from bench.harness.driver import Run
from bench.harness.processes import Build
from bench.harness.redis_nodes import RedisNodes
from bench.harness.three_nodes import (
    NODES,
    ReplicatedNodes,
    RespNodes,
    cluster_directory,
    running_nodes,
)

CONNECTIONS = 378  # of an open loop; a multiple of the zones, and well below 1,024 descriptors
KEYS = 20_000
VALUE_BYTES = 100
# Like a lock's script, it reads and then writes. Its condition always holds.
_SCRIPT = b"if redis.call('get',KEYS[1])~='held' then return redis.call('set',KEYS[1],ARGV[1]) end"

Request = Callable[[Random], Unit]


def _key(rng: Random) -> bytes:
    return b"key:%d" % rng.randrange(KEYS)


def read(rng: Random) -> Unit:
    """Return a GET of a random key."""
    return [[b"GET", _key(rng)]]


def write(rng: Random) -> Unit:
    """Return a SET of a random key."""
    return [[b"SET", _key(rng), rng.randbytes(VALUE_BYTES)]]


def script(rng: Random) -> Unit:
    """Return a script that reads and sets a random key."""
    return [[b"EVAL", _SCRIPT, b"1", _key(rng), b"%d" % rng.getrandbits(64)]]


@dataclass(frozen=True)
class Latencies:
    """The result of an open loop, in ms."""

    run: Run
    streams: list[list[float]]

    def of(self, kind: int, zone: int | None = None) -> list[float]:
        """Return the sorted latencies of a kind of request, by its position in the mix."""
        zones = range(NODES) if zone is None else [zone]
        found = sorted(each for number in zones for each in self.streams[kind * NODES + number])
        if not found:
            raise SystemExit("too few requests were due; raise --rate or --seconds")
        return found


class Mix:
    """Kinds of requests, of which each zone sends equal shares."""

    def __init__(self, path: Path, kinds: Sequence[Request], units: int = KEYS) -> None:
        self._streams = [kind for kind in kinds for _ in range(NODES)]
        self._prepared: Prepared = prepare_streams(self._streams, path, CONNECTIONS, units)

    def send(
        self, bench: Bench, nodes: RespNodes, rate: int, watch: Watch = contextlib.nullcontext
    ) -> Latencies:
        """Send `rate` requests a second at random times."""
        path = self._prepared.path.with_suffix(".latencies")
        loop = OpenLoop(rate, len(self._streams), bench.rng.getrandbits(31), path)
        run, *_ = replay(nodes, self._prepared, bench.seconds, open_loop=loop, watch=watch)
        return Latencies(run, loop.latencies())


@contextlib.contextmanager
def deployed(bench: Bench, build: Build, *options: str) -> Iterator[RespNodes]:
    """Run three nodes in replicated mode with these options, or a peer's primary with two replicas."""
    with cluster_directory(bench.scratch) as home:
        nodes = (
            RedisNodes(build, home) if build.is_redis else ReplicatedNodes(build, home, *options)
        )
        with running_nodes(nodes):
            yield nodes
