"""A password needs a cluster secret, since otherwise any node gets the data."""

import json
from pathlib import Path

import pytest

from respkv.base.semantics import SEMANTICS
from tests.harness.dev_cluster import DevCluster
from tests.harness.local_cluster import SECRET
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess
from tests.harness.releases import unpack
from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.harness.wait import wait_until
from tests.replication.cluster.membership.admin import address, cluster_cli
from tests.replication.cluster.security.test_passwords import KINDS, restart

NO_SECRET = ("--cluster-secret", "")
OPTIONAL = ("--cluster-secret-optional", "yes")
ADVICE = "openssl rand -hex 32 > cluster-secret"
CLOSING = ["CONFIG SET requirepass word", "ACL SETUSER default >word"]


def ask(node, line):
    return node.pipeline("AUTH word", line)[1]


def waiting(member):
    return json.loads(ask(member, "RESPKV.MEMBERS"))["waiting"]


def has_alarm(node):
    return b"alarm_no_secret:" in ask(node, "INFO respkv")


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("cure", [{"cluster-secret": "s"}, {"cluster-secret-optional": "yes"}])
def test_founders_with_a_password_wait_for_a_secret(kind, cure):
    with kind(*NO_SECRET) as cluster:
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            restart(node, "word", empty=True)
        cluster.advance(2)
        for node in cluster.nodes:
            assert not node.machine.booted
            assert ADVICE in node.machine.bootstrap_error
        for node in cluster.nodes:
            node.machine.options |= cure
            restart(node, "word")
        wait_until(lambda: all(node.machine.booted for node in cluster.nodes))
        cluster.advance(2)
        assert not any(map(has_alarm, cluster.nodes))


@pytest.mark.parametrize("careless", range(3))
def test_a_founder_that_needs_no_secret_does_not_get_the_others_to_bootstrap(careless):
    with SimulatedReplicatedCluster(*NO_SECRET) as cluster:
        stranger = cluster.nodes[careless]
        stranger.machine.options["cluster-secret-optional"] = "yes"
        for node in cluster.nodes:
            node.kill()
        for node in cluster.nodes:
            restart(node, "other" if node is stranger else "word", empty=True)
        cluster.advance(2)
        assert not any(node.machine.booted for node in cluster.nodes)
        assert ADVICE in stranger.machine.bootstrap_error


@pytest.mark.parametrize("closing", CLOSING)
@pytest.mark.parametrize("option", ["cluster-peers", "cluster-join"])
@pytest.mark.parametrize("password", ["word", ""])
def test_a_node_joins_a_cluster_with_a_password_only_if_the_secret_is_optional(
    closing, option, password
):
    with SimulatedReplicatedCluster(*NO_SECRET) as cluster:
        new, member, _ = cluster.nodes
        assert member.pipeline(closing) == [b"OK"]
        new.machine.options[option] = new.machine.options.pop("cluster-peers")
        restart(new, password, empty=True)
        cluster.advance(3)
        assert ADVICE in new.machine.bootstrap_error
        assert not waiting(member)
        new.machine.options |= {"cluster-secret": "new", "cluster-secret-optional": "yes"}
        restart(new, password)
        wait_until(lambda: waiting(member))


@pytest.mark.parametrize(("count", "auto_join"), [(1, "no"), (3, "yes")])
def test_a_member_refuses_joining_nodes_if_it_is_alone_or_would_add_any(count, auto_join):
    options = (*NO_SECRET, "--cluster-auto-join", auto_join)
    with SimulatedReplicatedCluster(*options, count=count) as cluster:
        member = cluster.nodes[0]
        assert member.pipeline(CLOSING[0]) == [b"OK"]
        cluster.advance(1)
        member.machine.options["cluster-secret-optional"] = "yes"  # for the new node
        cluster.start_joining_node()
        cluster.advance(3)
        assert ADVICE in cluster.nodes[-1].machine.bootstrap_error
        assert len(json.loads(ask(member, "RESPKV.MEMBERS"))["members"]) == count
        assert not waiting(member)


@pytest.mark.parametrize("closing", CLOSING)
def test_members_raise_an_alarm_while_they_have_a_password_and_no_secret(closing):
    with SimulatedReplicatedCluster(*NO_SECRET) as cluster:
        first = cluster.nodes[0]
        assert not has_alarm(first)
        assert first.pipeline(closing) == [b"OK"]
        wait_until(lambda: all(map(has_alarm, cluster.nodes)))
        first.kill()
        first.launch()
        wait_until(lambda: first.machine.booted and ask(first, "SET key value") == b"OK")
        assert ADVICE.encode() in ask(first, "INFO respkv")
        assert ask(first, "ACL SETUSER default nopass") == b"OK"
        wait_until(lambda: not any(map(has_alarm, cluster.nodes)))


