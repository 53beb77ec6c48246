"""`respkv restore --undo-user`: what it reverts, what it leaves alone, and what it says."""

import json
import shlex
import subprocess
import sys
import threading
from contextlib import ExitStack

import pytest
from hiredis import ReplyError

from tests.harness.client import Client
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment
from tests.tools.backup.tools import (
    Follow,
    create,
    fail,
    logged_writes,
    quiet_moment,
    restore_into,
    run,
    wait_past,
)
from tests.tools.backup.undoing import conflicts_of, logged_in, undo

pytestmark = pytest.mark.system

TRANSFER = "redis.call('DECRBY', KEYS[1], ARGV[1]); redis.call('INCRBY', KEYS[2], ARGV[1])"


@pytest.fixture
def bad(source):
    return logged_in(source, "bad")


@pytest.fixture
def good(source):
    return logged_in(source, "good")


def test_every_type_returns_with_its_deadline_and_created_keys_go(source, bad, url):
    source.run(
        *("SET string old EX 1000", "HSET hash a 1 b 2", "HEXPIRE hash 1000 FIELDS 1 a"),
        *("RPUSH list 1 2", "SADD set 1 2", "ZADD zset 1 a", "XADD stream 1-1 a 1"),
        *(
            "XGROUP CREATE stream workers 0",
            "JSON.SET json $ [1,2]",
            "BF.ADD bloom a",
            "SET moved 1",
        ),
        ("SET", b"\xff\0", b"\xfe"),
        ("SET", "long", b"x" * 3_000_000),
        ("RPUSH", "many", *map(str, range(50_000))),
    )
    since = quiet_moment()
    dumps = {key: source.run(("DUMP", key), ("PEXPIRETIME", key)) for _, key in source.all_keys()}
    bad.run(
        *("SET string new", "HPERSIST hash FIELDS 1 a", "LMOVE list created LEFT LEFT", "SPOP set"),
        *("PEXPIRE zset 100000", "XREADGROUP GROUP workers one STREAMS stream >", "MOVE moved 3"),
        *("JSON.NUMINCRBY json $[*] 1", "BF.ADD bloom b", "APPEND long y", "LTRIM many 0 5"),
        *(("DEL", b"\xff\0"), "SET brief 1", "DEL brief"),
    )
    create(url, source)
    planned = undo(source, url, since, "--dry-run")
    assert source.run("GET string") == [b"new"]
    result = undo(source, url, since)
    assert planned == result | {"dry_run": True}
    assert (result["restored"], result["deleted"], result["unchanged"]) == (12, 2, 1)
    assert source.all_keys() == {(0, key) for key in dumps}
    assert {key: source.run(("DUMP", key), ("PEXPIRETIME", key)) for key in dumps} == dumps


def test_only_the_conditional_transactions_that_ran_are_undone_and_restored(
    source, target, bad, url
):
    source.run("MSET ran old aborted old moved new")
    source.run("SET moved old", db=1)
    since = quiet_moment()
    with Client(source.port) as client:
        client.call("AUTH", *bad.login)
        client.pipeline("MULTI", "SET ran new", "MOVE moved 1 REPLACE", "EXEC IFEQ ran old")
        client.pipeline("MULTI", "SET aborted new", "EXEC IFEQ ran old")
    create(url, source)
    restore_into(target, url)
    assert target.run("MGET ran aborted moved") == [[b"new", b"old", None]]
    assert target.run("GET moved", db=1) == [b"new"]
    assert undo(source, url, since)["restored"] == 3
    assert source.run("MGET ran aborted moved") == [[b"old", b"old", b"new"]]
    assert source.run("GET moved", db=1) == [b"old"]


