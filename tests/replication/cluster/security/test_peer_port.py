"""Unauthenticated or corrupt traffic on the peer port is refused, logged once, and harmless."""

import contextlib
import json
import random
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from respkv.base.semantics import SEMANTICS
from respkv.data.wire.frames import BODY_BYTES_MAX, FrameSplitter, pack_frame
from respkv.server.network.peer.handshake import NONCE_BYTES, Dialer, Identity
from respkv.server.network.peer.protocol import CHALLENGE, HELLO, PROOF, REFUSAL, WELCOME
from tests.harness.fault_proxy import RECORDED_BYTES, FaultProxy
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

pytestmark = pytest.mark.system

SECRET = "open sesame"
FUZZ_CASES = 600


@dataclass
class ProxiedCluster:
    """Three nodes with keys, whose peer links pass through a proxy."""

    local_cluster: LocalCluster
    proxy: FaultProxy

    def values(self) -> dict[bytes, bytes]:
        """Return the values of all keys."""
        found: dict[bytes, bytes] = {}

        def all_found() -> bool:
            for node in self.local_cluster.nodes:
                keys = node.call("KEYS", "*")
                if isinstance(keys, Exception):  # a leader has changed meanwhile
                    return False
                found.update({key: node.call("GET", key) for key in keys})
            return not any(isinstance(value, Exception) for value in found.values())

        wait_until(all_found)
        return found

    def state(self) -> object:
        """Return the values of all keys, and each node's cluster file."""
        files = [(node.directory / "cluster").read_bytes() for node in self.local_cluster.nodes]
        return self.values(), files


@pytest.fixture(scope="module")
def proxied(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ProxiedCluster]:
    proxy = FaultProxy(3)
    try:
        options = ("--cluster-secret", SECRET)
        with LocalCluster(
            tmp_path_factory.mktemp("local_cluster"), *options, proxy=proxy
        ) as local_cluster:
            for node in local_cluster.nodes:
                for key in local_cluster.keys_led_by(node, 20):
                    assert node.call("SET", key, b"value of " + key) == b"OK"
            yield ProxiedCluster(local_cluster, proxy)
            assert local_cluster.errors_logged() == []
    finally:
        proxy.close()


def identities(local_cluster: LocalCluster) -> list[Identity]:
    found = []
    for node in local_cluster.nodes:
        fields = json.loads((node.directory / "cluster").read_bytes())
        cluster_id = json.loads(fields["genesis"])["cluster_id"]
        found.append(Identity(fields["node_id"], cluster_id, SECRET.encode()))
    return found


def dial(node: LocalNode, identity: Identity, wanted: str, source: str = "127.0.0.1") -> list[int]:
    """Run the peer handshake to its end, and return the kinds of the frames received."""
    dialer = Dialer(identity, wanted, bytes(NONCE_BYTES))
    splitter = FrameSplitter()
    kinds: list[int] = []
    address = ("127.0.0.1", node.bus_port)
    with socket.create_connection(address, WAIT_TIMEOUT_SECONDS, (source, 0)) as connection:
        connection.sendall(pack_frame(HELLO, 0, dialer.hello()))
        while data := connection.recv(65536):
            for kind, _, body in splitter.feed(data):
                kinds.append(kind)
                if kind == CHALLENGE:
                    connection.sendall(pack_frame(PROOF, 0, dialer.proof(body)))
                elif kind == WELCOME:
                    return kinds
    return kinds


@pytest.mark.parametrize(
    ("wrong", "answers", "reason"),
    [
        ({"secret": b"open barley"}, [CHALLENGE, REFUSAL], "wrong cluster secret"),
        ({"cluster_id": "of another"}, [REFUSAL], "wrong cluster id"),
        ({"semantics": SEMANTICS + 1}, [REFUSAL], "wrong protocol version"),
        ({"node_id": "a stranger"}, [REFUSAL], "unexpected node id"),
    ],
    ids=["secret", "cluster id", "version", "node id"],
)
def test_a_wrong_peer_is_refused_and_logged_once(
    proxied: ProxiedCluster, wrong: dict[str, object], answers: list[int], reason: str
) -> None:
    before = proxied.state()
    one, two, _ = identities(proxied.local_cluster)
    node = proxied.local_cluster.nodes[1]
    for _ in range(5):
        assert dial(node, replace_fields(one, wrong), two.node_id) == answers
    lines = [line for line in node.log_text().splitlines() if reason in line]
    assert len(lines) == 1
    assert "sesame" not in node.log_text()
    assert "barley" not in node.log_text()
    assert proxied.state() == before


