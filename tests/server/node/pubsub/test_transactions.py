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