def test_a_transfer_is_undone_whole_or_not_at_all(source, bad, good, url):
    source.run("MSET a 10 b 10 c 10 d 10 e 10")
    since = quiet_moment()
    for pair in ("ab", "bc", "de"):
        bad.call("EVAL", TRANSFER, "2", *pair, "1")
    bad.run("SET [new] 1")
    good.run("INCRBY a 100", "INCR [new]")
    create(url, source)
    result = undo(source, url, since, "--prefix", "old:")
    linked = "linked to 'a' by this user's writes"
    written = "written by 'good'"
    assert conflicts_of(result) == {"a": written, "[new]": written, "b": linked, "c": linked}
    assert source.run("MGET a b c d e") == [[b"109", b"10", b"11", b"10", b"10"]]
    assert source.run("MGET old:a old:b old:c old:d old:[new]") == [[b"10"] * 3 + [None] * 2]

    good.run("SET old:b mine")
    repeated = undo(source, url, since, "--prefix", "old:")
    assert undo(source, url, since, "--prefix", "old:", "--dry-run") == repeated | {"dry_run": True}
    copies = {each["key"]: each["copy"] for each in repeated["conflicts"]}
    assert copies == {"a": "written", "b": "taken", "c": "written", "[new]": "absent"}
    assert source.run("GET old:b") == [b"mine"]
    printed = run("restore", url, "--undo-user", "bad", "--since", since, "--port", source.port)
    (command,) = [line for line in printed.out.splitlines() if "respkv backup log" in line]
    history = run(*shlex.split(command)[1:]).out
    assert all(each in history for each in ("INCRBY a 100", "INCR [new]", "INCRBY c 1"))
    assert " d " not in history


def test_the_printed_command_shows_the_history_of_only_that_key(source, bad, good, url):
    keys = ["ключ".encode(), b"it's $HOME `id`", b"-a*[b]\\", b"binary\xff\0\n", b""]
    since = quiet_moment()
    for user in (bad, good):
        user.run(*[("SET", key, "1") for key in keys])
    good.run(("SET", "друг".encode(), "1"))
    create(url, source)
    conflicts = undo(source, url, since)["conflicts"]
    assert len(conflicts) == len(keys)
    for each in conflicts:
        writes = json.loads(run(*shlex.split(each["history"])[1:], "--json").out)["writes"]
        assert [write["keys"] for write in writes] == [[each["key"]]] * 2


def test_a_conflict_names_its_causes_database_and_no_copy_that_has_expired(source, bad, good, url):
    source.run("SET moved 1", "HSET hash a 1", "HPEXPIRE hash 700 FIELDS 1 a")
    since = quiet_moment()
    ((deadline_ms,),) = source.run("HPEXPIRETIME hash FIELDS 1 a")
    bad.run("HSET hash a 2", "MOVE moved 1")
    good.run("HSET hash b 1")
    good.run("INCR moved", db=1)
    create(url, source)
    wait_past(deadline_ms)
    expired, _, linked = undo(source, url, since, "--prefix", "old:")["conflicts"]
    assert (expired["key"], expired["copy"]) == ("hash", "absent")
    assert linked["reason"] == "linked to 'moved' in database 1 by this user's writes"


@pytest.mark.parametrize(
    ("write", "later"),
    [
        ("SET key new", ["SET key new"]),
        ("SET key 1", ["INCR key", "DECR key"]),
        ("SADD set member", ["SADD set member"]),
        ("DEL key", ["DEL key"]),
        ("DEL key", ["FLUSHDB SYNC"]),
        ("SET key new", ["SWAPDB 0 1", "SWAPDB 0 1"]),
        ("SET key new", ["PEXPIREAT key 1"]),
        ("XADD stream 2-1 a 1", ["XREADGROUP GROUP workers one STREAMS stream >"]),
    ],
)
def test_a_write_that_the_backup_lacks_is_a_conflict(source, bad, good, url, write, later):
    source.run("SET key old", "XGROUP CREATE stream workers 0 MKSTREAM")
    since = quiet_moment()
    bad.run(write)
    create(url, source)
    good.run(*later)
    before = source.state()
    assert conflicts_of(undo(source, url, since)) == {write.split()[1]: "written by 'good'"}
    assert source.state() == before