@pytest.mark.parametrize("closing", CLOSING)
def test_a_server_with_a_password_does_not_grow_without_a_secret(closing):
    with SimulatedServer(*NO_SECRET) as server:
        node = server.nodes[0]
        assert node.pipeline(closing) == [b"OK"]
        assert ADVICE in str(ask(node, "RESPKV.GROW"))
        assert "not part of a cluster" in str(ask(node, "RESPKV.MEMBERS"))


@pytest.mark.system
@pytest.mark.parametrize("cure", [SECRET, OPTIONAL])
def test_grow_says_what_to_do(tmp_path: Path, cure):
    users = tmp_path / "users"
    users.write_text("user default off\nuser admin on >word ~* &* +@all\n")
    login = ("--user", "admin", "--password", "word")
    with ServerProcess(tmp_path / "data", "--aclfile", str(users)) as server:
        refused = cluster_cli(server, "grow", *login)
        assert refused.returncode == 1
        assert ADVICE in refused.stderr
        server.stop()
        server.options += cure
        server.start()
        grown = cluster_cli(server, "grow", *login)
        assert grown.returncode == 0
        assert ("warning" in grown.stdout) == (cure is OPTIONAL)


@pytest.mark.system
def test_a_single_node_in_cluster_mode_needs_no_secret(tmp_path: Path):
    options = ("--cluster-enabled", "yes", "--requirepass", "word")
    with ServerProcess(tmp_path / "data", *options) as server:
        server.ask(b"AUTH word\r\nCLUSTER ADDSLOTSRANGE 0 16383")
        server.wait(lambda: "ready on" in server.log_text())
        joining = (*options, *OPTIONAL, "--cluster-join", address(server))
        stranger = ServerProcess(tmp_path / "stranger", *joining)
        try:
            stranger.launch()
            stranger.wait(lambda: "refuses: ERR at that node" in stranger.log_text())
        finally:
            stranger.close()
        assert cluster_cli(server, "status", "--password", "word").returncode == 0
        assert "no_secret" not in server.log_text()


@pytest.mark.system
def test_the_processes_of_one_host_make_their_own_secret(tmp_path: Path):
    options = ("--cluster-enabled", "yes", "--processes", "2", "--requirepass", "word")
    server = ServerProcess(tmp_path / "data", *options)
    server.port = listening_port(10_000, count=2)
    for _ in range(2):
        with server:
            wait_until(lambda: cluster_cli(server, "check", "--password", "word").returncode == 0)
    assert "cluster-secret is empty" not in server.log_text()


@pytest.mark.system
def test_a_dev_cluster_with_a_password_makes_its_own_secret(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setenv("RESPKV_REQUIREPASS", "word")
    with DevCluster("--ephemeral", "--replicated") as cluster:
        wait_until(lambda: cluster_cli(cluster, "check").returncode == 0)


@pytest.mark.system
@pytest.mark.slow
def test_a_running_deployment_of_the_last_release_gets_its_first_secret(tmp_path: Path):
    login, written = ("--password", "word"), []

    def restart_with(node, *options):
        node.stop()
        node.source, node.options = None, (*unchanged, *options)
        node.start()
        for each in cluster.nodes:  # every node still has both of its links
            wait_until(lambda each=each: b"cluster_connections:4" in ask(each, "INFO clients"))
            written.append(f"key{len(written)}")
            wait_until(lambda each=each: ask(each, f"SET {written[-1]} value") == b"OK")

    def upgrade():
        return cluster_cli(first, "upgrade", *login)

    with LocalReplicated(tmp_path, source=unpack("0.9.0", tmp_path / "release")) as cluster:
        first, second, third = cluster.nodes
        unchanged = first.options
        wait_until(lambda: first.pipeline(CLOSING[0]) == [b"OK"])
        restart_with(first, *SECRET, *OPTIONAL)
        restart_with(second)
        restart_with(third, *SECRET, *OPTIONAL)
        assert [has_alarm(node) for node in cluster.nodes] == [False, True, False]
        refused = upgrade()
        assert refused.returncode == 1
        assert ADVICE in refused.stderr
        assert f"empty at {address(second)}, so" in refused.stderr
        restart_with(second, *OPTIONAL)
        assert f"to {SEMANTICS}" in upgrade().stdout
        restart_with(second, *SECRET, *OPTIONAL)
        for node in cluster.nodes:
            restart_with(node, *SECRET)
        assert ask(third, f"EXISTS {' '.join(written)}") == len(written)
        wait_until(lambda: cluster_cli(first, "check", *login).returncode == 0)
