"""The feed as any Redis client sees it, on simulated nodes."""

import pytest

from respkv.data.keyspace.snapshots.state import dump_state, load_state, state_digest
from tests.harness.simulated import SimulatedCluster, SimulatedReplicatedCluster

ON, OFF = "RESPKV.FEED ON __feed__ 10", "RESPKV.FEED OFF __feed__"
GROUP_READ = "XREADGROUP GROUP g c STREAMS __feed__"
OVERFLOW = "MSET" + " k v" * 11


def send(node, lines):
    """Return the last reply to commands on a new connection; an error as its text."""
    reply = node.pipeline(*[line.split() for line in lines.split(";")])[-1]
    return str(reply) if isinstance(reply, Exception) else reply


def events(reply):
    """Return the entries in a reply to XREAD as "DB EVENT KEY"."""
    return [b" ".join(fields[1::2]).decode().strip() for _, fields in reply[0][1]]


def last_id(node):
    return send(node, "RESPKV.FEED STATUS __feed__")[-1].decode()


def blocked(cluster, line, db=0):
    """Return a client of a follower, whose call has blocked."""
    client = cluster.followers()[0].raw_client()
    client.call("SELECT", str(db))
    client.send(*line.split())
    cluster.advance(0.2)
    return client


@pytest.fixture
def cluster():
    with SimulatedReplicatedCluster() as cluster:
        yield cluster
        cluster.advance(0.5)
        keyspaces = [node.machine.node.replica.keyspace for node in cluster.nodes]
        keyspaces.append(load_state(dump_state(keyspaces[0])))
        assert len({state_digest(keyspace) for keyspace in keyspaces}) == 1


def test_events_and_groups_survive_flushes_and_restarts(cluster):
    node = cluster.followers()[0]
    send(node, f"SET a:0 1; {ON} a:; XGROUP CREATE __feed__ g $; SET b 1; SET a:1 1 PX 5")
    cluster.advance(2)
    send(node, "SELECT 2; EVAL redis.call('INCR','a:2') 0; LPOP a:2; SWAPDB 2 3; FLUSHALL")
    first = send(node, "XREADGROUP GROUP g c COUNT 2 STREAMS __feed__ >")
    assert send(node, f"XACK __feed__ g {first[0][1][0][0].decode()}") == 1
    for each in cluster.nodes:
        each.kill()
    cluster.start(*cluster.nodes)
    expected = ["0 set a:1", "0 expire a:1", "0 expired a:1", "2 incrby a:2"]
    expected += ["2 swapdb", "3 swapdb", "0 flushdb", "3 flushdb"]
    assert events(send(node, "XREAD STREAMS __feed__ 0")) == expected
    assert events(send(node, f"{GROUP_READ} 0")) == expected[1:2]
    assert events(send(node, f"{GROUP_READ} >")) == expected[2:]


def test_waiting_readers_of_any_database_get_an_expiry(cluster):
    send(cluster.leader(), f"{ON}; SET k v PX 2000; XGROUP CREATE __feed__ g $")
    plain = blocked(cluster, "XREAD BLOCK 0 STREAMS __feed__ $", db=5)
    grouped = blocked(cluster, "XREADGROUP GROUP g c BLOCK 0 STREAMS __feed__ >")
    assert events(plain.reply()) == events(grouped.reply()) == ["0 expired k"]


@pytest.mark.slow
def test_a_reader_behind_the_retention_gets_an_error(cluster):
    node = cluster.leader()
    send(node, f"{ON}; XGROUP CREATE __feed__ g $; SET k v; {GROUP_READ} >")
    seen = last_id(node)
    assert len(events(send(node, f"MSET{' k v' * 10}; XREAD STREAMS __feed__ {seen}"))) == 10
    send(node, "SET k v")
    for line in (
        *(f"XREAD STREAMS __feed__ {seen}", "XREAD STREAMS __feed__ 0"),
        *(f"XRANGE __feed__ ({seen} +", f"{GROUP_READ} >", f"{GROUP_READ} 0"),
        *("XAUTOCLAIM __feed__ g d 0 0", f"XCLAIM __feed__ g d 0 {seen}"),
    ):
        assert send(node, line).startswith("FEEDGAP"), line
    assert len(events(send(node, f"XGROUP SETID __feed__ g 0; {GROUP_READ} >"))) == 10


@pytest.mark.parametrize("cause", [OVERFLOW, OFF, f"{OFF}; SET k v; {ON}"])
def test_waiting_and_returning_readers_learn_of_a_gap(cluster, cause):
    node = cluster.leader()
    send(node, f"{ON}; XGROUP CREATE __feed__ g $")
    seen = last_id(node)
    lines = "XREAD BLOCK 0 STREAMS __feed__ $", "XREADGROUP GROUP g c BLOCK 0 STREAMS __feed__ >"
    clients = [blocked(cluster, line) for line in lines]
    send(node, cause)
    assert [str(client.reply())[:7] for client in clients] == ["FEEDGAP"] * 2
    assert send(node, f"XREAD STREAMS __feed__ {seen}").startswith("FEEDGAP")