def test_reads_failures_and_expiries_are_no_conflicts(source, bad, good, url):
    source.run("MSET copied old brief old failed old", "RPUSH jobs 1", "HSET hash a 1 b 2")
    source.run("SET doomed old PX 700")
    since = quiet_moment()
    bad.run("MSET copied new failed new", "DEL jobs", "SET doomed new")
    bad.run("PEXPIRE brief 1", "HPEXPIRE hash 1 FIELDS 1 a")
    wait_past(source.run("PEXPIRETIME brief")[0])
    good.run("COPY copied copy", "RPOP jobs", "SET failed other NX", "GET brief", "HGET hash a")
    with pytest.raises(ReplyError):
        good.run("INCR failed")
    create(url, source)
    wait_past(int(source.call("TIME")[0]) * 1000 + 1_700)
    assert undo(source, url, since)["complete"]
    assert source.run("MGET copied brief failed copy doomed", "LLEN jobs", "HLEN hash") == [
        [b"old", b"old", b"old", b"new", None], 1, 2,
    ]  # fmt: skip


def test_a_blocked_call_is_its_own_users_write(source, bad, good, url):
    since = quiet_moment()
    with good.connect() as worker, bad.connect() as thief:
        worker.send("BLMOVE", "jobs", "running", "LEFT", "LEFT", "0")
        thief.send("BLPOP", "mail", "0")
        wait_until(lambda: source.info("blocked_clients") == "2")
        bad.run("RPUSH jobs wrong")
        good.run("RPUSH mail letter")
        assert (worker.reply(), thief.reply()) == (b"wrong", [b"mail", b"letter"])
    create(url, source)
    assert conflicts_of(undo(source, url, since)) == {"jobs": "a blocked client was served from it"}
    assert source.run("LRANGE running 0 -1", "LRANGE mail 0 -1") == [[b"wrong"], [b"letter"]]


def test_a_returned_job_is_a_conflict_and_appears_in_the_history(tmp_path, url):
    with LocalReplicated(tmp_path, "--redeliver-keys", "jobs") as nodes:
        source = Deployment(*nodes.nodes)
        bad = logged_in(source, "bad")
        source.run("RPUSH jobs first second")
        since, last = quiet_moment(), nodes.nodes[-1]
        with source.connect(last.port) as worker:
            assert worker.call("BLPOP", "jobs", "0") == [b"jobs", b"first"]
            bad.run("RPUSH jobs wrong")
            last.kill_group()
        wait_until(lambda: source.state().keys[0, b"jobs"][1][0] == b"first")
        create(url, source)
        assert conflicts_of(undo(source, url, since)) == {"jobs": "a job returned to it"}
    returned = logged_writes(url, "--match", "jobs", "--values")[-1]
    assert (returned["command"], returned["arguments"]) == ("RESPKV.RETURN", ["jobs", "first"])
    assert (returned["user"], len(logged_writes(url, "--user", "bad"))) == (None, 1)


def test_a_job_that_a_seal_returns_is_a_conflict_and_appears_in_the_history(tmp_path, url):
    with LocalReplicated(tmp_path, "--redeliver-keys", "jobs") as nodes:
        source = Deployment(*nodes.nodes)
        bad = logged_in(source, "bad")
        source.run("RPUSH jobs first second")
        since = quiet_moment()
        with source.connect() as worker:
            assert worker.pipeline("RESPKV.ONCE c 1 BLPOP jobs 0") == [[b"jobs", b"first"]]
            bad.run("RPUSH jobs wrong")
            source.run("RESPKV.ONCE c 1.1 GET jobs:none", "RESPKV.ONCE c 1 RESPKV.SEAL")
        create(url, source)
        assert conflicts_of(undo(source, url, since)) == {"jobs": "a job returned to it"}
    returned = logged_writes(url, "--match", "jobs", "--values")[-1]
    assert (returned["command"], returned["arguments"]) == ("RESPKV.RETURN", ["jobs", "first"])
    assert [each["command"] for each in logged_writes(url)][-3:] == [
        "BLPOP",
        "RPUSH",
        "RESPKV.SEAL",
    ]


