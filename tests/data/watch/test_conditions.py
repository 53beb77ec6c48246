"""The conditions of EXEC. The expected replies follow the documentation and source of Valkey 9.2."""

from collections.abc import Iterator

import pytest

from tests.harness.client import Command
from tests.harness.simulated import SimulatedCluster, SimulatedServer
from tests.server.node.frontend.placements import Placement, placed

DISCARDED = "EXECABORT Transaction discarded because of: "
INCR = ["EVAL", "return redis.call('INCR', KEYS[1])", "1", "{t}n"]
BODIES: list[list[Command]] = [
    ["INCR {t}n"],
    [INCR],
    ["GET {t}n"],
    [["EVAL_RO", "return 1", "1", "{t}n"]],
    ["GET {t}n", "INCR {t}n", "ECHO a"],
    ["PING"],
    [],
]
# With {t}s = v and a list at {t}l: True if the transaction runs, and otherwise its reply.
OUTCOMES = {
    "IFEQ {t}s v": True,
    "ifne {t}s w": True,
    "IFNE {t}none v": True,
    "NX {t}none XX {t}l XX {t}s IFEQ {t}s v": True,
    "IFEQ {t}s w": None,
    "IFEQ {t}none v": None,
    "IFNE {t}s v": None,
    "XX {t}s NX {t}l": None,
    "XX {t}none IFEQ {t}l v": None,
    "IFEQ {t}l v": DISCARDED + "WRONGTYPE Operation against a key holding the wrong kind of value",
    "XX {t}none IFEQ {t}s": DISCARDED + "invalid check condition syntax",
    "IFDEQ {t}s v": DISCARDED + "invalid check condition syntax",
}


@pytest.fixture(params=["standalone", "leader", "follower", "cluster"])
def place(request: pytest.FixtureRequest) -> Iterator[Placement]:
    with placed(request.param, "--enable-debug-command", "yes") as place:
        place.node.pipeline("SET {t}s v", "RPUSH {t}l a")
        yield place


def outcome(reply: object) -> object:
    return True if isinstance(reply, list) else reply and str(reply)


def digests(place: Placement) -> set[bytes]:
    place.cluster.advance(0.5)
    return {node.call("DEBUG", "DIGEST") for node in place.writable}


@pytest.mark.parametrize("has_ticket", [False, True])
def test_a_transaction_runs_only_if_all_conditions_hold(place: Placement, has_ticket: bool) -> None:
    count = 0
    with place.node.raw_client() as client:
        for number, body in enumerate(BODIES):
            for step, (conditions, expected) in enumerate(OUTCOMES.items()):
                ticket = f"RESPKV.ONCE c {number + 1}.{step} " * has_ticket
                for _ in range(1 + has_ticket):
                    reply = client.pipeline("MULTI", *body, f"{ticket}EXEC {conditions}")[-1]
                    assert outcome(reply) == expected, (body, conditions)
                count += expected is True and (INCR in body or "INCR {t}n" in body)
                assert int(client.call("GET", "{t}n") or 0) == count, (body, conditions)
    before = digests(place)
    assert len(before) == 1
    for node in place.cluster.nodes:
        node.kill()
    place.cluster.start(*place.cluster.nodes)
    assert before <= {node.call("DEBUG", "DIGEST") for node in place.cluster.nodes}


@pytest.mark.parametrize("body", ["INCR {t}n", INCR])
def test_of_transactions_in_flight_together_only_one_wins(place: Placement, body: Command) -> None:
    clients = [node.raw_client() for node in place.writable * 3]
    for client in clients:
        client.send_all("MULTI", "SET {t}s w", body, "EXEC IFEQ {t}s v")
    replies = [client.replies(4)[-1] for client in clients]
    assert list(filter(None, replies)) == [[b"OK", 1]]
    for client in clients:
        client.close()


def test_a_transaction_that_is_replayed_in_parts_is_decided_once() -> None:
    large: list[Command] = [["SET", f"k{number}", b"x" * 300_000] for number in range(15)]
    with placed("leader", "--enable-debug-command", "yes") as place:
        for conditions, size in (("XX k0", 0), ("NX k0", 15)):
            place.node.pipeline("MULTI", *large, f"EXEC {conditions}")
            assert place.node.call("DBSIZE") == size
            assert len(digests(place)) == 1


def test_conditions_see_the_earlier_writes_of_the_pipeline_and_no_later_ones(place):
    for body in BODIES:
        calls = "SET {t}s 1", "MULTI", *body, "EXEC IFEQ {t}s 1", "SET {t}s 2"
        assert isinstance(place.node.pipeline(*calls)[-2], list), body


def test_an_expired_key_is_missing(place: Placement) -> None:
    for body in BODIES:
        place.node.pipeline("DEBUG SET-ACTIVE-EXPIRE 0", "SET {t}e v PX 20")
        place.cluster.advance(0.025)
        assert place.node.pipeline("MULTI", *body, "EXEC XX {t}e")[-1] is None, body
    assert len(digests(place)) == 1


