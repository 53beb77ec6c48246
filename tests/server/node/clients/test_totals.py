"""INFO's running totals agree with CLIENT LIST, whatever the clients have done."""

from contextlib import ExitStack
from random import Random

import pytest

from tests.harness.client import InlineClient
from tests.harness.process import ServerProcess
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until

INPUTS = (
    *("SUBSCRIBE a", "SUBSCRIBE b c", "UNSUBSCRIBE b", "UNSUBSCRIBE", "PSUBSCRIBE p*", "RESET"),
    *("WATCH a b", "WATCH c", "UNWATCH", "MULTI", "SET a 1", "EXEC", "DISCARD", "PUBLISH a x"),
    *("BLPOP q 0\r\nGET a", "BLPOP q r 100", "RPUSH q 1", "RPUSH r 1", "HELLO 3"),
    *("CLIENT TRACKING ON BCAST PREFIX x", "CLIENT TRACKING OFF", "QUIT"),
    "CLIENT KILL NAME other",
    *("CLIENT SETNAME respkv-top", "CLIENT SETNAME other", "SET b " + "x" * 20_000),
)


def fields_of(observer: InlineClient) -> dict[str, str]:
    lines = observer("INFO clients memory activity").decode().split("\r\n")
    return dict(line.split(":", 1) for line in lines if ":" in line)


def differences(observer: InlineClient) -> dict[str, tuple[int, int]]:
    lines = observer("CLIENT LIST").decode().splitlines()
    port = observer("CLIENT INFO").split()[2].decode()
    listed = [dict(word.split("=", 1) for word in line.split()) for line in lines if port in line]
    expected = {
        "connected_clients": len(listed),
        "blocked_clients": sum("b" in each["flags"] for each in listed),
        "pubsub_clients": sum("P" in each["flags"] for each in listed),
        "watching_clients": sum(each["watch"] != "0" for each in listed),
        "http_clients": sum(each["name"] == "respkv-top" for each in listed),
        "mem_clients_normal": sum(int(each["tot-mem"]) for each in listed),
    }
    found = {name: int(text) for name, text in fields_of(observer).items() if name in expected}
    return {name: (found[name], expected[name]) for name in found if found[name] != expected[name]}


@pytest.mark.parametrize(
    "deployment",
    [SimulatedServer, pytest.param(SimulatedReplicatedCluster, marks=pytest.mark.slow)],
)
def test_the_totals_follow_random_clients(deployment) -> None:
    rng = Random(1)
    with deployment() as cluster, ExitStack() as stack:
        node = next(
            (each for each in cluster.nodes if each is not cluster.leader()), cluster.leader()
        )
        observer, *clients = [stack.enter_context(InlineClient(node)) for _ in range(6)]
        for _ in range(80):
            at = rng.randrange(len(clients))
            lines = "".join([line + "\r\n" for line in rng.sample(INPUTS, rng.choice([1, 1, 3]))])
            try:
                clients[at].send_bytes(lines.encode()[: rng.choice([None, None, None, -2])])
                is_open = rng.random() > 0.1
            except ConnectionError:
                is_open = False
            if not is_open:
                clients[at].close()
                clients[at] = stack.enter_context(InlineClient(node))
            cluster.advance(0.02)
            assert not differences(observer)


def test_blocked_and_watched_keys_count_once_until_their_last_client_leaves() -> None:
    names = "total_blocking_keys", "total_blocking_keys_on_nokey", "clients_in_timeout_table"
    with SimulatedServer() as cluster, InlineClient(cluster.leader()) as observer:
        observer("XGROUP CREATE s g 0 MKSTREAM")
        clients = [InlineClient(cluster.leader()) for _ in range(3)]
        clients[0].send_all("WATCH a b", "XREADGROUP GROUP g c BLOCK 0 STREAMS s >")
        clients[1].send_all("WATCH b", "BLPOP q r 100")
        clients[2].send_all("BLPOP r 100")
        for client, expected in zip(clients, ["3122", "2021", "1010"], strict=True):
            cluster.advance(0.2)
            fields = fields_of(observer)
            assert [fields[name] for name in (*names, "total_watched_keys")] == list(expected)
            client.close()


def test_unread_output_counts_until_it_is_read(server: ServerProcess) -> None:
    with InlineClient(server) as observer, InlineClient(server) as subscriber:
        subscriber("SUBSCRIBE totals")
        before = int(fields_of(observer)["mem_clients_normal"])
        sent = 0
        while fields_of(observer)["respkv_slow_subscribers"] == "0":
            assert observer.call("PUBLISH", "totals", bytes(1 << 20)) == 1
            sent += 1
        assert int(fields_of(observer)["mem_clients_normal"]) > before + (1 << 19)
        subscriber.replies(sent)
        wait_until(lambda: int(fields_of(observer)["mem_clients_normal"]) <= before)
        assert fields_of(observer)["respkv_slow_subscribers"] == "0"
