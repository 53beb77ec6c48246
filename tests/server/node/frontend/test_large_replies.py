"""A client that keeps reading gets all replies of a long pipeline, within the memory limit."""

import contextlib
import os
import signal
import socket
import ssl

import pytest

from tests.harness.certificates import Authority
from tests.harness.client import Client
from tests.harness.local_replicated import LocalReplicated
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.server.node.frontend.test_large_buffers import (
    PAGE,
    growing_at_most,
    info,
    serving,
    wait_for_unread_output,
)
from tests.server.node.tls import TlsServer

pytestmark = pytest.mark.system

OPTIONS = "--memory-limit", "256mb", "--cache-memory", "8mb"
GROWTH_MAX = 60
JOBS = 400  # of 250 KB
TAKE = ["EVAL", "return redis.call('LPOP', KEYS[1])", "1", "{t}q"]
PUSH = "RPUSH {t}q"
# The command that adds a job, and the one that takes it.
QUEUES = {
    "ZPOPMIN": ("ZADD {t}q 1", "ZPOPMIN {t}q"),
    "LMPOP": (PUSH, "LMPOP 1 {t}q LEFT"),
    "BLMOVE": (PUSH, "BLMOVE {t}q {t}taken LEFT RIGHT 1"),
    "SPOP": ("SADD {t}q", "SPOP {t}q"),
    "XREADGROUP": ("XADD {t}q * job", "XREADGROUP GROUP g c COUNT 1 STREAMS {t}q >"),
    "RESPKV.ONCE": (PUSH, "RESPKV.ONCE {t}worker NUMBER LPOP {t}q"),
    "EVAL": (PUSH, TAKE),
}
READS = [
    "GETRANGE {t}page 1 -1",
    "SET {t}page x NX GET",
    "LINDEX {t}list 2",
    "SORT {t}list BY nosort",
    "ZUNION 1 {t}sorted",
    "XINFO STREAM {t}stream",
    "JSON.GET {t}doc $.text",
    "EVAL_RO return(redis.call('GET',KEYS[1])) 1 {t}page",
]


def job(number):
    return b"%06d" % number + PAGE[:250_000]


def size_of(reply):
    assert not isinstance(reply, Exception), reply
    if isinstance(reply, list):
        return sum(map(size_of, reply))
    return len(reply) if isinstance(reply, bytes) else 0


def assert_delivered(server, client, commands, least_bytes, growth_max=GROWTH_MAX):
    """The client reads only once the server has run as far ahead as it will."""
    with growing_at_most(server, growth_max):
        client.send_all(*commands)
        wait_for_unread_output(server)
        assert sum(size_of(client.reply()) for _ in commands) >= least_bytes
    assert info(server)["evicted_clients"] == 0


@pytest.fixture(scope="module", params=["standalone", "follower", "cluster"])
def node(request, tmp_path_factory):
    with serving(request.param, tmp_path_factory.mktemp("replies"), *OPTIONS) as server:
        yield server


@pytest.mark.parametrize("queue", QUEUES)
def test_a_worker_gets_every_job(node, queue):
    add, take = QUEUES[queue]
    with Client(node.port) as client:
        client.call("DEL", "{t}q", "{t}taken")
        if queue == "XREADGROUP":
            client.call("XGROUP", "CREATE", "{t}q", "g", "0", "MKSTREAM")
        for first in range(0, JOBS, 20):
            client.pipeline(*[[*add.split(), job(at)] for at in range(first, first + 20)])
        takes = [
            take if take is TAKE else take.replace("NUMBER", str(at + 1)) for at in range(JOBS)
        ]
        assert_delivered(node, client, takes, JOBS * len(job(0)))


@pytest.mark.parametrize("read", READS)
def test_a_reader_gets_every_reply(node, read):
    with Client(node.port) as client:
        client.pipeline(
            "DEL {t}list {t}stream",
            ["SET", "{t}page", PAGE],
            ["RPUSH", "{t}list", "a", "b", PAGE, *"c" * 500],
            ["ZADD", "{t}sorted", "1", PAGE],
            ["XADD", "{t}stream", "*", "f", PAGE[:500_000]],
            ["JSON.SET", "{t}doc", "$", b'{"text":"%b"}' % (b"x" * len(PAGE))],
        )
        assert_delivered(node, client, [read] * 150, 150 * (len(PAGE) - 1), 2 * GROWTH_MAX)


