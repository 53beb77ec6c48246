"""CLUSTER replies match those of a redis-server in a three-node Redis Cluster."""

import re
from collections.abc import Iterator

import pytest

from tests.data.commands.prose import without_prose
from tests.data.commands.reference import ClusterReference, Server, split
from tests.harness.wait import wait_until
from tests.replication.cluster.views import (
    same_view,
    serve_view,
    set_node_timeout,
    three_redis_servers,
)

pytestmark = pytest.mark.reference

Both = tuple[ClusterReference, Server]


@pytest.fixture(scope="module")
def redis_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[list[ClusterReference]]:
    """Three redis-servers in a cluster."""
    with three_redis_servers(tmp_path_factory.mktemp("redis_cluster")) as servers:
        yield servers


@pytest.fixture(scope="module")
def both(
    redis_cluster: list[ClusterReference], tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Both]:
    """The first redis-server, and a respkv server with the same cluster view."""
    ours = serve_view(tmp_path_factory.mktemp("ours"), same_view(redis_cluster))
    yield redis_cluster[0], ours
    ours.close()


def parsed(data: bytes) -> object:
    """Return a reply as (type, value), so that two can be sorted and compared."""
    lines = iter(data.split(b"\r\n"))

    def value() -> object:
        line = next(lines)
        kind, rest = line[:1], line[1:]
        if kind in b"$=" and rest != b"-1":
            text = next(lines)
            while len(text) < int(rest):
                text += b"\r\n" + next(lines)
            return (kind, text)
        if kind in b"*~":
            return (kind, [value() for _ in range(int(rest))])
        if kind == b"%":
            return (kind, [(value(), value()) for _ in range(int(rest))])
        return (kind, rest)

    return value()


def usable(reply: object) -> object:
    """Return the reply with each "?" endpoint replaced by 127.0.0.1."""
    if isinstance(reply, (tuple, list)):
        return type(reply)(usable(item) for item in reply)
    return b"127.0.0.1" if reply == b"?" else reply


def in_order(reply: object) -> object:
    """Return the array sorted, because the order of nodes is unspecified."""
    assert isinstance(reply, tuple)
    return reply[0], sorted(reply[1], key=repr)


@pytest.mark.parametrize("preferred", [b"ip", b"unknown-endpoint"])
@pytest.mark.parametrize("resp", [2, 3])
def test_slots_and_shards(resp: int, preferred: bytes, both: Both) -> None:
    for server in both:
        server.call([b"CONFIG", b"SET", b"cluster-preferred-endpoint-type", preferred])
    theirs, ours = (server.call([b"CLUSTER", b"SLOTS"], resp) for server in both)
    assert ours == theirs
    theirs, ours = (server.call([b"CLUSTER", b"SHARDS"], resp) for server in both)
    assert in_order(parsed(ours)) == in_order(parsed(theirs))
    for server in both:
        server.call([b"CONFIG", b"SET", b"cluster-preferred-endpoint-type", b"ip"])


@pytest.mark.parametrize("resp", [2, 3])
def test_hostnames_are_reported_where_they_are_set(resp: int, both: Both) -> None:
    """Redis reports "?" for a node without a hostname; respkv falls back to the address."""
    for server in both:
        server.call([b"CONFIG", b"SET", b"cluster-preferred-endpoint-type", b"hostname"])
    for command in (b"SLOTS", b"SHARDS"):
        theirs, ours = (parsed(server.call([b"CLUSTER", command], resp)) for server in both)
        assert in_order(ours) == in_order(usable(theirs))
    for server in both:
        server.call([b"CONFIG", b"SET", b"cluster-preferred-endpoint-type", b"ip"])


def nodes_shown(server: Server, resp: int) -> tuple[bytes, list[bytes]]:
    """Return the reply type and the lines of CLUSTER NODES, sorted, without times and epochs."""
    kind, text = parsed(server.call([b"CLUSTER", b"NODES"], resp))  # type: ignore[misc]
    text = text.removeprefix(b"txt:")
    assert text.endswith(b"\n")
    times = re.compile(rb" - \d+ \d+ \d+ ")
    return kind, sorted(times.sub(b" - PING PONG EPOCH ", line) for line in text.splitlines())


