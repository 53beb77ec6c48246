"""Follows the failback of docs/sites.md in deployments whose old nodes name no survivor."""

import re

import pytest

from tests.harness.wait import wait_until
from tests.manual.test_cluster_examples import examples_in, join_option_in
from tests.manual.test_cluster_examples import operator as operator

pytestmark = pytest.mark.system

SERVER = (
    "respkv server --dir respkv-data --requirepass-file password --cluster-secret-file "
    "cluster-secret --cluster-election-timeout-ms 2000"
)
CLUSTER = "--cluster-enabled yes --cluster-replication-factor {} --cluster-partitions 2"
ALONE = " --cluster-peers 10.0.0.1:6379"
FOUNDERS = '--cluster-peers "10.0.0.1:6379 10.0.0.3:6379"'


def addresses(hosts):
    return " ".join(f"{host}:6379" for host in hosts)


def wait_for_joining(operator, count, at):
    command = f"respkv cluster nodes --host {at}"
    wait_until(lambda: operator.run(command).count("waits") == count)


@pytest.mark.parametrize(
    ("first", "mode", "is_sharded"),
    [
        pytest.param("", "", False, id="grown"),
        pytest.param("", CLUSTER.format(2), True, id="cluster-of-one", marks=pytest.mark.slow),
        pytest.param(FOUNDERS, "", False, id="founders", marks=pytest.mark.slow),
        pytest.param(
            FOUNDERS, CLUSTER.format(4), True, id="cluster-of-founders", marks=pytest.mark.slow
        ),
    ],
)
def test_old_nodes_take_no_write_and_get_all_data(operator, first, mode, is_sharded):
    count = 2 if first else 1
    east, west = ["10.0.0.1", "10.0.0.3"][:count], ["10.0.0.2", "10.0.0.4"][:count]
    operator.run('export RESPKV_REQUIREPASS_FILE="$PWD/password"')
    operator.install(
        f"{SERVER} {mode} --cluster-zone east --bind 10.0.0.1 {first or (mode and ALONE)}"
    )
    operator.run("respkv wait-ready --host 10.0.0.1")
    if not (first or mode):
        operator.run("respkv cluster grow --host 10.0.0.1")
    for host in west:
        operator.install(
            f"{SERVER} {mode} --cluster-zone west --bind {host} --cluster-join 10.0.0.1:6379"
        )
    wait_for_joining(operator, count, east[0])
    operator.run(f"respkv cluster add {addresses(west)} --yes --host 10.0.0.1")
    with operator.client(is_cluster=is_sharded) as client:
        client.set("key", "kept")

    operator.kill(*east)
    (takeover,) = examples_in("sites.md", "Take over")
    output = operator.run(takeover.replace(" --yes", " --yes --accept-loss").splitlines()[0])
    assert re.search(r"removed forever: 127\.0\.0\.11:\d+ \(east\)", output)
    assert re.search(r"add --cluster-join 127\.0\.0\.12:\d+ to its options", output)
    operator.start(*east)
    for host in east:
        assert re.search(r"add --cluster-join 127\.0\.0\.1[24]:\d+ ", operator.last_words(host))
        operator.add_option(host, join_option_in("sites.md"))
        operator.start(host)  # as a supervisor may, between the steps
        assert "serves nothing" in operator.last_words(host)
    operator.lose_data(*east)
    wait_for_joining(operator, count, west[0])
    for host in east:
        assert "waits to join" in operator.run(f"respkv cli -h {host} SET key lost || true")
    (add,) = examples_in("sites.md", "Failback")
    operator.run(add.replace("10.0.0.1:6379", addresses(east)))
    operator.expect_nodes(2 * count)
    with operator.client(is_cluster=is_sharded) as client:
        assert client.get("key") == b"kept"


@pytest.mark.slow
def test_a_grown_server_that_has_lost_its_data_is_replaced(operator):
    first, *others = "10.0.0.3", "10.0.0.1", "10.0.0.2"
    operator.run('export RESPKV_REQUIREPASS_FILE="$PWD/password"')
    operator.install(f"{SERVER} --bind {first}")
    operator.run(f"respkv cli -h {first} SET key kept\nOK")
    operator.run(f"respkv cluster grow --host {first}")
    for host in others:
        operator.install(f"{SERVER} --bind {host} --cluster-join {first}:6379")
    wait_for_joining(operator, 2, first)
    operator.run(f"respkv cluster add {addresses(others)} --host {first}")
    assert "Add --cluster-join" in operator.log_of(first)

    operator.add_option(first, join_option_in("maintenance.md"))
    operator.lose_data(first)
    wait_for_joining(operator, 1, others[0])
    assert "waits to join" in operator.run(f"respkv cli -h {first} SET key lost || true")
    operator.follow("maintenance.md", "A node that has lost its data")
    operator.expect_nodes(3)
    operator.run(f'respkv cli -h {first} GET key\n"kept"')


@pytest.mark.slow
def test_an_old_node_learns_of_the_takeover_by_a_grown_server(operator):
    operator.run('export RESPKV_REQUIREPASS_FILE="$PWD/password"')
    operator.install(f"{SERVER} --bind 10.0.0.2")
    operator.run("respkv cluster grow --host 10.0.0.2")
    operator.install(f"{SERVER} --bind 10.0.0.1 {join_option_in('sites.md')}")
    operator.run("respkv cluster add 10.0.0.1:6379 --yes --host 10.0.0.2")
    operator.kill("10.0.0.1")
    output = operator.run("respkv cluster takeover --yes --accept-loss --host 10.0.0.2")
    operator.start("10.0.0.1")
    for text in (output, operator.last_words("10.0.0.1")):
        assert re.search(r"add --cluster-join 127\.0\.0\.12:\d+ ", text)
