"""The servers of the training: each mode, with and without an fsync for every write.

Each has a `dir`, so that it is shut down and not killed: a process writes its profile at exit.
"""

import shutil
import socket
import ssl
import tempfile
from functools import partial
from importlib.util import find_spec
from pathlib import Path

import respkv
from bench.training import load
from respkv.cli.dev_certificates import DevCertificates
from respkv.data.keyspace.slots import slot_of
from tests.harness.client import Client
from tests.harness.ports import listening_port
from tests.harness.proxy_process import ProxyProcess

UNITS = 64
TIMEOUT_SECONDS = 120
ELECTION_TIMEOUT_MS = 3_000  # instrumented nodes are slow


def train(repeats: int) -> None:
    """Run the whole training; its length is proportional to `repeats`."""
    with tempfile.TemporaryDirectory() as scratch:
        for policy in ("always", "everysec"):
            for mode in (_standalone, _replicated, _cluster):
                mode(Path(scratch, policy + mode.__name__), policy, UNITS * repeats)
        with (
            respkv.Server(
                dir=Path(scratch, "data"), appendfsync="everysec", enable_debug_command="yes"
            ) as server,
            _connect(server.port) as client,
        ):
            load.run_short_commands(client, repeats=2_000)  # enough to be listed as hot
            load.run_new_connections(partial(_connect, server.port), repeats=200)
            load.run_every_command(client, size=10, repeats=10 * repeats)
            load.run_every_command(client, size=600, repeats=1)  # too large for packed forms
            if find_spec("numpy"):  # the extra `search`, which an isolated build lacks
                load.run_searches(client, repeats=700)
            load.run_many_keys(client)
            load.send(client, ["CONFIG SET cache-memory 1mb"])
            load.run_beyond_cache(client, keys=2_000 * repeats)
            load.run_medium_collections(client)
            load.send(client, ["DEBUG PAGE-LIMITS 256 4096"])
            load.run_backlogs(client, jobs=2_500 * repeats)
        _proxied(Path(scratch, "proxied"), UNITS * repeats)
        _with_feed_and_eviction(Path(scratch, "always_standalone"), UNITS * repeats // 2)
        if shutil.which("openssl"):
            _tls(Path(scratch), UNITS * repeats // 2)


def _connect(port: int) -> Client:
    return Client(port, TIMEOUT_SECONDS)


def _standalone(directory: Path, policy: str, units: int) -> None:
    with respkv.Server(dir=directory, appendfsync=policy) as server:
        connect = partial(_connect, server.port)
        load.run_workloads([connect], lambda _: 0, 3 * units)
        load.run_blocked(connect, 2 * units)


def _with_feed_and_eviction(used_directory: Path, units: int) -> None:
    """Begins by recovering what an earlier server wrote."""
    with respkv.Server(dir=used_directory) as server, _connect(server.port) as client:
        [stream] = client.call("RESPKV.FEED", "STREAMS")
        load.send(client, [f"RESPKV.FEED ON {stream.decode()} 1000"])
        load.run_workloads([partial(_connect, server.port)], lambda _: 0, units)
        load.send(client, ["FLUSHALL", "CONFIG SET maxmemory 1mb maxmemory-policy allkeys-lru"])
        load.run_beyond_cache(client, keys=20 * units)


def _three_nodes(directory: Path, policy: str, replicated: bool) -> respkv.Cluster:
    return respkv.Cluster(
        dir=directory,
        replicated=replicated,
        appendfsync=policy,
        cluster_election_timeout_ms=ELECTION_TIMEOUT_MS,
    )


def _replicated(directory: Path, policy: str, units: int) -> None:
    with _three_nodes(directory, policy, replicated=True) as cluster:
        leader = cluster.leader_of("key").port
        follower = next(node.port for node in cluster.nodes if node.port != leader)
        everywhere = [partial(_connect, node.port) for node in cluster.nodes]
        load.run_workloads([partial(_connect, leader)], lambda _: 0, units // 2)
        load.run_workloads(everywhere, lambda key: slot_of(key) % len(everywhere), units)
        load.run_blocked(partial(_connect, follower), units // 2)


def _proxied(directory: Path, units: int) -> None:
    """Trains the proxy, and the tickets of the leader and of a follower."""
    with _three_nodes(directory, "always", replicated=True) as cluster:
        leader = cluster.leader_of("key").port
        follower = next(node.port for node in cluster.nodes if node.port != leader)
        for port, share in (leader, units), (follower, units // 2):
            with ProxyProcess(directory, [port]) as proxy:
                connect = partial(_connect, proxy.port)
                load.run_through_proxy(connect, share)
                load.run_new_connections(connect, share)
                load.run_blocked(connect, share // 2)
                with connect() as client:
                    load.send(client, ["FLUSHALL", "ACL DELUSER app"])
                if proxy.metric("pins_total"):
                    raise RuntimeError(f"pinned connections use no tickets:\n{proxy.log_text()}")


def _cluster(directory: Path, policy: str, units: int) -> None:
    with _three_nodes(directory, policy, replicated=False) as cluster:
        ports = [node.port for node in cluster.nodes]
        with _connect(ports[0]) as client:
            leaders = {
                slot: ports.index(leader[1])
                for first, last, leader, *_ in client.call("CLUSTER", "SLOTS")
                for slot in range(first, last + 1)
            }
        nodes = [partial(_connect, port) for port in ports]
        load.run_workloads(nodes, lambda key: leaders[slot_of(key)], units)
        load.run_blocked(nodes[leaders[slot_of(b"{b}")]], units // 2)


def _tls(scratch: Path, units: int) -> None:
    authority = Path(DevCertificates(str(scratch)).ca_file)
    context = ssl.create_default_context(cafile=authority)
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    port = listening_port()

    def connect() -> Client:
        link = socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        return Client(context.wrap_socket(link, server_hostname="localhost"))

    with respkv.Server(
        dir=scratch / "encrypted",
        tls_port=port,
        tls_cert_file=authority.with_name("node.crt"),
        tls_key_file=authority.with_name("node.key"),
        tls_auth_clients="no",
    ):
        load.run_workloads([connect], lambda _: 0, units)
