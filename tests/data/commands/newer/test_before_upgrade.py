"""Newer commands, options and ACL rules wait for `respkv cluster upgrade`."""

from collections.abc import Iterator
from random import Random

import pytest

from respkv.base.semantics import JSON_SEMANTICS, NEWER_COMMANDS_SEMANTICS
from respkv.data.acl.commands import ORDERED, apply_rules, load_command
from respkv.data.acl.file import parse_acl_file
from respkv.data.acl.newer_commands import named_semantics, without_newer_commands
from respkv.data.acl.selector import all_names, categories
from respkv.data.acl.user import User, literal_rules
from respkv.data.commands.common.released import RELEASED_NAMES
from respkv.data.commands.introspection.describe import find
from respkv.data.commands.table import CONNECTION
from tests.harness.simulated import SimulatedCluster, SimulatedNode, SimulatedReplicatedCluster

PREVIOUS = NEWER_COMMANDS_SEMANTICS - 1
UPGRADE = "run `respkv cluster upgrade`"
# The reads come first: after the upgrade, they must work before any new entry is logged.
READS = ["BITCOUNT k 0", "ZSCAN {k}z 0 NOSCORES", "DIGEST k", "ZRANK {k}z a WITHSCORE"]
WRITES = ["SET k new IFEQ old", "BITOP ONE k {k}none", "DELEX k", "MSETEX 1 k new"]
CALL = "return redis.call(unpack(ARGV))"
# How release 0.2.0 stores `+@hash -@write`.
READS_HASHES = b"on ~* -@all +@hash -hset -hmset -hsetnx -hdel -hincrby -hincrbyfloat"


@pytest.fixture(params=[SimulatedCluster, SimulatedReplicatedCluster])
def cluster(request: pytest.FixtureRequest) -> Iterator[SimulatedCluster]:
    """A cluster that still uses the previous semantics."""
    with request.param() as cluster:
        for each in cluster.nodes:
            each.machine.member.view.semantics = PREVIOUS
        cluster.advance(0.2)
        yield cluster


@pytest.fixture
def node(cluster: SimulatedCluster) -> SimulatedNode:
    """A node that serves the key k; in replicated mode, one that forwards writes."""
    if isinstance(cluster, SimulatedReplicatedCluster):
        return cluster.followers()[0]
    return cluster.leader_of(b"k")


def upgrade(cluster: SimulatedCluster) -> None:
    for each in cluster.nodes:
        each.machine.member.gossip.version_gate.learn(NEWER_COMMANDS_SEMANTICS)


def replies_to(node: SimulatedNode, line: str) -> list[str]:
    """Return the replies to a command alone, in a transaction, and in a script."""
    script = ["EVAL_RO" if line in READS else "EVAL", CALL, "1", "k", *line.split()]
    return [str(node.pipeline(*calls)) for calls in ([line], ["MULTI", line, "EXEC"], [script])]


def test_commands_and_options_wait_for_the_upgrade(
    cluster: SimulatedCluster, node: SimulatedNode
) -> None:
    assert node.pipeline("SET k old", "ZADD {k}z 1 a", "ZRANK {k}z a") == [b"OK", 1, 0]
    assert node.call("EVAL", CALL, "1", "k", "ZRANK", "{k}z", "a") == 0
    for line in READS + WRITES:
        assert [UPGRADE in reply for reply in replies_to(node, line)] == [True] * 3, line
    assert node.call("GET", "k") == b"old"
    upgrade(cluster)
    for line in READS + WRITES:
        assert "Error" not in str(replies_to(node, line)), line
    assert node.call("GET", "k") == b"new"


def test_stored_rules_name_newer_commands_only_after_the_upgrade(
    cluster: SimulatedCluster, node: SimulatedNode
) -> None:
    assert node.pipeline("ACL SETUSER u on ~* +@hash -@write") == [b"OK"]
    for rule in ("-hsetex", "(+DELEX)", "+delex|k"):
        assert UPGRADE in str(node.call("ACL", "SETUSER", "u", rule))
    upgrade(cluster)
    listed = parse_acl_file(b"file", node.call("ACL", "LIST")[1])
    assert b"HGETDEL" not in User(listed.rules[b"u"]).root.commands
    write = "ACL DRYRUN u HGETDEL k FIELDS 1 f"
    assert b"no permissions" in node.pipeline(write)[0]
    assert node.pipeline("ACL SETUSER u +hgetdel", write) == [b"OK", b"OK"]


def test_json_and_search_wait_for_their_upgrade(
    cluster: SimulatedCluster, node: SimulatedNode
) -> None:
    upgrade(cluster)
    cluster.advance(0.2)
    for line in ("JSON.SET k $ 1", "FT.CREATE i SCHEMA a TAG"):
        assert [UPGRADE in reply for reply in replies_to(node, line)] == [True] * 3
    for rule in ("+@json", "-ft.search"):
        assert UPGRADE in str(node.call("ACL", "SETUSER", "u", rule))
    assert node.pipeline("ACL SETUSER u +@read +@write -@dangerous") == [b"OK"]
    assert JSON_SEMANTICS not in named_semantics(node.call("ACL", "LIST"))
    file = parse_acl_file(b"file", b"user u +@json +delex")  # release 0.3.0 accepts this
    argv = load_command(file, ORDERED, NEWER_COMMANDS_SEMANTICS)
    assert named_semantics(argv[3:]) == {0, NEWER_COMMANDS_SEMANTICS}


def test_a_read_only_user_of_the_previous_release_gains_no_write() -> None:
    assert b" -hgetdel" in literal_rules(READS_HASHES)  # or ACL SAVE and LOAD would grant it
    gained = User(READS_HASHES).root.commands - RELEASED_NAMES
    assert gained == {b"HTTL", b"HPTTL", b"HEXPIRETIME", b"HPEXPIRETIME"}


@pytest.mark.slow
def test_storing_rules_keeps_their_meaning() -> None:
    rng = Random(1)
    names = sorted(all_names() - RELEASED_NAMES) + 3 * [b"@" + name for name in categories()]
    for _ in range(200):
        user = User(rng.choice((b"+@all", b"")))
        apply_rules(user, [rng.choice((b"+", b"-")) + name for name in rng.sample(names, 5)])
        allowed = user.root.commands
        assert User(user.describe()).root.commands == allowed
        before_upgrade = User(without_newer_commands(user.describe(), 4)).root.commands
        assert before_upgrade & RELEASED_NAMES == allowed & RELEASED_NAMES


def test_every_newer_command_that_can_be_logged_declares_its_semantics() -> None:
    newer = map(find, all_names() - RELEASED_NAMES)
    assert [each.name for each in newer if not (each.since or each.flags & CONNECTION)] == []