def test_clients_cannot_write_to_it(cluster):
    mover = blocked(cluster, "BLMOVE l __feed__ LEFT LEFT 0")
    send(cluster.leader(), f"{ON}; RPUSH l __feed__")
    assert str(mover.reply()).startswith("UNBLOCKED")
    for node in (cluster.leader(), cluster.followers()[0]):
        for line in (
            *("XADD __feed__ * a b", "XTRIM __feed__ MAXLEN 0", "DEL l __feed__"),
            *("SELECT 1; SET __feed__ v", "RENAME l __feed__", "SORT l ALPHA STORE __feed__"),
            *("MULTI; XSETID __feed__ 9; EXEC", "RESPKV.ONCE c 1 XDEL __feed__ 1"),
            "EVAL redis.call('XTRIM','__feed__','MAXLEN',0) 0",
            "MULTI; EVAL return 0; XADD __feed__ * a b; EXEC",
            "GEORADIUS g 0 0 1 m STORE __feed__",
        ):
            assert "reserved for the change feed" in str(send(node, line)), line
    assert events(send(node, "XREAD STREAMS __feed__ 0")) == ["0 rpush l"]


def test_its_name_is_an_ordinary_key_while_it_is_off(cluster):
    node = cluster.leader()
    send(node, f"{ON}; {OFF}; ACL SETUSER u on nopass +@all ~__feed__")
    assert send(node, "AUTH u x; SELECT 3; XADD __feed__ 5 a b") == b"5-0"
    assert "database 3 has a key named __feed__" in send(node, ON)
    assert events(send(node, "AUTH u x; SELECT 3; XREAD STREAMS __feed__ 1")) == ["b"]


def test_a_mistyped_call_discards_nothing(cluster):
    node = cluster.leader()
    assert "not a name" in send(node, f"{ON}; SET k v; RESPKV.FEED OFF k")
    assert events(send(node, "XREAD STREAMS __feed__ 0")) == ["0 set k"]
    assert "OFF <stream>" in str(send(node, "RESPKV.FEED HELP"))


def check_permissions(run):
    """`run` sends lines on a new connection, and returns the last reply."""
    run(f"{ON} a: b:; XGROUP CREATE __feed__ g 0; SET b:secret v")
    for patterns, is_allowed in {
        "~a:*": False, "~a:* %W~b:*": False, "~a:* ~b:": False, "~a:* ~b:x*": False,
        "~a:* %R~b*": True, "%R~*": True,
    }.items():  # fmt: skip
        run(f"ACL SETUSER u reset on nopass +@all -@admin ~__feed__ {patterns}")
        run("XGROUP SETID __feed__ g 0")
        for line in (
            *("XREAD STREAMS __feed__ 0", "XREAD BLOCK 1 STREAMS __feed__ 0", f"{GROUP_READ} >"),
            *("XINFO STREAM __feed__", "MULTI; XREVRANGE __feed__ + -; EXEC"),
            "EVAL_RO return(redis.call('XRANGE','__feed__','-','+')) 0",
            "EVAL return(redis.call('XRANGE','__feed__','-','+')) 0",
            "DEL a:1; XRANGE __feed__ - +",
        ):
            assert ("secret" if is_allowed else "NOPERM") in str(run(f"AUTH u x; {line}")), line
    assert "NOPERM" in str(run(f"AUTH u x; {OFF}"))


@pytest.mark.parametrize("at_leader", [True, False])
def test_a_reader_must_be_allowed_to_read_all_covered_keys(cluster, at_leader):
    node = cluster.leader() if at_leader else cluster.followers()[0]
    check_permissions(lambda lines: send(node, lines))


@pytest.mark.parametrize("at_leader", [True, False])
def test_a_waiting_reader_loses_access_with_its_permission(cluster, at_leader):
    node = cluster.leader() if at_leader else cluster.followers()[0]
    send(node, f"{ON}; ACL SETUSER u on nopass +@all ~*")
    line, revoked = "XREAD BLOCK 0 STREAMS __feed__ $", node.raw_client()
    revoked.call("AUTH", "u", "x")
    revoked.send(*line.split())
    other = blocked(cluster, line)
    send(cluster.leader(), "ACL SETUSER u resetkeys ~__feed__; SET secret v")
    assert str(revoked.reply()).startswith("NOPERM")
    assert events(other.reply()) == ["0 set secret"]


def test_each_partition_has_its_own_stream():
    with SimulatedCluster("--cluster-partitions", "4") as cluster:
        names = cluster.nodes[0].call("RESPKV.FEED", "STREAMS")
        assert len(names) == 4
        assert "not a name" in send(cluster.leader_of(b"__feed__"), ON)
        for name in names:
            cluster.at_leader(b"RESPKV.FEED", b"ON", name, b"10", key_at=2)
            cluster.at_leader(b"SET", name + b"key", b"v")
        for name in names:
            reply = cluster.at_leader(b"XREAD", b"STREAMS", name, b"0", key_at=2)
            assert events(reply) == [f"0 set {name.decode()}key"]


@pytest.mark.slow
@pytest.mark.parametrize("policy", ["allkeys-lru", "noeviction"])
def test_default_feed_is_trimmed_at_maxmemory_and_the_keys_stay(cluster, policy):
    node = cluster.followers()[0]
    send(node, "RESPKV.FEED ON __feed__ 1000000")
    limit = node.redis().info("memory")["used_memory"] + 400_000
    assert send(node, f"CONFIG SET maxmemory {limit} maxmemory-policy {policy}") == b"OK"
    for _ in range(40):
        before = last_id(node)
        assert send(node, "MSET" + "".join(f" {n:01000} v" for n in range(50))) == b"OK"
        assert len(events(send(node, f"XREAD STREAMS __feed__ {before}"))) == 50
    assert send(node, "DBSIZE") == 50
    assert "FEEDGAP" in send(node, "XREAD STREAMS __feed__ 0")