def test_protected_mode_refuses_a_peer_of_another_host_unless_it_proves_the_secret(
    tmp_path: Path,
) -> None:
    options = ("--cluster-secret", SECRET, "--cluster-secret-optional", "yes")
    with LocalCluster(tmp_path, *options) as local_cluster:
        one, two, _ = identities(local_cluster)
        stopped, node, _ = local_cluster.nodes
        stopped.stop()
        known = json.loads(node.membership_file())["peers"][one.node_id]
        introduction = json.dumps({**known, "runs": []}).encode()

        def is_accepted(secret: str, source: str = "127.0.0.5") -> bool:
            identity = replace_fields(
                one, {"secret": secret.encode(), "introduction": introduction}
            )
            return dial(node, identity, two.node_id, source)[-1] == WELCOME

        assert not is_accepted("")
        assert "127.0.0.5 refused: protected mode" in node.log_text()
        assert is_accepted(SECRET)
        assert is_accepted("", "127.0.0.1")
        assert node.call("CONFIG", "SET", "protected-mode", "no") == b"OK"
        assert is_accepted("")
        local = ("RESPKV.CONFIG", "LOCAL", "protected-mode", "yes", "requirepass", "word")
        assert node.call(*local) == b"OK"
        assert is_accepted("")


def replace_fields(identity: Identity, fields: dict[str, object]) -> Identity:
    known = {
        "node_id": identity.node_id,
        "cluster_id": identity.cluster_id,
        "secret": SECRET.encode(),
    }
    return Identity(**{**known, **fields})  # type: ignore[arg-type]


def fuzzed_input(rng: random.Random, conversations: list[bytes]) -> bytes:
    """Return random bytes, or a recorded conversation that is truncated, corrupted or padded."""
    stream = bytearray(rng.choice(conversations))
    kind = rng.randrange(5)
    if kind == 0:
        return rng.randbytes(rng.randrange(2000))
    if kind == 1:
        return bytes(stream[: rng.randrange(len(stream))])
    if kind == 2:
        for _ in range(rng.randrange(1, 20)):
            stream[rng.randrange(len(stream))] ^= 1 << rng.randrange(8)
    elif kind == 3:
        at = rng.randrange(len(stream))
        stream[at:at] = rng.randbytes(rng.randrange(1, 100))
    elif kind == 4:
        body = rng.randbytes(rng.randrange(200))
        stream[:0] = pack_frame(rng.randrange(9), rng.randrange(3), body)
    return bytes(stream)


def test_fuzzed_input_changes_nothing(proxied: ProxiedCluster) -> None:
    """Each kind of refusal is logged once per address, so the log stays short."""
    key = proxied.local_cluster.key_led_by(proxied.local_cluster.nodes[0])

    def all_links_recorded() -> bool:  # each of the three dials the two others
        assert proxied.local_cluster.at_leader(b"SET", key, b"x" * 999) == b"OK"
        return len(proxied.proxy.conversations) == 6

    wait_until(all_links_recorded)
    assert all(len(stream) == RECORDED_BYTES for stream in proxied.proxy.conversations)
    before = proxied.state()
    rng = random.Random(2026)
    for number in range(FUZZ_CASES):
        node = proxied.local_cluster.nodes[number % 3]
        address = ("127.0.0.1", node.bus_port)
        with socket.create_connection(address, WAIT_TIMEOUT_SECONDS) as connection:
            try:
                connection.sendall(fuzzed_input(rng, proxied.proxy.conversations))
                connection.shutdown(socket.SHUT_WR)
                while connection.recv(65536):
                    pass
            except ConnectionError, BrokenPipeError:
                pass
    assert proxied.state() == before
    for node in proxied.local_cluster.nodes:
        refusals = [line for line in node.log_text().splitlines() if " refused: " in line]
        assert 0 < len(refusals) <= 12


def test_bit_flips_between_nodes_close_connections_and_change_nothing(
    proxied: ProxiedCluster,
) -> None:
    written = 0
    proxied.proxy.flip_bits(0.05)
    try:
        while proxied.proxy.flips < 50:
            # Leaders change when their connections keep closing.
            with contextlib.suppress(LookupError, OSError):
                node = proxied.local_cluster.nodes[written % 3]
                key = proxied.local_cluster.key_led_now(node, f"flipped{written}")
                written += node.call("SET", key, b"value of " + key) == b"OK"
    finally:
        proxied.proxy.flip_bits(0)
    # A corrupt frame length is detected once that many bytes arrive, or after FRAME_SECONDS.
    for node in proxied.local_cluster.nodes:
        assert node.call("PUBLISH", "filler", bytes(BODY_BYTES_MAX)) == 0
    proxied.local_cluster.wait_settled()
    assert written
    for key, value in proxied.values().items():
        assert value in (b"value of " + key, b"x" * 999)


def test_in_protected_mode_another_host_can_only_send_requests_with_the_secret(tmp_path):
    with LocalCluster(tmp_path, "--cluster-secret", SECRET) as local_cluster:

        def reply_to(request: bytes) -> bytes:
            address = "127.0.0.1", local_cluster.nodes[0].port
            with socket.create_connection(address, 30, ("127.0.0.5", 0)) as remote:
                remote.sendall(request + b"\r\nGET a\r\n")
                return remote.makefile("rb").read()

        for request in b"PING", b"AUTH default x", b"HELLO 3 AUTH default x", b"RESET", b"MULTI":
            assert reply_to(request).startswith(b"-DENIED")
        first, second = reply_to(b"RESPKV.FORM STATUS a b c").splitlines()
        assert (b"secret" in first, second[:7]) == (True, b"-DENIED")
