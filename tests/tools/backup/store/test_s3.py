"""`respkv backup` and `respkv restore` against a real S3 server."""

import json
import signal
import sys
import threading
from contextlib import ExitStack
from datetime import datetime

import pytest
import redis

from tests.harness.ports import listening_port
from tests.harness.process import Process, ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.backup.store.seaweedfs import (
    BUCKET,
    MISSING,
    SECRET,
    SeaweedFS,
    environment,
    find_weed,
)

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def s3(tmp_path_factory):
    program = find_weed()
    if program is None:
        pytest.skip(MISSING)
    with SeaweedFS(program, tmp_path_factory.mktemp("s3")) as server:
        yield server


@pytest.fixture(scope="module")
def nodes(s3, tmp_path_factory):
    folder = tmp_path_factory.mktemp("nodes")
    with ServerProcess(folder / "source") as source, ServerProcess(folder / "target") as target:
        yield source, target


class Tool(Process):
    """A running `respkv` command, whose output goes to a file."""

    def __init__(self, arguments, variables, path):
        super().__init__(path)
        path.write_bytes(b"")
        self.spawn([sys.executable, "-m", "respkv", *map(str, arguments)], env=variables)

    def wait_for(self, text):
        wait_until(
            lambda: text in self.log_text() or self.process.poll() is not None, self.log_text
        )
        assert text in self.log_text()

    def finish(self, status=0):
        assert self.process.wait(WAIT_TIMEOUT_SECONDS) == status, self.log_text()
        assert SECRET not in self.log_text()
        return self.log_text()

    def result(self):
        return json.loads(self.finish().splitlines()[-1])


@pytest.fixture
def respkv(s3, nodes, tmp_path):
    """Start a command: `restore` connects to the target, `create` and `follow` to the source."""
    tools = []

    def start(*arguments, **variables):
        if arguments[0] == "restore" or arguments[1] in ("create", "follow"):
            arguments += "--port", nodes[arguments[0] == "restore"].port
        path = tmp_path / f"tool{len(tools)}.log"
        tools.append(Tool(arguments, environment(s3.endpoint, **variables), path))
        return tools[-1]

    for node in nodes:
        assert node.ask(b"FLUSHALL") == b"+OK\r\n"
    yield start
    for tool in tools:
        tool.kill()


@pytest.fixture
def clients(nodes):
    with ExitStack() as stack:
        yield [stack.enter_context(redis.Redis("127.0.0.1", node.port)) for node in nodes]


def contents(client):
    keys = client.keys()
    return dict(zip(keys, client.mget(keys), strict=True))


def test_each_failure_of_the_store_is_one_line_with_its_cause(respkv, s3):
    url, closed = f"s3://{BUCKET}/failures", f"http://127.0.0.1:{listening_port()}"
    cases = [
        ("list", url, {}, "holds no backup"),
        ("list", "s3://absent/x", {}, "the bucket absent does not exist"),
        ("create", "s3://absent/x", {}, "the bucket absent does not exist"),
        ("list", url, {"AWS_SECRET_ACCESS_KEY": SECRET + "!"}, "rejects the credentials"),
        ("create", url, {"AWS_ACCESS_KEY_ID": "reader"}, "denies access"),
        ("list", url, {"AWS_ENDPOINT_URL_S3": closed}, "is unreachable (connection refused)"),
        ("list", url, {"AWS_ENDPOINT_URL": s3.tls_endpoint}, "set AWS_CA_BUNDLE"),
    ]
    for subcommand, where, variables, cause in cases:
        (line,) = respkv("backup", subcommand, where, **variables).finish(1).splitlines()
        assert cause in line


def test_a_backup_is_created_listed_verified_pruned_and_restored(respkv, s3, clients):
    (source, target), url = clients, f"s3://{BUCKET}/team a/é"
    source.set("old", 1)
    respkv("backup", "create", url).finish()
    source.mset({"new": 2, "large": bytes(range(256)) * 24_000})
    assert "waiting" not in respkv("backup", "create", url + "/").finish()  # the lock was released
    assert "deleted generation 1" in respkv("backup", "prune", url, "--keep-last", 1).finish()
    listed = respkv("backup", "list", url, "--json").result()
    assert [each["generation"] for each in listed["generations"]] == [2]
    tls = {"AWS_ENDPOINT_URL": "", "AWS_ENDPOINT": s3.tls_endpoint}
    assert respkv("backup", "verify", url, "--json", AWS_CA_BUNDLE=s3.ca, **tls).result()["ok"]
    respkv("restore", url, AWS_ACCESS_KEY_ID="reader").finish()
    assert contents(target) == contents(source)


def test_the_log_of_an_ended_generation_is_merged(respkv, clients):
    (source, target), url = clients, f"s3://{BUCKET}/merged"

    def objects():
        return respkv("backup", "verify", url, "--json").result()["objects"]

    follow = respkv("backup", "follow", url)
    follow.wait_for("stored generation 1")
    base = objects()
    wait_until(lambda: source.incr("n") and objects() >= base + 3)
    follow.process.terminate()
    follow.finish()
    respkv("backup", "create", url).finish()
    unmerged = objects()
    respkv("backup", "follow", url)
    wait_until(lambda: objects() < unmerged)
    respkv("restore", url, "--generation", 1).finish()
    assert contents(target) == contents(source)


def test_a_live_writer_keeps_the_lock_and_a_killed_or_paused_one_loses_it(respkv, clients):
    source, target = clients
    urls = [f"s3://{BUCKET}/killed", f"s3://{BUCKET}/paused"]  # together, to wait only once
    killed, paused = [respkv("backup", "follow", url) for url in urls]
    for writer in (killed, paused):
        writer.wait_for("stored generation 1")
    refusal = respkv("backup", "create", urls[0]).finish(1)
    assert f"already has a writer (process {killed.process.pid} on " in refusal

    killed.kill()
    paused.process.send_signal(signal.SIGSTOP)
    source.set("before", 1)
    successors = [respkv("backup", "follow", url) for url in urls]
    for successor in successors:
        successor.wait_for("continuing")
        assert "taking over" in successor.log_text()
    source.set("after", 2)
    for successor in successors:
        successor.process.terminate()
        successor.finish()

    source.set("never stored", 3)
    paused.process.send_signal(signal.SIGCONT)
    assert "lost the lock" in paused.finish(1)
    respkv("restore", urls[1]).finish()
    assert contents(target) == {b"before": b"1", b"after": b"2"}


def test_follow_stores_every_write_although_the_store_is_killed(respkv, s3, clients):
    (source, target), url = clients, f"s3://{BUCKET}/outage"
    acknowledged, stop = {}, threading.Event()

    def write():
        while not stop.wait(0.02):
            key = b"key%d" % len(acknowledged)
            source.set(key, key)
            acknowledged[key] = key

    def wait_until_stored():
        now = source.time()[0]

        def is_stored():
            end = respkv("backup", "list", url, "--json").result()["ranges"][-1]["end"]
            return datetime.fromisoformat(end).timestamp() > now + 1

        wait_until(is_stored)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        follower = respkv("backup", "follow", url)
        follower.wait_for("stored generation 1")
        wait_until_stored()
        s3.kill()
        follower.wait_for("retrying for up to")
        s3.start()
        follower.wait_for("is available again")
    finally:
        stop.set()
        writer.join()
    follower.process.send_signal(signal.SIGINT)
    assert "all writes until" in follower.finish()
    assert respkv("backup", "verify", url, "--json").result()["ok"]
    respkv("restore", url).finish()
    assert contents(target) == acknowledged
