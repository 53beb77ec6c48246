"""What a login with a replaced password can do at a node that has missed the change."""

from collections.abc import Iterator

import pytest

from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster
from tests.harness.wait import wait_until
from tests.replication.cluster.settings.nodes import KINDS, call, restart


@pytest.fixture(params=KINDS)
def cluster(request) -> Iterator[SimulatedCluster]:
    with request.param("--cluster-secret", "secret", "--enable-debug-command", "yes") as cluster:
        restart(*cluster.nodes, requirepass="old")
        cluster.advance(3)
        yield cluster


def logged_in(node, login: str):
    client = node.raw_client()
    assert client.pipeline(f"AUTH {login}", "PING") == [b"OK", b"PONG"]
    return client


@pytest.mark.slow
@pytest.mark.parametrize("user", ["default", "shop"])
@pytest.mark.parametrize("is_cut_first", [True, False])
def test_client_kill_ends_the_old_logins_of_a_node_that_returns(cluster, user, is_cut_first):
    first, _, last = cluster.nodes
    operator = logged_in(first, "old")
    for name in "shop", "reports":
        assert operator.pipeline(f"ACL SETUSER {name} on >old ~* &* +@all")[0] == b"OK"
    assert operator.pipeline(f"ACL SETUSER {user} >new")[0] == b"OK"
    logins = f"{user} old", f"{user} new", "reports old"
    holder, *bystanders = [logged_in(last, login) for login in logins]
    assert operator.pipeline("ACL SETUSER reports resetpass >new")[0] == b"OK"

    def cut() -> None:
        cluster.cut(last)
        cluster.advance(5)

    def change() -> None:
        wait_until(lambda: operator.pipeline(f"ACL SETUSER {user} resetpass >new")[0] == b"OK")

    for step in (cut, change) if is_cut_first else (change, cut):
        step()
    operator.pipeline(f"CLIENT KILL USER {user}")[0]
    cluster.advance(1)
    cluster.heal(settle=False)
    cluster.advance(3)
    assert holder.reply() == "closed"
    assert [each.call("PING") for each in (operator, *bystanders)] == [b"PONG"] * 3
    assert operator.pipeline("RESPKV.CONFIG SHARED")[0] == []


@pytest.mark.parametrize("fault", ["kill", "pause", "cut"])
@pytest.mark.parametrize("after", [(), ("PING",)])
def test_client_kill_kills_where_it_can_and_names_the_silent_node(fault: str, after) -> None:
    with SimulatedReplicatedCluster() as cluster:
        leader, (other, silent) = cluster.leader(), cluster.followers()
        victims = [node.raw_client() for node in (leader, other, other, other, other)]
        assert [each.pipeline("CLIENT SETNAME victim")[0] for each in victims[:2]] == [b"OK"] * 2
        number = victims[2].pipeline("CLIENT ID")[0]
        addresses = [
            each.pipeline("CLIENT INFO")[0].split()[1][5:].decode() for each in victims[3:]
        ]
        cluster.cut(silent) if fault == "cut" else getattr(silent, fault)()

        def kill(words: str):
            return leader.pipeline(f"CLIENT KILL {words}", *after)[0]

        assert f":{silent.port} " in (error := str(kill("NAME victim")))
        assert "have killed 2" in error
        assert [kill(f"ID {number}"), kill(f"ADDR {addresses[0]}")] == [1, 1]
        assert kill(addresses[1]) == b"OK"
        assert [each.reply() for each in victims] == ["closed"] * 5
        for words in f"ID {number}", addresses[1]:
            assert f":{silent.port} " in str(kill(words))
        assert "syntax" in str(kill("NOTHING 1"))


def test_debug_migrate_and_secrets_need_a_confirmed_acl(cluster) -> None:
    node = cluster.nodes[-1]
    client = logged_in(node, "old")
    question = "CONFIG GET REQUIREPASS cluster-secre? maxclients"
    shown = client.pipeline(question)[0]
    assert shown[1:4:2] == [b"old", b"secret"]
    assert [client.pipeline(each)[0] for each in ("MULTI", question, "EXEC")][-1] == [shown]
    assert client.pipeline("PING", "DEBUG SLEEP 0", question) == [b"PONG", b"OK", shown]
    cluster.cut(node)
    cluster.advance(5)
    for line in "DEBUG SLEEP 0", "DEBUG OBJECT key", "MIGRATE 127.0.0.1 1 key 0 10":
        assert "TRYAGAIN" in str(client.pipeline(line)[0])
    shown[1] = shown[3] = b""
    assert client.pipeline(question)[0] == shown
    assert "old" not in str(client.pipeline("MULTI", question, "EXEC")[-1])
    assert not {b"old", b"secret"} & set(client.pipeline("CONFIG GET *")[0])
    assert client.pipeline("RESPKV.CONFIG LOCAL timeout 70")[0] == b"OK"
    assert call(node, "CONFIG GET timeout", "old") == [b"timeout", b"70"]


def test_only_the_own_host_changes_a_node_without_a_confirmed_acl(cluster) -> None:
    node = cluster.nodes[-1]
    remote, local = logged_in(node, "old"), logged_in(node, "old")
    assert remote.pipeline("CLIENT CAPA remote") == [b"OK"]
    changes = ["CONFIG SET loglevel warning", "RESPKV.CONFIG LOCAL timeout 70", "CONFIG RESETSTAT"]
    assert remote.pipeline("PING", *changes, "CLIENT KILL ID 999")[1:] == [b"OK"] * 3 + [0]
    cluster.cut(node)
    cluster.advance(5)
    others = "CLIENT KILL TYPE normal", "CLIENT PAUSE 10", "CLIENT UNBLOCK 1", "CONFIG REWRITE"
    for line in (*changes, *others):
        assert "from the node's own host" in str(remote.pipeline(line)[0])
    assert "EXECABORT" in str(remote.pipeline("MULTI", others[0], "EXEC")[-1])
    assert remote.pipeline("CLIENT SETNAME a", "CONFIG GET timeout")[1] == [b"timeout", b"70"]
    assert local.pipeline(*changes) == [b"OK"] * 3
