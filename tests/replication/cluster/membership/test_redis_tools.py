"""`redis-cli --cluster` creates, grows and shrinks a cluster of real processes."""

import json
import shutil
import subprocess
import sys
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import redis

from tests.harness.certificates import Authority
from tests.harness.local_cluster import LONG_ELECTION_TIMEOUT, SECRET
from tests.harness.process import ServerProcess
from tests.harness.reference_programs import peer_server, redis_7_server
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.reference

TOOLS = {
    "redis-7.0": lambda: Path(redis_7_server()).with_name("redis-cli"),
    "redis-8.8": lambda: Path(peer_server("redis-8")).with_name("redis-cli"),
    "valkey-9.1": lambda: Path(peer_server("valkey")).with_name("valkey-cli"),
}
USUAL = "--cluster-enabled yes --cluster-config-file nodes.conf --cluster-node-timeout 5000 --appendonly yes"
PASSWORD = "--requirepass", "word", "--masterauth", "word"


class NewNode(ServerProcess):
    """A server with Redis' usual cluster options, and a client's options to reach it."""

    def __init__(self, directory, *options, host="127.0.0.1", **client):
        super().__init__(directory, *USUAL.split(), *LONG_ELECTION_TIMEOUT, *options)
        self.host, self.client = host, client

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    def call(self, *words):
        with redis.Redis(self.host, self.port, protocol=2, **self.client) as client:
            connection = client.connection_pool.get_connection()
            connection.send_command(*words)
            return connection.read_response()

    def lines(self):
        return self.call("CLUSTER", "NODES").decode().splitlines()

    def _answers(self):
        logged = self.log.read_bytes()[self._log_from :]
        return b"in no cluster yet" in logged or b"ready on" in logged


@pytest.fixture
def new_nodes(tmp_path):
    """A function that prepares nodes. They are stopped after the test."""
    with ExitStack() as stack:
        made = []

        def make(count, *options, **others):
            for _ in range(count):
                node = NewNode(tmp_path / f"node-{len(made)}", *options, **others)
                made.append(stack.enter_context(closing(node)))
            return made[-count:]

        yield make
        assert not any("Traceback" in node.log_text() for node in made)


def start(nodes):
    for node in nodes:
        node.launch()
    for node in nodes:
        node.wait_ready()
    return nodes


def run(*words):
    return subprocess.run(
        list(map(str, words)),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=WAIT_TIMEOUT_SECONDS,
    )


def run_ok(*words):
    done = run(*words)
    assert done.returncode == 0, done.stdout
    return done.stdout


def respkv(node, *words):
    return sys.executable, "-m", "respkv", *words, "--port", node.port


def create(tool, nodes, *options):
    addresses = [node.address for node in nodes]
    return TOOLS[tool](), *options, "--cluster", "create", *addresses, "--cluster-yes"


def wait_settled(tool, node):
    """The tools change nothing unless all nodes show the same slots."""
    check, agreed = (TOOLS[tool](), "--cluster", "check", node.address), []

    def is_settled():
        is_moving = json.loads(node.call("RESPKV.MEMBERS"))["moving"]
        agreed.append(
            not is_moving and run(*check).returncode == 0 and node.call("CLUSTER", "SLOTS")
        )
        return agreed[-1] and agreed[-5:] == agreed[-1:] * 5

    wait_until(is_settled, node.log_text)


def assert_one_cluster(nodes, lock="lock"):
    holders = 0
    for node in nodes:
        wait_until(lambda at=node: b"cluster_state:ok" in at.call("CLUSTER", "INFO"), node.log_text)
        assert len(node.lines()) == len(nodes)
        with redis.RedisCluster(node.host, node.port, **node.client) as client:
            holders += bool(client.set(lock, node.port, nx=True))
            assert all(client.set(f"key:{at}", at) for at in range(20))
    assert holders == 1


@pytest.mark.parametrize("tool", TOOLS)
@pytest.mark.parametrize(("count", "replicas"), [(3, 0), (6, 1)])
def test_create_makes_one_cluster_of_all_nodes(new_nodes, tool, count, replicas):
    nodes = start(new_nodes(count))
    output = run_ok(*create(tool, nodes), "--cluster-replicas", replicas)
    assert "All 16384 slots covered" in output
    assert_one_cluster(nodes)
    again = run(*create(tool, nodes))
    assert (again.returncode, "is not empty" in again.stdout) == (1, True)