@pytest.mark.parametrize("resp", [2, 3])
def test_nodes(resp: int, both: Both) -> None:
    theirs, ours = (nodes_shown(server, resp) for server in both)
    assert ours == theirs


@pytest.mark.parametrize("resp", [2, 3])
def test_info(resp: int, both: Both) -> None:
    texts = []
    for server in both:
        kind, text = parsed(server.call([b"CLUSTER", b"INFO"], resp))  # type: ignore[misc]
        assert (kind == b"=") == (resp == 3)
        by_kind = re.compile(rb"cluster_stats_messages_[a-z]+_(sent|received):\d+\r\n")
        text = re.sub(rb"cluster_slot_migration_.*\n", b"", by_kind.sub(b"", text))  # only Redis
        texts.append(re.sub(rb"(epoch|sent|received):\d+", rb"\1:N", text))
    assert texts[1] == texts[0]


@pytest.mark.parametrize("resp", [2, 3])
def test_links_have_the_same_fields(resp: int, both: Both) -> None:
    found = []
    for server in both:
        kind, links = parsed(server.call([b"CLUSTER", b"LINKS"], resp))  # type: ignore[misc]
        assert kind == b"*"
        shapes = set()
        for kind, fields in links:
            names = fields if kind == b"%" else list(zip(fields[::2], fields[1::2], strict=True))
            shapes.add((kind, tuple((name, value[0]) for name, value in names)))
            assert names[0][1][1] in (b"to", b"from")
        found.append((len(links), shapes))
    assert found[0] == found[1]


@pytest.mark.parametrize(
    "line",
    [
        "CLUSTER", "CLUSTER NOSUCH", "CLUSTER HELP", "CLUSTER HELP x", "CLUSTER MYID",
        "CLUSTER MYID x", "CLUSTER SLOTS x", "CLUSTER SHARDS x", "CLUSTER NODES x",
        "CLUSTER INFO x", "CLUSTER LINKS x", "CLUSTER KEYSLOT", "CLUSTER KEYSLOT a b",
        "CLUSTER KEYSLOT {a}b", "CLUSTER COUNTKEYSINSLOT", "CLUSTER COUNTKEYSINSLOT x",
        "CLUSTER COUNTKEYSINSLOT 16384", "CLUSTER COUNTKEYSINSLOT -1",
        "CLUSTER COUNTKEYSINSLOT 5", "CLUSTER GETKEYSINSLOT 5", "CLUSTER GETKEYSINSLOT 5 x",
        "CLUSTER GETKEYSINSLOT x 5", "CLUSTER GETKEYSINSLOT 5 -1",
        "CLUSTER GETKEYSINSLOT 16384 1", "CLUSTER GETKEYSINSLOT 5 10",
        "CLUSTER GETKEYSINSLOT 5 0", "CLUSTER GETKEYSINSLOT 5 9223372036854775807",
        "CLUSTER FAILOVER FOO", "CLUSTER FAILOVER FORCE x", "CLUSTER REPLICAS x",
        "CLUSTER REPLICAS", "CLUSTER SLAVES x", "CLUSTER COUNT-FAILURE-REPORTS x",
        "CLUSTER COUNT-FAILURE-REPORTS", "CLUSTER MEET", "CLUSTER ADDSLOTS", "CLUSTER SETSLOT 1",
        "READONLY", "READONLY x", "READWRITE", "READWRITE x", "ASKING",
        "ASKING x", "CONFIG SET cluster-port 1", "CONFIG GET cluster-enabled",
        "CONFIG SET cluster-announce-port 70000", "CONFIG SET cluster-announce-hostname a_b",
        "CONFIG SET cluster-preferred-endpoint-type x", "INFO cluster", "SELECT 0",
        "SELECT 1", "SELECT 16", "SELECT -1", "SELECT x", "SELECT 9999999999", "SELECT 0 1",
    ],
)  # fmt: skip
@pytest.mark.parametrize("resp", [2, 3])
def test_replies_and_errors_match_redis(line: str, resp: int, both: Both) -> None:
    theirs, ours = (without_prose(server.call(split(line), resp)) for server in both)
    assert ours == theirs


