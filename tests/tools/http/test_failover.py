"""HTTP responses during failover: no acknowledged write is lost, and no refused one applied."""

import threading
import time

import httpx
import pytest

from tests.harness.dev_cluster import DevCluster
from tests.harness.http_server import HttpServer, value_of
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.replication.cluster.repair.test_repair import copies
from tests.replication.cluster.split.splits import partitions_at, split
from tests.tools.http.test_kv import pages

pytestmark = pytest.mark.system


class Writer(threading.Thread):
    """Writes 1, 2, 3 ... to a key, each after the last is acknowledged; records the statuses."""

    def __init__(self, process: HttpServer, key: str) -> None:
        super().__init__()
        self._process = process
        self.key = key
        self.acknowledged = 0
        self.unknown = 0  # the first write with an unknown outcome, which stops the thread
        self.statuses: list[int] = []
        self.stopped = threading.Event()

    def run(self) -> None:
        """Write until `stopped` is set."""
        with self._process.client() as http:
            while not self.stopped.is_set():
                number = self.acknowledged + 1
                written = http.put(f"/kv/{self.key}", json={"value": number})
                self.statuses.append(written.status_code)
                if written.status_code in (200, 201):
                    self.acknowledged = number
                elif written.status_code == 504:
                    self.unknown = number
                    return
                else:
                    assert written.status_code == 503, written.text
                    assert written.headers["Retry-After"]


def test_a_leader_is_killed_under_load(tmp_path):
    with (
        LocalCluster(tmp_path) as local_cluster,
        HttpServer(local_cluster.nodes[0].port) as process,
    ):
        doomed = local_cluster.nodes[0]
        doomed_keys = [key.decode() for key in local_cluster.keys_led_by(doomed, 8)]
        other_keys = [
            key.decode() for key in local_cluster.keys_led_by(local_cluster.nodes[1], 4, "other")
        ]
        writers = [Writer(process, key) for key in doomed_keys + other_keys]
        for writer in writers:
            writer.start()
        wait_until(lambda: all(writer.acknowledged > 5 for writer in writers))
        doomed.kill()
        before = [writer.acknowledged for writer in writers]
        wait_until(
            lambda: all(
                writer.unknown or writer.acknowledged > then + 5
                for writer, then in zip(writers, before, strict=True)
            )
        )
        for writer in writers:
            writer.stopped.set()
            writer.join(WAIT_TIMEOUT_SECONDS)
        with process.client() as http:
            for writer in writers:
                value = value_of(http.get(f"/kv/{writer.key}"))
                # Only a write with an unknown outcome may be applied without an acknowledgement.
                assert value in {writer.acknowledged, writer.unknown or writer.acknowledged}
            # Writers of other leaders' keys are unaffected.
            assert not any(writer.unknown for writer in writers if writer.key in other_keys)
            keys = {item["key"] for item in pages(http, limit=3)}
            assert keys == {writer.key for writer in writers}


def test_without_a_quorum_the_status_is_503_and_nothing_is_written(tmp_path):
    with (
        LocalCluster(
            tmp_path, default_timeout=True
        ) as local_cluster,  # the survivor has to step down
        HttpServer(local_cluster.nodes[2].port) as process,
        process.client() as http,
    ):
        key = local_cluster.key_led_by(local_cluster.nodes[0]).decode()
        assert http.put(f"/kv/{key}", json={"value": "before"}).status_code == 201
        for node in local_cluster.nodes[:2]:
            node.kill()

        def is_refused() -> bool:
            """A request that reached the old leader has an unknown outcome; later ones get 503."""
            refused = http.get(f"/kv/{key}")
            return refused.status_code == 503 and bool(refused.headers["Retry-After"])

        wait_until(is_refused)
        refused = http.put(f"/kv/{key}", json={"value": "meanwhile"})
        assert refused.status_code == 503
        assert "Nothing was changed" in refused.json()["detail"]
        local_cluster.start(local_cluster.nodes[0])
        assert value_of(http.get(f"/kv/{key}")) == "before"


def test_key_listing_is_complete_while_partitions_split_and_leaders_move(tmp_path):
    with (
        LocalCluster(tmp_path) as local_cluster,
        HttpServer(local_cluster.nodes[0].port) as process,
        process.client() as http,
    ):
        keys = [f"key:{number}" for number in range(300)]
        stored = http.post("/kv:batch", json=[{"put": key, "value": 1} for key in keys]).json()
        assert {each["status"] for each in stored} == {201}
        found: set[str] = set()
        cursor: dict[str, str] = {}
        for number in range(1_000):
            if number == 2:
                split(local_cluster, 2 * partitions_at(local_cluster.nodes[0]))
            if number == 5:
                local_cluster.nodes[1].kill()
            if number == 20:
                assert local_cluster.nodes[2].call("CLUSTER", "FAILOVER") == b"OK"
            page = get_page(http, {"limit": "7", **cursor}).json()
            found |= {item["key"] for item in page["items"]}
            if page["cursor"] is None:
                break
            cursor = {"cursor": page["cursor"]}
        assert found == set(keys)


def get_page(http: httpx.Client, options: dict[str, str]) -> httpx.Response:
    """Return a page, retrying on 503."""
    deadline = time.monotonic() + WAIT_TIMEOUT_SECONDS
    while True:
        page = http.get("/kv", params=options)
        if page.status_code == 200:
            return page
        assert (page.status_code, time.monotonic() < deadline) == (503, True), page.text


def test_replicated_mode_is_served_by_another_node_while_the_own_one_is_down() -> None:
    with DevCluster("--ephemeral", "--replicated") as cluster, HttpServer(cluster.port) as http:
        http.wait_healthy()
        cluster.control("kill", "1")
        wait_until(lambda: http.ask("/command", "POST", ["SET", "key", "1"])[0] == 200)
        wait_until(lambda: http.ask("/browse")[1].get("keys") == ["key"])


def test_writes_that_waited_for_a_frozen_node_do_not_come_back(tmp_path):
    with LocalReplicated(tmp_path) as group:
        node = group.followers()[0]
        with HttpServer(node.port) as process, process.client() as http:

            def abandon(key):
                with pytest.raises(httpx.ReadTimeout):
                    http.post("/command", json=["SET", key, "old"], timeout=1)

            assert http.post("/command", json=["SET", "ready", "1"]).status_code == 200
            for each in group.nodes:  # or another node would serve the second write
                each.pause()
            abandon("sent")
            abandon("unsent")  # it waits for a new connection
            group.resume(*group.nodes)
            assert http.post("/command", json=["SET", "ready", "1"]).status_code == 200
            assert node.call("EXISTS", "sent", "unsent") == 0


def test_a_flush_goes_to_a_master_if_the_own_node_has_no_replica(tmp_path):
    with LocalCluster(tmp_path, "--cluster-partitions", "1", count=4) as local_cluster:
        empty = local_cluster.nodes[copies(local_cluster).index(0)]
        with HttpServer(empty.port) as process, process.client() as http:
            for path, body in (
                ("/command", ["FLUSHALL"]),
                ("/upstash/pipeline", [["FLUSHDB", "ASYNC"]]),
            ):
                assert http.put("/kv/key", json={"value": 1}).status_code == 201
                assert http.post(path, json=body).status_code == 200
                assert http.get("/kv/key").status_code == 404
