"""Replicated mode on real processes: large peer messages, and the HTTP client list."""

from collections.abc import Iterator

import pytest
import redis

from tests.harness.http_server import HttpServer
from tests.harness.local_cluster import LocalNode
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalReplicated]:
    options = ("--cluster-hold-ms", "60000")  # a loaded machine may cause an election
    with LocalReplicated(tmp_path_factory.mktemp("one-server"), *options) as server:
        yield server


def one_connection(node: LocalNode, **options: object) -> redis.Redis:
    return redis.Redis(
        port=node.port,
        socket_timeout=WAIT_TIMEOUT_SECONDS,
        single_connection_client=True,
        **options,
    )


def listed(client: redis.Redis, **options: object) -> dict[int, dict[str, str]]:
    """Return the lines of CLIENT LIST by id, asserting that the ids are unique."""
    lines = client.client_list(**options)
    found = {int(line["id"]): line for line in lines}
    assert len(found) == len(lines)
    return found


def test_the_list_of_all_clients_may_be_long(server: LocalReplicated) -> None:
    names = ["n" * 200_000 + str(node.port) for node in server.nodes]
    clients = [
        one_connection(node, client_name=name)
        for node, name in zip(server.nodes, names, strict=True)
    ]
    for client in clients:
        client.ping()
    for client in clients:
        assert {line["name"] for line in listed(client).values()}.issuperset(names)
    for client in clients:
        client.close()


def test_the_http_client_list_covers_all_nodes(server: LocalReplicated) -> None:
    clients = [one_connection(node, client_name="on-the-page") for node in server.nodes]
    ids = [client.client_id() for client in clients]
    with HttpServer(server.nodes[0].port) as http:
        http.wait_healthy()
        rows = [row for row in http.get("/diagnose/clients") if row["name"] == "on-the-page"]
        assert sorted(row["id"] for row in rows) == sorted(ids)
        for row in rows:
            assert http.ask(f"/diagnose/clients/{row['node']}/{row['id']}", "DELETE")[0] == 200
    assert not set(ids) & set(listed(server.clients[0]))


def test_large_values_pass_through_every_node(server: LocalReplicated) -> None:
    for client in server.clients:
        value = b"x" * (3 << 20)
        with client.pipeline(transaction=False) as pipeline:
            assert pipeline.set("large", value).append("large", "y").strlen("large").execute() == [
                True,
                len(value) + 1,
                len(value) + 1,
            ]
