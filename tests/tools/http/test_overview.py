"""`/overview` and `/events` for real nodes, also when one is killed."""

import contextlib
import itertools
import json
import time
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from respkv.data.keyspace.slots import slot_of
from tests.harness.client import Client
from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalCluster
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system


@contextlib.contextmanager
def events_of(http: HttpServer) -> Iterator[Iterator[Any]]:
    """Subscribe to `/events`; each item is one overview."""
    with urllib.request.urlopen(http.address + "/events", timeout=WAIT_TIMEOUT_SECONDS) as stream:
        assert stream.headers["Content-Type"].startswith("text/event-stream")
        yield (json.loads(line[5:]) for line in stream if line.startswith(b"data:"))


def test_a_standalone_server_is_one_node_with_one_partition(server: ServerProcess) -> None:
    server.ask(b"SET key value")
    with HttpServer(server.port) as http:
        http.wait_healthy()
        found = http.get("/overview")
    assert (found["state"], found["reason"]) == ("ok", "The server is up")
    assert not any([found[name] for name in ("is_cluster", "is_dev", "can_grow")])
    assert found["keys"] == 1
    (node,) = found["nodes"]
    assert (node["port"], node["up"], node["leads"]) == (server.port, True, 1)
    assert found["partitions"] == [
        {
            "partition": 0,
            "slots": [[0, 16383]],
            "leader": node["id"],
            "term": found["partitions"][0]["term"],
            "keys": 1,
            "bytes": found["partitions"][0]["bytes"],
            "calls_per_second": found["partitions"][0]["calls_per_second"],
            "followers": [],
        }
    ]


