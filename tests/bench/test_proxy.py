"""The scenario `proxy` produces its figures, and its generator sends what the rows say."""

import random
import signal
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from bench.harness.bench import Bench
from bench.harness.client import Client
from bench.harness.loads import Load, RunningLoad, compiled_load
from bench.harness.processes import Build, running
from bench.proxy.costs import SCRIPT, SCRIPT_SHA, pages
from bench.proxy.scenario import proxy
from bench.report import PURE
from bench.training.load import run_through_proxy
from tests.harness.client import Client as Peer
from tests.harness.proxy_process import ProxyProcess

pytestmark = pytest.mark.system
BUILD = Build(PURE, str(Path(sys.executable).with_name("respkv")), False)


def figures_of(row: str, scratch: Path) -> dict[str, float]:
    bench = Bench([BUILD], None, scratch, 1, 0.5, 0, random.Random(1), print, rows=[row])
    return {figure.name.partition(": ")[2]: figure.median(PURE) for figure in proxy(bench)}


def start_load(scratch: Path, port: int, load: Load, seconds: float) -> RunningLoad:
    return RunningLoad(compiled_load(scratch), load, seconds, 1, [f"{port}:0"], time.process_time)


def test_the_proxys_cpu_time_is_divided_by_haproxys(tmp_path: Path) -> None:
    ratio, own, other = figures_of("cpu-set-tls", tmp_path).items()
    assert (own[0], other[0]) == ("its own CPU, proxy", "its own CPU, HAProxy")
    assert ratio == ("its own CPU ÷ HAProxy", own[1] / other[1])


def test_a_frozen_node_is_left_only_when_its_probe_is_late(tmp_path: Path) -> None:
    assert figures_of("freeze-follower", tmp_path)["pause"] > 0.4


def test_the_generator_sends_its_mix_and_fails_with_a_request(tmp_path: Path) -> None:
    mix = Load("set", 1, 100, 10, f"-w -g 60 -p 30 -s {SCRIPT_SHA}")
    with running(BUILD, tmp_path, "everysec") as server, Client(server.port) as client:
        client.call(b"MSET", *pages())
        with pytest.raises(RuntimeError, match="NOSCRIPT"):
            start_load(tmp_path, server.port, mix, 0).end()
        client.call(b"SCRIPT", b"LOAD", SCRIPT)
        client.call(b"CONFIG", b"RESETSTAT")
        requests = start_load(tmp_path, server.port, mix, 0.5).end().requests
        stats = client.call(b"INFO", b"commandstats").decode()
    gets, publishes, scripts = [
        int(stats.partition(f"cmdstat_{name}:calls=")[2].partition(",")[0])
        for name in ("get", "publish", "evalsha")
    ]
    assert gets > publishes > scripts > 0
    assert gets + publishes + scripts == requests


def test_a_window_gets_a_new_request_for_each_reply(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        port, window = listener.getsockname()[1], Load("set", 1, 3, options="-w")
        run = pool.submit(lambda: start_load(tmp_path, port, window, 60).end())
        with Peer(listener.accept()[0]) as peer:
            assert peer.reply() == [b"PING"]
            peer.send_bytes(b"+PONG\r\n")
            peer.replies(3)
            peer.send_bytes(b"+OK\r\n")
            assert peer.reply()[0] == b"SET"
        with pytest.raises(RuntimeError, match="closed a connection"):
            run.result()


def test_a_client_resumes_only_after_the_outage(tmp_path: Path) -> None:
    with running(BUILD, tmp_path, "everysec") as server:
        load = start_load(tmp_path, server.port, Load("set", 20), 60)
        server.process.send_signal(signal.SIGSTOP)
        load.note_kill()
        time.sleep(0.5)  # the outage
        ended_at = time.monotonic()
        server.process.send_signal(signal.SIGCONT)
        load.end()
    assert ended_at < load.resumed_at < time.monotonic()


def test_the_training_pins_no_connection_of_the_proxy(tmp_path: Path) -> None:
    with (
        running(BUILD, tmp_path, "always") as server,
        ProxyProcess(tmp_path, [server.port]) as process,
    ):
        run_through_proxy(lambda: Peer(process.port), units=1)
        assert process.metric("commands_total") > 0 == process.metric("pins_total")
