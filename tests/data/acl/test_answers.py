"""What clients see of users: denials, listings, and the connections that survive ACL LOAD."""

import pytest

from tests.harness.simulated import SimulatedReplicatedCluster, SimulatedServer
from tests.server.node.pubsub.listener import Listener, closed
from tests.server.node.pubsub.test_invalidation_order import place  # noqa: F401


def test_a_denial_names_the_user_and_a_dry_run_names_the_key():
    with SimulatedServer() as server:
        admin, client = server.leader(), server.leader().raw_client()
        admin.call(*"ACL SETUSER shop on nopass +@all -get ~a &c".split())
        client.call("AUTH", "shop", "")
        assert [str(each) for each in client.pipeline("GET a", "SET b 1", "PUBLISH d 1")] == [
            "NOPERM User shop has no permissions to run the 'get' command",
            "NOPERM No permissions to access a key",
            "NOPERM No permissions to access a channel",
        ]
        reply = admin.call(*"ACL DRYRUN shop SET b 1".split())
        assert reply == b"User shop has no permissions to access the 'b' key"


@pytest.mark.parametrize(
    ("given", "listed"),
    [
        ("+SET +get +@hash -hget", "-@all +set +get +@hash -hget"),
        ("+get +set -get", "-@all +set -get"),
        ("+get +@all -@dangerous +config|get +info -config", "+@all -@dangerous +info -config"),
        ("+select|0 +@read", "-@all +select|0 +@read"),
    ],
)
def test_command_rules_are_listed_as_they_were_given(given, listed):
    with SimulatedServer() as server:
        node = server.leader()
        for rule in given.split():
            node.call("ACL", "SETUSER", "shop", rule)
        assert node.call("ACL", "LIST") == [
            b"user default on nopass sanitize-payload ~* &* +@all",
            b"user shop off sanitize-payload resetchannels " + listed.encode(),
        ]


def test_acl_load_closes_only_clients_that_lose_their_user_or_channel(tmp_path):
    file = tmp_path / "users.acl"
    names = ["same", "changed", "deaf", "gone"]
    file.write_text("".join([f"user {name} on >old ~* &* +@all\n" for name in names]))
    with SimulatedReplicatedCluster("--aclfile", str(file)) as group:
        listeners = [
            Listener(node, f"AUTH {name} old", "SUBSCRIBE news")
            for node in group.nodes
            for name in names
        ]
        file.write_text(
            "user same on >old ~* &* +@all\n"
            "user changed on >new &news +@pubsub\n"
            "user deaf on >old ~* &other +@all\n"
        )
        sender = group.followers()[0].raw_client()
        sender.call("AUTH", "same", "old")
        assert sender.call("ACL", "LOAD") == b"OK"
        sender.call("PUBLISH", "news", "after")
        group.advance(0.1)
        assert closed(listeners) == [False, False, True, True] * 3
        assert [each.received for each in listeners if not each.is_closed] == [[b"after"]] * 6


def test_acl_log_records_denied_channels_and_what_exec_denies():
    with SimulatedServer() as server:
        admin, client = server.leader(), server.leader().raw_client()
        admin.pipeline("ACL SETUSER shop on >pw +@all ~*")
        client.pipeline("AUTH shop pw", "PUBLISH news 1", "MULTI", "INCR a")
        admin.pipeline("ACL SETUSER shop -incr")
        client.call("EXEC")
        assert [entry[3:8:2] for entry in admin.call("ACL", "LOG")] == [
            [b"command", b"multi", b"incr"],
            [b"channel", b"toplevel", b"news"],
        ]


@pytest.mark.parametrize("call", ["BLPOP jobs 0", "BLPOP jobs 100", "BRPOPLPUSH jobs done 0"])
def test_a_blocked_call_gets_nothing_once_its_user_has_lost_the_key(place, call):  # noqa: F811
    cluster, node = place
    call, jobs = call.replace("jobs", "{k}jobs").replace("done", "{k}done"), "{k}jobs"
    denied, allowed = node.raw_client(), node.raw_client()
    for client, name in ((denied, "denied"), (allowed, "allowed")):
        node.call("ACL", "SETUSER", name, "on", ">pw", "~*", "+" + call.split()[0])
        client.call("AUTH", name, "pw")
        client.send_all(call)
        cluster.advance(0.1)
    node.call("ACL", "SETUSER", "allowed", "+get")
    node.call("ACL", "SETUSER", "denied", "resetkeys")
    cluster.leader_of(jobs.encode()).call("RPUSH", jobs, "first")
    assert str(denied.reply()) == "NOPERM No permissions to access a key"
    assert "first" in str(allowed.reply())


def test_the_denial_of_a_script_describes_its_client():
    with SimulatedServer() as server:
        admin, client = server.leader(), server.leader().raw_client()
        admin.call(*"ACL SETUSER shop on nopass +@all -get".split())
        client.pipeline(["AUTH", "shop", ""], "CLIENT SETNAME till")
        client.pipeline(["EVAL", "return redis.call('GET', 'a')", "0"])
        (entry,) = admin.raw_client(resp=3).call("ACL", "LOG")
        assert entry[b"context"] == b"lua"
        assert {b"name=till", b"user=shop", b"cmd=eval"} <= set(entry[b"client-info"].split())