def test_events_and_metrics_show_returned_jobs(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, HttpServer(server.port) as http:

        def events() -> list[str]:
            found = http.get("/overview")["events"]
            return [each["text"] for each in found if each["kind"] == "redelivery"]

        def metrics() -> dict[str, int]:
            lines = [line.split() for line in http.text("/metrics").splitlines()]
            return {at[0][18:]: int(at[1]) for at in lines if at[0][:18] == "respkv_redelivery_"}

        http.wait_healthy()
        with Client(server.port) as worker:
            worker.pipeline("RPUSH celery 1 2", "RPUSH queue:a 3")
            worker.pipeline("BLPOP celery 0", "BLPOP celery 0", "BLPOP queue:a 0")
            server.ask(b"SET queue:a text")
            assert (metrics()["unconfirmed"], metrics()["bytes"] > 0, events()) == (3, True, [])
            server.kill()
        server.start()
        wait_until(events)
        assert events() == [
            "2 popped elements returned for redelivery",
            "1 popped element could not return for redelivery",
        ]
        assert metrics() == {"unconfirmed": 0, "returned_total": 2, "dropped_total": 1, "bytes": 0}


def test_rates_count_client_commands_but_not_polling(server: ServerProcess) -> None:
    with HttpServer(server.port) as http, events_of(http) as events:
        first = next(found for found in events if found["state"] == "ok")
        assert (first["writes_per_second"], first["write_ms"], first["read_ms"]) == (0, 0, 0)
        for number in range(50):
            server.ask(b"SET key %d" % number)
            server.ask(b"GET key")
        ended = time.time()  # a slow fsync can cause an idle second before this time
        busy = [next(events)]
        while (
            busy[-1]["time"] < ended
            or busy[-1]["writes_per_second"]
            or busy[-1]["reads_per_second"]
        ):
            busy.append(next(events))
        assert sum(found["writes_per_second"] for found in busy) > 10
        assert sum(found["reads_per_second"] for found in busy) > 10
        assert max(found["read_ms"] for found in busy) > 0
        assert max(found["write_ms"] for found in busy) > 0
        assert busy[-1]["nodes"][0]["calls_per_second"] == 0


def test_many_subscribers_share_one_poll_per_second(tmp_path: Path) -> None:
    def calls(command: str) -> int:
        text = server.ask(b"INFO commandstats").decode()
        _, _, counted = text.partition(f"cmdstat_{command}:calls=")
        return int(counted.partition(",")[0] or 0)

    with (
        ServerProcess(tmp_path / "data") as server,  # other HTTP processes poll the shared one
        HttpServer(server.port) as http,
        contextlib.ExitStack() as listeners,
    ):
        streams = [listeners.enter_context(events_of(http)) for _ in range(10)]
        (first, *_) = [next(stream) for stream in streams]
        errors, polls_before = calls("cluster"), calls("info")
        for _ in range(3):
            for stream in streams:
                next(stream)
        polls = calls("info") - polls_before
        assert polls <= time.time() - first["time"] + 2  # plus the test's own INFO
        assert calls("cluster") == errors  # a standalone server replies to CLUSTER with an error


def test_a_killed_server_is_down_until_it_restarts(tmp_path: Path) -> None:
    with ServerProcess(tmp_path / "data") as server, HttpServer(server.port) as http:
        http.wait_healthy()
        earlier = len(http.get("/overview")["events"])
        server.kill()
        wait_until(lambda: http.get("/overview")["state"] == "down")
        assert "is unreachable" in http.get("/status")["reason"]
        status, problem = http.ask("/health/ready")
        assert status == 503
        assert "is unreachable" in problem["detail"]
        assert http.ask("/health/live") == (200, {"status": "alive"})
        server.start()
        wait_until(lambda: http.get("/overview")["state"] == "ok")
        assert http.ask("/health/ready") == (200, {"status": "ready"})
        kinds = [event["kind"] for event in http.get("/overview")["events"][earlier:]]
        assert kinds == ["node", "state", "node", "state"]


def test_a_killed_leader_is_reported_with_its_successor(tmp_path: Path) -> None:
    with LocalCluster(tmp_path) as local_cluster:
        key = b"balance"
        leader = local_cluster.leader_of(key)
        survivor = next(node for node in local_cluster.nodes if node is not leader)
        with HttpServer(survivor.port) as http, events_of(http) as events:
            before = next(
                found
                for found in itertools.islice(events, int(WAIT_TIMEOUT_SECONDS))
                if found["state"] == "ok"
            )
            assert before["is_cluster"]
            ports = {node["id"]: node["port"] for node in before["nodes"]}
            assert sorted(ports.values()) == sorted(node.port for node in local_cluster.nodes)
            assert _leader(before, key, ports) == leader.port
            for row in before["partitions"]:
                assert len(row["followers"]) == 2
                assert {row["leader"], *(one["id"] for one in row["followers"])} == set(ports)
            leader.kill()
            # The state may briefly be "down" during the election.
            after = next(
                found
                for found in itertools.islice(events, int(WAIT_TIMEOUT_SECONDS))
                if found["state"] == "degraded"
            )
            assert f"127.0.0.1:{leader.port} is unreachable" in after["reason"]
            assert [node["port"] for node in after["nodes"] if not node["up"]] == [leader.port]
            assert _leader(after, key, ports) in {node.port for node in local_cluster.running()}
            texts = [event["text"] for event in after["events"]]
            assert f"127.0.0.1:{leader.port} is down" in texts
            assert any(text.endswith(f"from 127.0.0.1:{leader.port}") for text in texts)
            owner = http.get("/cluster/owner/balance")
            assert owner["slot"] == slot_of(key)
            assert owner["owner"]["port"] != leader.port
            leader.start()
            assert next(
                found
                for found in itertools.islice(events, int(WAIT_TIMEOUT_SECONDS))
                if found["state"] == "ok"
            )


def _leader(overview: Any, key: bytes, ports: dict[str, int]) -> int | None:
    slot = slot_of(key)
    (row,) = [
        row
        for row in overview["partitions"]
        if any(first <= slot <= last for first, last in row["slots"])
    ]
    return ports.get(row["leader"])
