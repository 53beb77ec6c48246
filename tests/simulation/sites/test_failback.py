"""Old nodes return with empty directories, and never found a second deployment."""

import re

import pytest

from respkv.replication.cluster.replacements import joined_node_number
from respkv.testing.simulation.machines import addresses_of
from tests.simulation.sites.two_sites import TwoSites, node_id, parsed

MODES = pytest.mark.parametrize("factor", [0, 2], ids=["replicated", "cluster"])


def lose_site(sites):
    """Let b take over, and return the address that the old nodes' last log lines give."""
    assert sites.ask(sites.a[0], "SET", "key", "kept") == b"OK"
    for node in sites.a:
        node.kill()
    sites.take_over()
    lines = [node.launch_until_exit() for node in sites.a]
    return re.search(r"--cluster-join (\S+)", lines[0])[1]


def start_empty(sites, node):
    node.kill()
    node.machine.disk = type(node.machine.disk)(node.machine.rng)
    node.launch()
    new_id = node.machine.discovery.membership.node_id
    sites.cluster._network.machine_of[joined_node_number(new_id)] = node.machine.id
    return new_id


def assert_no_writes(sites, nodes):
    sites.wait(5)
    assert [node.machine.discovery.membership.initial_cluster for node in nodes] == [None] * len(
        nodes
    )
    assert not any(node.machine.booted for node in nodes)


def add(sites, nodes):
    survivor = sites.b[0]
    for node in nodes:
        new_id = node.machine.discovery.membership.node_id
        sites.until(
            "it is added",
            lambda at=new_id: isinstance(survivor.call("RESPKV.MEMBERS", "ADD", at), bytes),
        )
    for node in nodes:
        assert sites.ask(node, "GET", "key") == b"kept"


@MODES
@pytest.mark.parametrize("peers", ["", addresses_of(2), addresses_of(4)], ids=["no", "old", "all"])
def test_old_nodes_fail_back_together_whatever_peers_they_name(factor, peers):
    with TwoSites("aabb", factor=factor) as sites:
        survivor = lose_site(sites)
        for node in sites.a:
            node.machine.options |= {"cluster-peers": peers, "cluster-join": survivor}
            assert "has taken over" in node.launch_until_exit()  # a restart between the steps
            start_empty(sites, node)
        assert_no_writes(sites, sites.a)
        add(sites, sites.a)


@MODES
@pytest.mark.parametrize("forgotten", [0, 1])
def test_an_old_founder_without_the_option_founds_nothing_with_one_that_has_it(factor, forgotten):
    with TwoSites("aabb", factor=factor) as sites:
        survivor = lose_site(sites)
        other = sites.a[forgotten]
        for node in sites.a:
            node.machine.options["cluster-peers"] = addresses_of(2)
            node.machine.options["cluster-join"] = "" if node is other else survivor
            start_empty(sites, node)
        assert_no_writes(sites, sites.a)
        assert f"--cluster-join {survivor}" in other.machine.bootstrap_error
        other.kill()
        other.machine.options["cluster-join"] = survivor
        other.launch()
        add(sites, sites.a)


@MODES
def test_waiting_nodes_that_restart_with_their_old_options_keep_waiting(factor):
    with TwoSites("aabb", factor=factor) as sites:
        survivor = lose_site(sites)
        sites.cut()
        for node in sites.a:
            node.machine.options |= {"cluster-peers": addresses_of(2), "cluster-join": survivor}
            start_empty(sites, node)
        for node in sites.a:
            node.kill()
            del node.machine.options["cluster-join"]
            node.launch()
        assert_no_writes(sites, sites.a)
        sites.heal()
        add(sites, sites.a)
        for node in sites.a:  # as members, they no longer need the option
            node.kill()
            node.launch()
            assert sites.ask(node, "GET", "key") == b"kept"


def test_an_old_directory_gives_the_steps_whatever_the_options_name():
    with TwoSites("ab") as sites:
        survivor, (old,) = lose_site(sites), sites.a
        old.machine.options |= {"cluster-peers": "", "cluster-join": "added-later:7009"}
        assert f"first add --cluster-join {survivor} " in old.launch_until_exit()


def test_a_joining_node_keeps_its_name_in_cluster_peers():
    with TwoSites("ab") as sites:
        survivor, (old,) = lose_site(sites), sites.a
        name = f"east.example:{old.port}"
        old.machine.options |= {"cluster-peers": f"{name} {survivor}", "cluster-join": survivor}
        start_empty(sites, old)
        waiting = sites.until(
            "it asks", lambda: parsed(sites.b[0].call("RESPKV.MEMBERS"))["waiting"]
        )
        assert [each["address"] for each in waiting] == [name]


@pytest.mark.parametrize("factor", [0, 3], ids=["replicated", "cluster"])
@pytest.mark.parametrize("peers", ["", addresses_of(1), addresses_of(3)], ids=["no", "own", "all"])
def test_a_node_that_has_lost_its_data_is_replaced_whatever_peers_it_names(factor, peers):
    with TwoSites("abb", factor=factor) as sites:
        (lost,), member = sites.a, sites.b[0]
        old_id = node_id(lost)
        assert sites.ask(lost, "SET", "key", "kept") == b"OK"
        lost.machine.options |= {"cluster-peers": peers, "cluster-join": f"127.0.0.1:{member.port}"}
        new_id = start_empty(sites, lost)
        assert_no_writes(sites, [lost])
        assert f"--with {new_id}" in lost.machine.bootstrap_error
        assert isinstance(sites.ask(member, "RESPKV.MEMBERS", "REPLACE", old_id, new_id), bytes)
        assert sites.ask(lost, "GET", "key") == b"kept"
