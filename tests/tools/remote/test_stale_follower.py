"""With `replica-reads yes`, no tool concludes anything from the reads of a follower that is cut off.

A follower serves stale reads until it notices that it has lost its leader. The long election
timeout keeps it in that state for all tests. There a tool must wait or fail, so each gets little time.
"""

from collections.abc import Iterator
from contextlib import closing, suppress
from typing import Any, NamedTuple

import httpx
import pytest

import respkv
from respkv.cli.probe import probe
from respkv.tools.migration.errors import ServerUnavailable
from respkv.tools.migration.feed.client import FeedClient
from respkv.tools.migration.feed.destination import Destination
from respkv.tools.migration.feed.mirror import Mirror
from respkv.tools.migration.key_reader import KeyReader
from respkv.tools.migration.server import Server
from respkv.tools.remote import router
from respkv.tools.remote.capacity import count_keys
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable
from respkv.tools.remote.target import Target
from tests.harness.http_server import HttpServer
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

SECONDS = 0.3  # for a reply that must not come
SETUP_SECONDS = 3.0  # the same, on a connection that needs replies before the cut
HOST = "127.0.0.1"


class Stale(NamedTuple):
    """A follower that has only the key `old`, and what was connected to it before the cut."""

    node: Target
    leader: Target
    http: HttpServer
    mirror: Mirror
    copy: Any  # a client of the mirror's destination
    as_destination: Destination
    restricted: RespClient


class Impatient(Server):
    def connect(self, address: tuple[str, int], seconds: float = SETUP_SECONDS) -> RespClient:
        return super().connect(address, seconds)


@pytest.fixture(scope="module")
def stale() -> Iterator[Stale]:
    with (
        respkv.Cluster(replicated=True, replica_reads=True) as cluster,
        respkv.Server() as other,
        pytest.MonkeyPatch.context() as patch,
    ):
        patch.setattr(router, "SOCKET_SECONDS", SETUP_SECONDS)
        leader = cluster.leader_of("old")
        follower = next(each for each in cluster.nodes if each is not leader)
        node, writer = Target(HOST, follower.port, "", 30), leader.client()
        follower.client().config_set("cluster-election-timeout-ms", 60_000)
        writer.execute_command("ACL SETUSER reader on >p ~* +get")
        writer.execute_command("RESPKV.FEED ON __feed__ 100")
        writer.set("old", 1)
        reader = Target(HOST, follower.port, "p", SETUP_SECONDS, user="reader")
        with (
            HttpServer(follower.port) as http,
            closing(FeedClient(node, 30)) as source,
            closing(Destination(Server(Target(HOST, other.port, "")))) as destination,
            closing(Destination(Impatient(node))) as as_destination,
            reader.connect_linearizable() as user,
        ):
            mirror = Mirror(source, destination)
            mirror.catch_up()
            assert user.call("GET", "old") == "1"
            wait_until(lambda: http.ask("/kv/old")[0] == 200)
            cluster.cut(follower)
            writer.mset({"old": 2, "new": 1})
            at_leader = Target(HOST, leader.port, "")
            yield Stale(node, at_leader, http, mirror, other.client(), as_destination, user)
            assert follower.client().get("old") == b"1", "the follower has stopped serving reads"


def test_a_plain_connection_reads_stale_data_and_a_linearizable_one_does_not(stale: Stale) -> None:
    with stale.node.connect() as client:
        assert client.call("GET", "old") == "1"
    node = stale.node.with_timeout(SECONDS)
    with pytest.raises((ErrorReply, Unreachable)), node.connect_linearizable() as client:
        client.call("GET", "old")


def test_a_user_who_may_not_send_readwrite_reads_no_stale_data(stale: Stale) -> None:
    with pytest.raises((ErrorReply, Unreachable)):
        stale.restricted.call("GET", "old")


def test_an_export_catches_up_at_another_node(stale: Stale) -> None:
    stale.mirror.catch_up()
    assert stale.copy.mget("old", "new") == [b"2", b"1"]


def test_the_keys_of_a_target_are_counted_at_another_node(stale: Stale) -> None:
    with closing(router.Router(stale.node, 30)) as nodes:
        assert count_keys(nodes) == 2


def test_a_comparison_and_the_check_of_a_destination_fail(stale: Stale) -> None:
    with closing(KeyReader(Impatient(stale.node))) as reader, pytest.raises(ServerUnavailable):
        reader.missing([b"new"])
    with pytest.raises(ServerUnavailable):
        stale.as_destination.databases()


def test_wait_ready_fails(stale: Stale) -> None:
    assert probe("wait-ready", ["--port", str(stale.node.port), "--timeout", str(SECONDS)]) == 1
    assert probe("wait-ready", ["--port", str(stale.leader.port)]) == 0


def test_http_evaluates_no_precondition_and_no_patch_on_stale_data(stale: Stale) -> None:
    with httpx.Client(base_url=stale.http.address, timeout=SECONDS) as client:
        old = client.get("/kv/old", timeout=30)
        assert old.json() == {"value": 1}  # as `replica-reads` asks
        for request in (
            client.build_request("GET", "/kv/old", headers={"If-None-Match": old.headers["etag"]}),
            client.build_request("PATCH", "/kv/new", json={"value": {"a": 1}}),
            client.build_request("POST", "/kv/new", json={"value": 1}, headers={"If-Match": "*"}),
        ):
            with suppress(httpx.ReadTimeout):
                assert client.send(request).status_code == 503, request