def test_a_flush_is_undone_key_by_key(source, bad, good, url):
    source.run("MSET a 1 b 1")
    source.run("SET c 1", db=2)
    since = quiet_moment()
    bad.call("FLUSHALL")
    bad.call("ACL", "SETUSER", "extra")
    good.run("SET b 2")
    create(url, source)
    result = undo(source, url, since)
    assert list(conflicts_of(result)) == ["b"]
    assert "ACL users" in result["warnings"][0]
    assert source.run("MGET a b") + source.run("GET c", db=2) == [[b"1", b"2"], b"1"]


def test_an_undo_that_leaves_an_index_dropped_is_incomplete(source, bad, url):
    source.run("FT.CREATE index PREFIX 1 doc: SCHEMA tag TAG", "HSET doc:1 tag a")
    since = quiet_moment()
    bad.call("FT.DROPINDEX", "index", "DD")
    create(url, source)
    result = undo(source, url, since)
    assert (result["restored"], result["conflicts"], result["complete"]) == (1, [], False)
    assert "search indexes" in result["warnings"][0]


def test_a_misspelt_user_is_an_error_but_a_deleted_one_is_undone(source, bad, url):
    since = quiet_moment()
    bad.run("SET a 1")
    source.call("ACL", "DELUSER", "bad")
    create(url, source)
    words = "restore", url, "--since", since, "--port", source.port
    assert "there is no user 'bda'" in fail(*words, "--undo-user", "bda")
    assert [undo(source, url, since)["deleted"] for _ in range(2)] == [1, 0]


def test_a_repeat_keeps_later_writes_and_a_longer_period_goes_further_back(source, bad, good, url):
    source.run("MSET a 0 b 0 c 0")
    early = quiet_moment()
    bad.run("SET a 1")
    since = quiet_moment()
    bad.run("SET a 2", "SET b 2", "SET c 2")
    until = quiet_moment()
    bad.run("SET c 3")
    create(url, source)
    assert conflicts_of(undo(source, url, since, "--until", until)) == {"c": "written by 'bad'"}
    good.run("INCR b")
    assert undo(source, url, since)["restored"] == 1
    assert source.run("MGET a b c") == [[b"1", b"1", b"0"]]
    assert undo(source, url, early)["complete"]
    assert source.run("MGET a b c") == [[b"0", b"1", b"0"]]


def test_an_earlier_write_of_the_user_gets_a_warning_with_its_time(source, bad, good, url):
    good.run("SET bad 0")
    early = quiet_moment()
    bad.run("INCR bad")
    create(url, source)
    assert undo(source, url, early, "--dry-run")["warnings"] == []
    source.call("SAVE")
    create(url, source)  # a generation whose base has that write
    since = quiet_moment()
    bad.run("INCR bad")
    result = undo(source, url, since)
    (warning,) = result["warnings"]
    assert "also wrote before --since" in warning
    assert (result["complete"], source.run("GET bad")) == (True, [b"1"])
    assert undo(source, url, warning.split()[-1])["warnings"] == []
    assert source.run("GET bad") == [b"0"]


@pytest.fixture
def unreplicated(tmp_path):
    """A cluster in which each node saves other partitions."""
    with LocalCluster(tmp_path, "--cluster-replication-factor", "1") as nodes:
        yield Deployment(*nodes.nodes)


def test_the_warning_suggests_no_time_that_the_backup_lacks(unreplicated, url):
    cluster, bad = unreplicated, logged_in(unreplicated, "bad")
    for port in cluster.ports:  # so the partitions' logs begin at different times
        bad.run(*[f"SET key{number} 1" for number in range(20)])
        quiet_moment()
        cluster.call("SAVE", port=port)
    quiet_moment()
    bad.run("SET key0 2")
    create(url, cluster)
    (warning,) = undo(cluster, url, quiet_moment())["warnings"]
    assert "lacks the state before the first write" in warning
    (warning,) = undo(cluster, url, warning.split()[-1])["warnings"]
    assert "repeat" not in warning
    assert cluster.run("GET key0") == [b"1"]


