"""CLIENT TRACKING and CLIENT CACHING act at their place in a pipeline or a transaction."""

from collections.abc import Iterator
from typing import Any

import pytest

from respkv.replication.replica.execution import client_handlers
from tests.harness.client import Command
from tests.server.node.frontend.placements import Placement, placed

ON, OFF, YES = "CLIENT TRACKING ON", "CLIENT TRACKING OFF", "CLIENT CACHING YES"
OPTIN, BCAST = f"{ON} OPTIN", f"{ON} BCAST"
A, B, C = "GET {t}a", "GET {t}b", "GET {t}c"
SET_A, SET_B = "SET {t}a 1", "SET {t}b 1"
SCRIPT = ["EVAL", "return 1", "1", "{t}x"]
READ_B = ["return redis.call('GET', '{t}b')", "1", "{t}x"]
ABORTED = ["WATCH {t}x", "INCR {t}x", "MULTI"]


@pytest.fixture(params=["standalone", "leader", "follower", "cluster"])
def place(request: pytest.FixtureRequest) -> Iterator[Placement]:
    with placed(request.param) as placement:
        yield placement


def invalidated(place: Placement, *commands: Command) -> tuple[str, str]:
    """Return the keys invalidated during a pipeline, and by later writes; `*` stands for all."""
    client = place.node.raw_client(resp=3)

    def keys() -> str:
        client.send_all("EXISTS {t}none", "PING")
        found = []
        while (reply := client.reply()) != b"PONG":
            if isinstance(reply, list) and reply[:1] == [b"invalidate"]:
                found += [key[-1:].decode() for key in reply[1] or [b"*"]]
        return "".join(found)

    client.send_all(*commands)
    during = keys() + keys()
    place.writable[0].call("MSET", "{t}a", "0", "{t}b", "0", "{t}c", "0")
    later = keys()
    client.close()
    return during, later


def test_options_in_a_transaction_cover_the_reads_behind_them(place: Placement) -> None:
    extras: list[Any] = ["ECHO read-only", "INCR {t}x", SCRIPT]
    for extra in extras:
        for commands, tracked in [
            ([OPTIN, YES, "MULTI", "PTTL {t}a", A, extra, "EXEC", B], "a"),  # as rueidis does
            ([OPTIN, "MULTI", A, YES, extra, B, "EXEC", C], "b"),
            ([f"{ON} OPTOUT", "MULTI", A, "CLIENT CACHING NO", B, extra, "EXEC", C], "ac"),
            (["MULTI", A, ON, B, extra, "EXEC", C], "bc"),
            ([ON, "MULTI", A, OFF, extra, "EXEC", B], ""),
        ]:
            assert invalidated(place, *commands) == ("", tracked), commands
    assert invalidated(place, "MULTI", ON, A, SET_A, SCRIPT, "EXEC") == ("a", "")
    assert invalidated(place, "MULTI", SET_A, BCAST, SET_B, "EXEC") == ("b", "abc")
    assert invalidated(place, *ABORTED, ON, A, "EXEC", B) == ("", "")
    assert invalidated(place, ON, A, *ABORTED, OFF, "EXEC", B) == ("", "ab")


def test_options_do_not_cover_the_writes_before_them(place: Placement) -> None:
    assert invalidated(place, ON, A, SET_A, B, OFF) == ("a", "")
    if not place.node.machine.node.in_cluster_mode:
        assert invalidated(place, ON, A, B, SET_A, f"{ON} NOLOOP", SET_B) == ("a", "")
        assert invalidated(place, SET_A, BCAST, SET_B) == ("b", "abc")
        assert invalidated(place, SET_A, SCRIPT, BCAST, SET_B) == ("b", "abc")


def test_a_script_tracks_its_undeclared_keys(
    place: Placement, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("EVAL", "EVAL_RO"):
        assert invalidated(place, ON, [name, *READ_B]) == ("", "b")
        assert invalidated(place, OPTIN, "MULTI", A, YES, [name, *READ_B], "EXEC") == ("", "b")
    monkeypatch.setattr(client_handlers, "READ_BYTES_MAX", 1)
    for name in ("EVAL", "EVAL_RO"):
        assert invalidated(place, ON, [name, *READ_B]) == ("*", "")


def test_a_broadcast_precedes_the_reply_to_a_later_read() -> None:
    with placed("follower") as place:
        client = place.node.raw_client(resp=3)
        client.call(*BCAST.split())
        leader = place.cluster.leader()
        place.cluster.delay(leader, place.node, 0.02)
        for _ in range(3):
            value = b"%d" % leader.call("INCR", "key")
            client.send("GET", "key")
            place.cluster.advance(0.005)
            place.node.pause()  # it then gets the entry and the read's confirmation together
            place.cluster.advance(0.05)
            place.node.resume()
            assert client.replies(2) == [[b"invalidate", [b"key"]], value]
