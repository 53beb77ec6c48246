"""A transaction that subscribes is answered before its client gets a message, as in Valkey."""

import pytest

from tests.server.node.frontend.placements import placed

OTHERS = ([], ["GET {t}"], ["SET {t} v"], [["EVAL_RO", "return 1", "1", "t"]])


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("placement", ["standalone", "leader", "follower", "cluster"])
def test_the_reply_to_exec_precedes_the_messages_of_its_subscriptions(placement, resp):
    with placed(placement) as place:
        for others in OTHERS:
            for verb in ("SUBSCRIBE", "PSUBSCRIBE"):
                with place.node.raw_client(resp=resp) as client:
                    client.socket.settimeout(1)
                    queued = [f"{verb} a", "PUBLISH a 1", *others, "PUBLISH a 2"]
                    reply = client.pipeline("SET {t} v", "MULTI", *queued, "EXEC")[-1]
                    assert list(reply[0]) == [verb.lower().encode(), b"a", 1], queued
                    assert [each[-1] for each in client.replies(2)] == [b"1", b"2"], queued


@pytest.mark.parametrize("placement", ["standalone", "leader", "follower", "cluster"])
@pytest.mark.parametrize(
    ("source", "counts", "messages"),
    [
        ("return 1", [0, 1, 1], [b"2", b"3"]),
        ("redis.call('PUBLISH', 'b', 'x')", [0, 0, 1], [b"3"]),  # "2" must precede its message
    ],
)
def test_publish_beside_a_script_counts_the_subscription_that_it_reaches(
    placement, source, counts, messages
):
    queued = "PUBLISH a 1", "SUBSCRIBE a", "PUBLISH a 2", ["EVAL", source, "1", "t"], "PUBLISH a 3"
    with placed(placement) as place, place.node.raw_client() as other:
        other.pipeline("PSUBSCRIBE *")
        with place.node.raw_client(resp=3) as client:
            reply = client.pipeline("MULTI", *queued, "EXEC")[-1]
            assert [count - 1 for count in reply[::2]] == counts  # without the other client
            assert [each[-1] for each in client.replies(len(messages))] == messages
        published = [b"1", b"2", *[b"x"] * ("PUBLISH" in source), b"3"]
        assert [each[-1] for each in other.replies(len(published))] == published