@pytest.mark.parametrize("resp", [2, 3])
def test_subcommands_about_one_node_match_redis(resp: int, both: Both) -> None:
    own = both[0].call([b"CLUSTER", b"MYID"]).split(b"\r\n")[1]
    for subcommand in (b"REPLICAS", b"SLAVES", b"COUNT-FAILURE-REPORTS"):
        theirs, ours = (server.call([b"CLUSTER", subcommand, own], resp) for server in both)
        assert ours == theirs


def test_keys_in_a_slot(both: Both) -> None:
    for server in both:
        for key in (b"{b}1", b"{b}2", b"other"):  # slot 3300 is the first node's
            server.call([b"SET", key, b"v"])
    for line in ("COUNTKEYSINSLOT 3300", "GETKEYSINSLOT 3300 1", "GETKEYSINSLOT 3300 0"):
        theirs, ours = (server.call([b"CLUSTER", *split(line)]) for server in both)
        assert len(ours) == len(theirs)
    argv = split("CLUSTER GETKEYSINSLOT 3300 10")
    theirs, ours = (in_order(parsed(server.call(argv))) for server in both)
    assert ours == theirs
    for server in both:
        server.call([b"FLUSHALL"])


def test_hello_and_info_report_cluster_mode(both: Both) -> None:
    for server in both:
        hello = server.call([b"HELLO", b"2"])
        assert b"$4\r\nmode\r\n$7\r\ncluster\r\n" in hello
        assert b"redis_mode:cluster\r\n" in server.call([b"INFO", b"server"])


@pytest.mark.parametrize("resp", [2, 3])
def test_the_container_is_described_as_redis_describes_it(resp: int, both: Both) -> None:
    infos = [parsed(server.call(split("COMMAND INFO cluster"), resp)) for server in both]
    theirs, ours = (info[1][0][1][:9] for info in infos)  # type: ignore[index]
    assert ours == theirs
    docs = [without_prose(server.call(split("COMMAND DOCS cluster"), resp)) for server in both]
    theirs, ours = (text.partition(b"subcommands")[0] for text in docs)
    assert ours == theirs


def test_a_node_that_is_down(
    redis_cluster: list[ClusterReference], tmp_path_factory: pytest.TempPathFactory
) -> None:
    view = same_view(redis_cluster)
    view["nodes"][3]["up"] = False
    redis_cluster[2].kill()
    set_node_timeout(redis_cluster[:2], 1000)
    wait_until(lambda: b"master,fail " in redis_cluster[0].call([b"CLUSTER", b"NODES"]))
    set_node_timeout(redis_cluster[:2], 60_000)
    ours = serve_view(tmp_path_factory.mktemp("down"), view)
    try:
        for resp in (2, 3):
            # Redis dials the dead node ten times a second, and shows it as connected meanwhile.
            wait_until(
                lambda resp=resp: nodes_shown(ours, resp) == nodes_shown(redis_cluster[0], resp),
                lambda resp=resp: (
                    f"{nodes_shown(ours, resp)}\n{nodes_shown(redis_cluster[0], resp)}"
                ),
            )
            shards = (
                server.call([b"CLUSTER", b"SHARDS"], resp) for server in (redis_cluster[0], ours)
            )
            # Only the nodes: unlike Valkey, Redis 8.8 lists no slots for a failed one.
            theirs, shown = (
                sorted(repr(shard[-1]) for _, shard in parsed(reply)[1]) for reply in shards
            )
            assert shown == theirs
        for line in (b"cluster_slots_ok:10240\r\n", b"cluster_slots_fail:6144\r\n"):
            assert line in ours.call([b"CLUSTER", b"INFO"])
            assert line in redis_cluster[0].call([b"CLUSTER", b"INFO"])
    finally:
        ours.close()