@pytest.mark.parametrize("take", ["LPOP {t}q", TAKE])
def test_large_jobs_may_follow_small_ones(tmp_path, take):
    with ServerProcess(tmp_path, *OPTIONS) as server, Client(server.port) as client:
        client.call("RPUSH", "{t}q", *["small"] * 300)
        for number in range(JOBS):
            client.call("RPUSH", "{t}q", job(number))
        client.call("RPUSH", "{t}q", *["small"] * 100_000)
        assert_delivered(server, client, [take] * (300 + JOBS), JOBS * len(job(0)))


def test_a_worker_may_claim_its_queue_in_the_same_pipeline(tmp_path):
    with ServerProcess(tmp_path, *OPTIONS) as server, Client(server.port) as client:
        for number in range(JOBS):
            client.call("RPUSH", "q", job(number))
        takes = ["RENAME q mine", *["LPOP mine"] * JOBS]
        assert_delivered(server, client, takes, JOBS * len(job(0)))


def test_the_replies_of_a_server_command_are_measured(tmp_path):
    with ServerProcess(tmp_path, *OPTIONS) as server, Client(server.port) as client:
        sha = client.call("SCRIPT", "LOAD", b"--" + b"x" * 500_000)
        assert_delivered(server, client, [["SCRIPT", "SHOW", sha]] * 400, 400 * 500_000)


@pytest.mark.parametrize(
    ("read", "limit"), [("GET page", "0"), ("GET page", "256mb"), ("GETRANGE page 1 -1", "256mb")]
)
def test_a_follower_that_lacks_the_value_does_not_build_all_replies(tmp_path, read, limit):
    options = "--memory-limit", limit, "--cluster-election-timeout-ms", "3000"
    with LocalReplicated(tmp_path, *options) as group:
        leader, follower = group.leader(), group.followers()[0]
        with Client(follower.port) as client, growing_at_most(follower, GROWTH_MAX):
            client.call("PING")
            os.kill(follower.process.pid, signal.SIGSTOP)
            try:
                leader.call("SET", "page", PAGE)
                client.send_all(*[read] * 300)
            finally:
                os.kill(follower.process.pid, signal.SIGCONT)
            assert all(client.reply().endswith(PAGE[1:]) for _ in range(300))


def test_replies_that_outgrow_their_estimate_are_encrypted_as_they_are_read(tmp_path):
    authority = Authority(tmp_path)
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(
            TlsServer(tmp_path / "data", authority=authority, own=authority.issue("server"))
        )
        context = ssl.create_default_context(cafile=authority.cert)
        context.load_cert_chain(server.client.cert, server.client.key)
        plain = socket.create_connection(("127.0.0.1", server.tls_port), WAIT_TIMEOUT_SECONDS)
        client = stack.enter_context(
            Client(context.wrap_socket(plain, server_hostname="localhost"))
        )
        client.call("SET", "page", PAGE)
        with growing_at_most(server, GROWTH_MAX):
            client.send_all("RENAME page new", *["GET new"] * 300)
            assert client.reply() == b"OK"
            assert all(client.reply() == PAGE for _ in range(300))


def test_the_default_budget_spares_workers_that_read_their_jobs(tmp_path):
    """A short pipeline is not divided, so together they exceed the memory limit."""
    with contextlib.ExitStack() as stack:
        server = stack.enter_context(ServerProcess(tmp_path, "--memory-limit", "160mb"))
        workers = [stack.enter_context(Client(server.port)) for _ in range(30)]
        for number in range(30 * 16):
            workers[0].call("RPUSH", "q", job(number))
        for worker in workers:
            worker.send_all(*["LPOP q"] * 16)
        taken = [worker.reply() for _ in range(16) for worker in workers]
        assert sorted(taken) == [job(number) for number in range(30 * 16)]
