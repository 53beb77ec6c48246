"""The Sentinel port of real processes: passwords, TLS, limits and +switch-master."""

import contextlib
import subprocess
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from redis.sentinel import Sentinel

from tests.harness.certificates import Authority
from tests.harness.client import InlineClient
from tests.harness.errors import error_of
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.reference_programs import reference_server
from tests.harness.wait import wait_until
from tests.server.node.tls import TlsServer

FAILOVER = "SENTINEL FAILOVER mymaster"
PERMITTED = "NOGOODSLAVE No suitable replica to promote"  # the server has no followers


def connect(port: int) -> InlineClient:
    return InlineClient(SimpleNamespace(port=port))


@pytest.fixture
def port() -> int:
    return listening_port()


@pytest.fixture
def server(tmp_path: Path, port: int) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path / "data", "--sentinel-port", str(port)) as server:
        yield server
    assert "Traceback" not in server.log.read_text()


@pytest.mark.system
def test_who_may_ask_and_who_may_fail_over(server: ServerProcess, port: int) -> None:
    with InlineClient(server) as admin, connect(port) as client:
        assert client(FAILOVER) == PERMITTED
        admin("CONFIG SET requirepass data")
        assert client.pipeline("AUTH wrong", "ROLE") == [b"OK", [b"sentinel", [b"mymaster"]]]
        assert client(FAILOVER).startswith("NOAUTH")
        assert client.pipeline("AUTH other data", FAILOVER)[1].startswith("NOAUTH")
        assert client.pipeline("AUTH data", FAILOVER) == [b"OK", PERMITTED]
        admin("ACL SETUSER default -failover")
        assert client(FAILOVER).startswith("NOPERM")
        logged = [(entry[3], entry[9]) for entry in admin("ACL LOG")]  # the reason and the user
        assert logged == [(b"command", b"default"), (b"auth", b"other"), (b"auth", b"default")]

        admin("CONFIG SET slowlog-log-slower-than 0")
        admin("CONFIG SET sentinel-password sesame")
        assert "sesame" not in str(admin("SLOWLOG GET"))
        assert client("PING") == b"PONG"
        assert client(FAILOVER).startswith("NOAUTH")
    with connect(port) as client:
        for line in ("PING", "SENTINEL MASTERS", "SUBSCRIBE +switch-master", "INFO", "HELLO 3"):
            assert client(line).startswith("NOAUTH")
        assert client("AUTH data").startswith("WRONGPASS")
        assert client.pipeline("AUTH sesame", FAILOVER) == [b"OK", PERMITTED]


@pytest.mark.system
def test_browsers_and_oversized_requests_are_refused(server: ServerProcess, port: int) -> None:
    with connect(port) as client:
        assert client.pipeline("POST / HTTP/1.1", FAILOVER)[0] == "closed"
    with connect(port) as client:
        assert "256 subscriptions" in client("SUBSCRIBE " + " ".join(map(str, range(257))))
        with contextlib.suppress(ConnectionError):
            client.send_all("*1000000", *["$1\r\nx"] * 30_000)
            assert "too big" in client.reply()
            assert client.reply() == "closed"
    with InlineClient(server) as admin, connect(port) as first:
        assert first("PING") == b"PONG"
        admin("CONFIG SET maxclients 1")
        with connect(port) as second:
            assert second.reply() == "ERR max number of clients reached"


@pytest.mark.system
def test_client_with_one_tls_setting_finds_the_master_by_name(tmp_path: Path, port: int) -> None:
    authority = Authority(tmp_path)
    options = ("--sentinel-port", str(port), "--cluster-announce-hostname", "localhost")
    options += ("--cluster-preferred-endpoint-type", "hostname")
    own = authority.issue("server")
    with TlsServer(tmp_path / "data", *options, authority=authority, own=own) as server:
        tls = {"ssl": True, "ssl_ca_certs": authority.cert, "ssl_keyfile": server.client.key}
        tls["ssl_certfile"] = server.client.cert
        sentinel = Sentinel([("localhost", port)], sentinel_kwargs=tls, **tls)
        assert sentinel.discover_master("mymaster") == ("localhost", server.tls_port)
        with sentinel.master_for("mymaster") as master:
            assert master.set("key", "value")
            with connect(port) as plain:
                assert plain("PING") == b"PONG"
                assert plain(FAILOVER).startswith("NOPERM")  # it has shown no certificate
            master.config_set("sentinel-require-tls", "yes")
        with connect(port) as plain:
            assert plain("PING").startswith("DENIED")
        with server.connect(port=port) as secure:
            assert "NOGOODSLAVE" in error_of(lambda: secure.execute_command(*FAILOVER.split()))
        with server.connect(port=port, ssl_certfile=None, ssl_keyfile=None) as anonymous:
            assert error_of(anonymous.ping)
    assert "Traceback" not in server.log.read_text()