@pytest.mark.parametrize("tool", TOOLS)
def test_add_node_and_del_node_after_a_drain(new_nodes, tool):
    *nodes, master, replica = start(new_nodes(5))
    first, program = nodes[0], (TOOLS[tool](), "--cluster")
    run_ok(*create(tool, nodes))
    first.call("FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function() end)")
    as_replica = "--cluster-replica" if tool.startswith("valkey") else "--cluster-slave"
    for node, options in ((master, ()), (replica, (as_replica,))):
        wait_settled(tool, first)
        run_ok(*program, "add-node", node.address, first.address, *options)
        node.wait(lambda at=node: "ready on" in at.log_text())
    run_ok(*respkv(first, "cluster", "drain", master.address, "--yes"))
    wait_settled(tool, first)
    with pytest.raises(redis.ResponseError, match="respkv cluster remove"):
        master.call("CLUSTER", "RESET")
    run_ok(*program, "del-node", first.address, master.call("CLUSTER", "MYID").decode())
    assert master.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    assert len(replica.call("FUNCTION", "LIST")) == 1
    assert_one_cluster([*nodes, replica])


def test_a_node_that_has_lost_its_directory_waits_and_returns_by_forget_and_meet(new_nodes):
    first, _, lost = nodes = start(new_nodes(3))
    run_ok(*create("valkey-9.1", nodes))
    assert_one_cluster(nodes)
    old_id = lost.call("CLUSTER", "MYID")
    lost.kill()
    shutil.rmtree(lost.directory)
    lost.start()
    with pytest.raises(redis.exceptions.ClusterDownError):
        lost.call("SET", "lock", "taken again")
    assert first.call("CLUSTER", "MEET", lost.host, lost.port) == b"OK"
    lost.wait(lambda: len(first.lines()) == 4)
    assert first.call("CLUSTER", "FORGET", old_id) == b"OK"
    wait_settled("valkey-9.1", first)
    assert_one_cluster(nodes, "second lock")


@pytest.mark.parametrize("has_password", [False, True])
def test_the_options_and_health_checks_of_a_compose_file_work(new_nodes, has_password):
    options = (
        "--bind 0.0.0.0 --protected-mode no --cluster-preferred-endpoint-type hostname".split()
    )
    options += ["--cluster-announce-hostname", "localhost", *(*PASSWORD, *SECRET) * has_password]
    nodes = new_nodes(3, *options, host="localhost", password="word" if has_password else None)
    for node, host in zip(nodes, ("localhost", "127.0.0.1"), strict=False):
        node.options += ("--cluster-announce-ip", host, "--cluster-announce-port", f"{node.port}")
        node.options += ("--cluster-announce-bus-port", f"{node.port + 10_000}")
    first, login = start(nodes)[0], ("-a", "word") * has_password
    assert "PONG" in run_ok(TOOLS["valkey-9.1"](), *login, "-p", first.port, "ping")
    assert run_ok(*respkv(first, "healthcheck")).startswith("alive")
    assert run(*respkv(first, "healthcheck", "--ready")).returncode == 1
    run_ok(*create("valkey-9.1", nodes, *login))
    assert_one_cluster(nodes)
    assert [node.stop() for node in nodes] == [0] * 3
    assert_one_cluster(start(nodes), "second lock")


def test_create_fails_with_the_advice_if_a_password_lacks_a_secret(new_nodes):
    nodes = start(new_nodes(3, *PASSWORD))
    done = run(*create("redis-8.8", nodes, "-a", "word"))
    assert (done.returncode, "--cluster-secret-file" in done.stdout) == (1, True)


def test_create_works_with_tls_alone(new_nodes, tmp_path):
    authority = Authority(tmp_path)
    issued = authority.issue("node")
    files = "--tls-cert-file", issued.cert, "--tls-key-file", issued.key
    nodes = new_nodes(
        3,
        *(*files, "--tls-ca-cert-file", str(authority.cert), "--tls-cluster", "yes", "--port", "0"),
        ssl=True,
        ssl_ca_certs=str(authority.cert),
        ssl_certfile=issued.cert,
        ssl_keyfile=issued.key,
    )
    for node in nodes:
        node.options += ("--tls-port", str(node.port))
    tls = "--tls", "--cacert", authority.cert, "--cert", issued.cert, "--key", issued.key
    run_ok(*create("redis-7.0", start(nodes), *tls))
    assert_one_cluster(nodes)


def test_nodes_follow_each_other_to_new_ip_addresses(new_nodes):
    nodes = new_nodes(3)

    def start_at(moving, *numbers):
        for node, number in zip(moving, numbers, strict=True):
            node.close()
            node.host, node.port = f"127.0.0.{number}", nodes[0].port
            node.options += ("--bind", node.host)
        start(moving)

    def wait_until_announced():
        expected = {node.address for node in nodes}
        for node in nodes:
            wait_until(
                lambda at=node: {line.split()[1].split("@")[0] for line in at.lines()} == expected,
                lambda at=node: "\n".join([*at.lines(), at.log_text()]),
            )

    start_at(nodes, 11, 12, 13)
    run_ok(*create("redis-8.8", nodes))
    for moving, numbers in ((nodes[2:], (14,)), (nodes, (12, 14, 11))):
        start_at(moving, *numbers)
        wait_until_announced()
        assert_one_cluster(nodes, f"lock of {numbers}")