def test_a_repeat_gets_the_first_outcome(place: Placement) -> None:
    def attempt(ticket: int, call: str) -> object:
        return place.node.pipeline("MULTI", "INCR {t}n", f"RESPKV.ONCE c {ticket} {call}")[-1]

    assert attempt(1, "EXEC NX {t}n") == attempt(1, "EXEC NX {t}n") == [1]
    assert attempt(1, "DISCARD NX {t}n") == [1]
    assert "ONCEMISMATCH" in str(attempt(1, "EXEC XX {t}n"))
    assert attempt(2, "EXEC IFEQ {t}s w") is None
    place.node.pipeline("SET {t}s w")
    assert attempt(2, "EXEC IFEQ {t}s w") is None


def test_a_changed_watched_key_decides_before_the_conditions(place: Placement) -> None:
    with place.node.raw_client() as client:
        for conditions in ("XX {t}s", "IFEQ {t}l v", "IFEQ"):
            client.pipeline("WATCH {t}s", "SET {t}s v")
            assert client.pipeline("MULTI", "INCR {t}n", f"EXEC {conditions}")[-1] is None
        assert client.pipeline("WATCH {t}s", "MULTI", "INCR {t}n", "EXEC NX {t}s")[-1] is None
        assert client.pipeline("SET {t}s v", "MULTI", "INCR {t}n", "EXEC")[-1] == [1]
        assert str(client.call("EXEC", "NX", "{t}s")) == "ERR EXEC without MULTI"


def test_an_aborted_transaction_neither_publishes_nor_caches_a_script(place: Placement) -> None:
    with place.node.raw_client() as listener:
        listener.pipeline("SUBSCRIBE news")
        for body in BODIES:
            place.node.pipeline("MULTI", *body, "PUBLISH news no", "EXEC NX {t}s")
        place.node.pipeline("MULTI", "INCR {t}n", "PUBLISH news yes", "EXEC XX {t}s")
        assert listener.reply()[-1] == b"yes"
    sha = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"  # of "return 1"
    assert place.node.call("SCRIPT", "EXISTS", sha) == [0]


@pytest.mark.parametrize("placement", ["standalone", "follower"])
def test_conditions_use_the_database_before_a_queued_select(placement: str) -> None:
    with placed(placement) as place, place.node.raw_client() as client:
        client.pipeline("SET k 0")
        assert client.pipeline("MULTI", "SELECT 1", "SET k 1", "EXEC NX k", "GET k")[-1] == b"0"
        assert client.pipeline("MULTI", "SELECT 1", "SET k 1", "EXEC XX k", "GET k")[-1] == b"1"


def test_a_condition_needs_the_permission_to_read_its_key(place: Placement) -> None:
    place.node.pipeline("ACL SETUSER u on nopass +@transaction +incr ~{t}n %R~{t}s %W~{t}l")
    with place.node.raw_client() as client:
        client.pipeline("AUTH u any")
        assert client.pipeline("MULTI", "INCR {t}n", "EXEC IFEQ {t}s v")[-1] == [1]
        for call in ("EXEC XX {t}s XX {t}l", "RESPKV.ONCE c 1 EXEC NX {t}other"):
            reply = client.pipeline("MULTI", "INCR {t}n", call)[-1]
            assert str(reply).startswith(DISCARDED + "NOPERM")
        assert client.call("INCR", "{t}n") == 2


@pytest.mark.parametrize("body", ["INCR {t}n", INCR])
def test_a_permission_is_checked_again_at_the_log_position(body: Command) -> None:
    with placed("follower", "--enable-debug-command", "yes") as place:
        node, leader = place.node, place.cluster.leader()
        node.pipeline("ACL SETUSER u on nopass +@all ~*")
        with node.raw_client() as client:
            client.pipeline("AUTH u any", "MULTI", body)
            place.cluster.stall(node, leader, 0.2)
            client.send_all("EXEC NX secret")
            assert leader.pipeline("ACL SETUSER u resetkeys ~{t}n") == [b"OK"]
            assert str(client.reply()).startswith(DISCARDED + "NOPERM")
        assert leader.call("GET", "{t}n") is None
        assert len(digests(place)) == 1


def test_the_keys_of_conditions_choose_the_slot() -> None:
    with SimulatedCluster() as cluster:
        leader = cluster.leader_of(b"t")
        other = next(node for node in cluster.nodes if node is not leader)
        for calls in (["INCR {t}n", "EXEC NX {u}"], ["EXEC NX {t} NX {u}"]):
            assert str(leader.pipeline("MULTI", *calls)[-1]).startswith("CROSSSLOT")
        assert str(other.pipeline("MULTI", "EXEC NX {t}")[-1]).startswith("MOVED")
        assert leader.call("GET", "{t}n") is None


def test_conditions_are_described_and_count_as_no_access() -> None:
    with SimulatedServer() as server:
        node = server.nodes[0]
        flags = node.pipeline("COMMAND GETKEYSANDFLAGS EXEC IFEQ a NX NX b")[0]
        assert flags == [[b"a", [b"RO", b"access"]], [b"b", [b"RO", b"access"]]]
        node.pipeline("SET a 1", "MULTI", "EXEC IFEQ a 1 NX b")
        stats = node.call("INFO", "stats")
        assert b"keyspace_hits:0\r" in stats
        assert b"keyspace_misses:0\r" in stats