@pytest.mark.system
def test_every_node_announces_switches_and_failures_with_the_address_that_it_gives_out(
    tmp_path: Path,
) -> None:
    ports = [listening_port() for _ in range(3)]
    cluster = LocalReplicated(tmp_path, "--cluster-preferred-endpoint-type", "hostname")
    for node, port in zip(cluster.nodes, ports, strict=True):
        node.options += ("--sentinel-port", str(port), "--cluster-announce-hostname", "localhost")
    with cluster, contextlib.ExitStack() as stack:
        subscribers = [stack.enter_context(connect(port)) for port in ports]
        for subscriber in subscribers:
            subscriber("SUBSCRIBE +switch-master")
        old = cluster.leader()
        with connect(ports[cluster.nodes.index(cluster.followers()[0])]) as client:
            assert client(FAILOVER) == b"OK"
        announced = {subscriber.reply()[2] for subscriber in subscribers}
        new = cluster.leader()
        assert announced == {b"mymaster localhost %d localhost %d" % (old.port, new.port)}

        subscribers.pop(cluster.nodes.index(old))
        with connect(ports[cluster.nodes.index(new)]) as watcher:
            watcher("PSUBSCRIBE *")
            text = (
                f"slave localhost:{old.port} localhost {old.port} @ mymaster localhost {new.port}"
            )
            old.kill()
            assert watcher.reply()[2:] == [b"+sdown", text.encode()]
            cluster.start(old)
            assert watcher.reply()[2:] == [b"-sdown", text.encode()]
        subscribers.append(stack.enter_context(connect(ports[cluster.nodes.index(old)])))
        subscribers[-1]("SUBSCRIBE +switch-master")

        new.call("CONFIG", "SET", "cluster-announce-hostname", "moved.invalid")
        announced = {subscriber.reply()[2] for subscriber in subscribers}
        assert announced == {b"mymaster localhost %d moved.invalid %d" % (new.port, new.port)}
        with connect(ports[0]) as client:
            assert client("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")[0] == b"moved.invalid"
        assert cluster.errors_logged() == []


CONVERSATION = """
    PING; NOSUCH a; SENTINEL; SENTINEL NOSUCH; SENTINEL MASTERS; HELLO 3; AUTH; AUTH a b c
    AUTH wrong; AUTH other sesame; HELLO 2 AUTH default wrong; AUTH default sesame
    HELLO x; HELLO 4; HELLO 2 x; PING; PING a; PING a b; ROLE; ROLE a; GET a
    CLIENT; CLIENT ID 1; CLIENT GETNAME; CLIENT SETNAME "a b"; CLIENT SETNAME a; CLIENT GETNAME
    SENTINEL MASTERS a; SENTINEL MASTER a; SENTINEL SLAVES; SENTINEL REPLICAS mymaster
    SENTINEL SENTINELS mymaster; SENTINEL GET-MASTER-ADDR-BY-NAME mymaster
    SENTINEL GET-MASTER-ADDR-BY-NAME a; SENTINEL GET-MASTER-ADDR-BY-NAME; SENTINEL HELP a
    SENTINEL CKQUORUM mymaster; SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *; INFO sentinel
    SENTINEL FAILOVER; SENTINEL FAILOVER a; SENTINEL FAILOVER mymaster; SENTINEL PENDING-SCRIPTS
    SENTINEL FLUSHCONFIG; SENTINEL RESET a; SENTINEL RESET my*
    UNSUBSCRIBE; SUBSCRIBE; SUBSCRIBE a; PSUBSCRIBE b*; PING; PING a; ROLE; SENTINEL MASTERS
    UNSUBSCRIBE; PUNSUBSCRIBE b*; PING
"""


@pytest.mark.reference
def test_replies_are_those_of_redis_sentinel(
    server: ServerProcess, port: int, tmp_path: Path
) -> None:
    def replies(port: int) -> list[tuple[str, object]]:
        lines = [line.strip() for line in CONVERSATION.strip().replace("\n", ";").split(";")]
        with connect(port) as client:
            found = [(line, client(line)) for line in lines]
            return [*found, ("fields", client("SENTINEL MASTER mymaster")[::2])]

    def is_listening() -> bool:
        with contextlib.suppress(OSError), connect(reference_port):
            return True
        return False

    server.ask(b"CONFIG SET sentinel-password sesame")
    reference_port, file = listening_port(), tmp_path / "sentinel.conf"
    file.write_text(
        f"port {reference_port}\nbind 127.0.0.1\nrequirepass sesame\n"
        f"sentinel monitor mymaster 127.0.0.1 {server.port} 1\n"
    )
    command = [reference_server(), file, "--sentinel"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as reference:
        try:
            wait_until(is_listening)
            assert replies(port) == replies(reference_port)
        finally:
            reference.kill()


@pytest.mark.system
def test_the_old_leader_waits_longer_for_a_client_that_polls(tmp_path: Path) -> None:
    """Redisson notices a failover up to a second late, and then closes and resends."""
    cluster = LocalReplicated(tmp_path)
    ports = {node: listening_port() for node in cluster.nodes}
    for node, port in ports.items():
        node.options += ("--sentinel-port", str(port))
    with cluster, contextlib.ExitStack() as stack:
        old = cluster.leader()
        stack.enter_context(connect(ports[old]))("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster")
        writer, popper, staying, named = (stack.enter_context(InlineClient(old)) for _ in range(4))
        named("CLIENT SETINFO lib-name jedis")
        popper.send_all("BLPOP jobs 0")
        staying.send_all("BLPOP others 0")
        wait_until(lambda: old.blocked_clients() == 2)
        named(FAILOVER)
        wait_until(lambda: old.call("ROLE")[0] == b"slave")
        writer.send_all("INCR count")
        assert named.pipeline("RPUSH jobs job", "RPUSH others other") == [1, 1]
        writer.close()
        popper.close()
        assert staying.reply() == [b"others", b"other"]
        assert staying.pipeline("INCR count", "LPOP jobs") == [1, b"job"]