def test_the_period_may_span_generations(source, bad, good, url):
    source.run("MSET a 0 b 0 c 0")
    with Follow(url, source.port, "--base-every", "1s") as follow:
        since = quiet_moment()
        for key in "abc":
            bases = len(follow.events("base"))
            bad.run(f"INCR {key}")
            source.call("SAVE")
            follow.wait(lambda bases=bases: len(follow.events("base")) > bases)
        good.run("INCR b")
        assert list(conflicts_of(undo(source, url, since))) == ["b"]
    assert source.run("MGET a b c") == [[b"0", b"2", b"0"]]


def test_without_the_latest_log_the_nodes_still_refuse_changed_keys(source, bad, good, url):
    source.run("MSET a 0 b 0", "XGROUP CREATE stream workers 0 MKSTREAM")
    since = quiet_moment()
    bad.run("SET a 1", "SET b 1", "XADD stream 1-1 a 1")
    until = quiet_moment()
    create(url, source)
    good.run("SET b 1", "XREADGROUP GROUP workers one STREAMS stream >")
    source.call("SAVE")
    planned = undo(source, url, since, "--dry-run")
    assert (planned["restored"], list(conflicts_of(planned))) == (1, ["b", "stream"])
    assert "later writes of this user are not undone" in planned["warnings"][0]
    for counts in [(1, 0), (0, 1)]:
        result = undo(source, url, since, "--until", until)
        assert (result["restored"], result["unchanged"]) == counts
        assert (list(conflicts_of(result)), result["warnings"]) == (["b", "stream"], [])
    assert source.run("MGET a b") == [[b"0", b"1"]]


def test_no_write_is_erased_while_runs_are_killed_and_repeated(source, bad, good, url):
    keys = [f"wallet:{number}" for number in range(12_000)]
    source.run(*[f"SET {key} 0" for key in keys])
    since = quiet_moment()
    bad.run(*[f"INCRBY {key} 1000" for key in keys])
    create(url, source)
    paid, stop = [], threading.Event()

    def pay():
        with good.connect() as client:
            for key in keys[::-3]:
                paid.append((key, client.call("INCR", key)))
                if stop.wait(0.001):
                    break

    words = ["restore", url, "--undo-user", "bad", "--since", since, "--port", source.port]
    with ExitStack() as stack:
        payer = threading.Thread(target=pay)
        stack.callback(payer.join)
        stack.callback(stop.set)
        killed = subprocess.Popen([sys.executable, "-m", "respkv", *map(str, words)])
        stack.enter_context(killed)
        stack.callback(killed.kill)
        payer.start()
        wait_until(lambda: source.run("GET wallet:0") == [b"0"])
        killed.kill()
        result = undo(source, url, since)
    expected = dict.fromkeys(keys, 0) | dict(paid)
    assert list(map(int, source.run(("MGET", *keys))[0])) == list(expected.values())
    assert conflicts_of(result).keys() == {key for key, value in paid if value == 1001}


def test_an_undo_can_be_undone(source, target, bad, url):
    since = quiet_moment()
    bad.run("MSET a 1 b 1")
    create(url, source)
    undo(source, url, since)
    create(url, source)
    restore_into(target, url, "--before", logged_writes(url, "--command", "DEL")[-1]["id"])
    assert target.run("MGET a b") == [[b"1", b"1"]]


def test_a_value_that_is_too_large_is_only_copied(source, bad, url):
    source.run(("SET", "huge", b"x" * (33 << 20)))
    since = quiet_moment()
    bad.run("DEL huge")
    create(url, source)
    assert "too large" in conflicts_of(undo(source, url, since, "--prefix", "old:"))["huge"]
    assert source.run("STRLEN huge", "STRLEN old:huge") == [0, 33 << 20]


def test_another_deployment_and_a_time_before_the_backup_are_refused(source, target, url):
    source.run("SET a 1")
    source.call("SAVE")
    create(url, source)
    words = "restore", url, "--undo-user", "default", "--since"
    assert "another deployment" in fail(*words, "now", "--port", target.port)
    earliest = fail(*words, "-1h", "--port", source.port).split()[-1].rstrip(".")
    assert json.loads(run(*words, earliest, "--port", source.port, "--json").out)["complete"]
    assert source.run("GET a") == [b"1"]
