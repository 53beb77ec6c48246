"""Load generators for clusters: `load` (load.c) for RESP, and h2load for etcd's gRPC.

Both are native programs with one thread per process. Their CPU usage is measured too.
"""

import contextlib
import json
import re
import signal
import struct
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from bench.harness.compiler import compiled_program
from bench.harness.driver import DriverProcess, Run
from bench.harness.three_nodes import EtcdNodes, RespNodes

SOURCE = Path(__file__).with_name("load.c")
KEYS = 96_000
VALUE = b"x" * 64
PAGES, PAGE_BYTES = 100, 20_000  # what the option -g reads
TRIAL_REQUESTS = 500  # a trial run of this size estimates the request rate
_FINISHED = re.compile(r"finished in ([\d.]+)(us|ms|s),")
_UNITS = {"us": 1e-6, "ms": 1e-3, "s": 1.0}


def compiled_load(scratch: Path) -> str:
    """Compile `load` and return its path."""
    return compiled_program(SOURCE, scratch)


class Load:
    """A workload: the operation, the number of clients, the pipeline depth and the key count."""

    def __init__(
        self, mode: str, clients: int, pipeline: int = 1, keys: int = KEYS, options: str = ""
    ) -> None:
        self.mode = mode  # "set", "get" or "fill"
        self.options = options.split()  # see load.c
        self.clients = clients
        self.pipeline = pipeline
        self.keys = keys


class RunningLoad:
    """A process of `load`. The measurement begins once its clients have connected."""

    def __init__(
        self,
        program: str,
        load: Load,
        seconds: float,
        seed: int,
        endpoints: Sequence[str],
        cpu_seconds: Callable[[], float],
        waits: bool = False,
    ) -> None:
        """`cpu_seconds` is the clock of the servers."""
        self.resumed_at = 0.0  # after `note_kill` and `end`; 0 if a client has not resumed
        self._argv = [program, *_arguments(load, waits, seconds, seed), *endpoints]
        self._driver = DriverProcess(self._argv)
        if (line := self._driver.next_line()) != "connected\n":
            with contextlib.suppress(RuntimeError):
                self._driver.end()
            raise RuntimeError(f"{' '.join(self._argv)}: {line}")
        self._cpu_seconds, self._cpu_before = cpu_seconds, cpu_seconds()

    def note_kill(self) -> None:
        """Have the run end once all clients have resumed, after a server was killed just now."""
        self._driver.send_signal(signal.SIGUSR1)

    def end(self) -> Run:
        """Wait for the end of the run.

        Raises:
            RuntimeError: a request failed.
        """
        text, driver_cpu = self._driver.end()
        server_cpu = self._cpu_seconds() - self._cpu_before
        found = json.loads(text.splitlines()[-1])
        if found["refused"]:
            raise RuntimeError(f"{' '.join(self._argv)}: {text}")
        requests, elapsed = found["requests"], found["seconds"]
        self.resumed_at = found["resumed_at"]
        figures = {
            "rps": requests / elapsed,
            "p50_latency_ms": found["p50_ms"],
            "p99_latency_ms": found["p99_ms"],
            "max_latency_ms": found["max_ms"],
        }
        return Run(figures, elapsed, driver_cpu, server_cpu, requests)


def drive_resp(program: str, nodes: RespNodes, load: Load, seconds: float, seed: int) -> Run:
    """Run a workload on RESP nodes. On Redis and Valkey, each SET is followed by WAIT 1 0."""
    return RunningLoad(
        program, load, seconds, seed, nodes.endpoints(), nodes.cpu_seconds, nodes.needs_wait
    ).end()


def load_command_line(load: Load, waits: bool) -> str:
    """Return the driver's command line as printed in reports."""
    return f"load {' '.join(_arguments(load, waits, 'SECONDS', 'SEED'))} PORT:TAG,TAG,... ..."


def _arguments(load: Load, waits: bool, seconds: float | str, seed: int | str) -> list[str]:
    mode = "wait" if waits and load.mode == "set" else load.mode
    return [*load.options, mode, *map(str, (load.clients, load.pipeline, seconds, load.keys, seed))]


def _body(number: int) -> bytes:
    """Return a gRPC frame with a PutRequest."""

    def field(field_number: int, data: bytes) -> bytes:
        return bytes([field_number << 3 | 2, len(data)]) + data

    message = field(1, b"key:%012d" % number) + field(2, VALUE)
    return b"\0" + struct.pack(">I", len(message)) + message


def drive_etcd(nodes: EtcdNodes, load: Load, seconds: float, scratch: Path) -> Run:
    """Run a workload on etcd: one h2load per node, each with a share of the clients and one key.

    A trial run estimates how many requests fill `seconds`. A single client connects to the leader.

    Raises:
        RuntimeError: a request failed, or the puts did not advance the revision.
    """
    targets = nodes.leader_first()[: load.clients]
    trial = _etcd(nodes, load, TRIAL_REQUESTS * len(targets), len(targets), scratch)
    return _etcd(nodes, load, int(trial.rps * seconds), len(targets), scratch)


def _etcd(nodes: EtcdNodes, load: Load, requests: int, targets: int, scratch: Path) -> Run:
    method = "Put"
    revision = nodes.revision()
    before = nodes.handled(method)
    cpu_before, started = nodes.cpu_seconds(), time.perf_counter()
    drivers, sent = [], 0
    for number, node in enumerate(nodes.leader_first()[:targets]):
        clients = load.clients // targets + (number < load.clients % targets)
        count = max(requests * clients // load.clients, clients)
        sent += count
        body = scratch / f"{method}{number}"
        body.write_bytes(_body(number))
        command = etcd_command(str(body), clients, count, f"http://127.0.0.1:{node.port}", method)
        drivers.append(DriverProcess(command))
    texts, cpu = zip(*[driver.end() for driver in drivers], strict=True)
    elapsed = time.perf_counter() - started
    server_cpu = nodes.cpu_seconds() - cpu_before
    after = nodes.handled(method)
    answered = {code: after[code] - before.get(code, 0) for code in after}
    puts = nodes.revision() - revision
    if {code: count for code, count in answered.items() if count} != {"OK": sent} or (puts != sent):
        raise RuntimeError(f"etcd answered {answered} of {sent}, {puts} puts: {texts[0]}")
    longest = 0.0
    for text in texts:
        match = _FINISHED.search(text)
        if match is None:
            raise RuntimeError(text)
        longest = max(longest, float(match[1]) * _UNITS[match[2]])
    latencies = {"p50_latency_ms": 0.0, "p99_latency_ms": 0.0, "max_latency_ms": 0.0}
    return Run({"rps": sent / longest, **latencies}, elapsed, sum(cpu), server_cpu, sent)


def etcd_command(body: str, clients: int, requests: int, url: str, method: str) -> list[str]:
    """Return an h2load command line with one gRPC call in flight per connection."""
    return [
        "h2load", "-n", str(requests), "-c", str(clients), "-m", "1", "-d", body,
        "-H", "content-type: application/grpc", "-H", "te: trailers",
        f"{url}/etcdserverpb.KV/{method}",
    ]  # fmt: skip
