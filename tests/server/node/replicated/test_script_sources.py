"""A follower sends a script's source to the leader once, and no client notices the difference."""

import pytest

from respkv.replication.replica.protocol.forward import Forward, decode_forward, encode_forward
from respkv.replication.replica.protocol.script_sources import SOURCES_BYTES_MAX, ScriptSources
from tests.harness.simulated import SimulatedNode

SOURCE = b"--" + b"x" * 20_000 + b"\nreturn redis.call('INCR', KEYS[1])"
CALL = ["EVAL", SOURCE, "1", "count"]


def forwarded_by(node: SimulatedNode) -> bytearray:
    """Return a buffer that collects what the node forwards from now on."""
    sent, carry = bytearray(), node.machine.carry

    def observe(number, messages):
        for partition, message in messages:
            if isinstance(message, Forward):
                sent.extend(b"".join(encode_forward(partition, message)))
        carry(number, messages)

    node.machine.carry = observe
    return sent


def test_every_form_of_call_shares_one_source(group) -> None:
    follower = group.followers()[0]
    client, sent = follower.raw_client(), forwarded_by(follower)
    by_sha = ["evalsha", client.call("SCRIPT", "LOAD", SOURCE), "1", "count"]
    assert client.pipeline(*[by_sha] * 50) == list(range(1, 51))
    assert client.pipeline("MULTI", by_sha, "EVAL return(0) 0", CALL, "EXEC")[-1] == [51, 0, 52]
    for call in by_sha, CALL:
        assert client.call("RESPKV.ONCE", "id", "1", *call) == 53
    assert client.pipeline("MULTI", by_sha, "RESPKV.ONCE id 2 EXEC")[-1] == [54]
    assert client.call("SCRIPT", "FLUSH") == b"OK"
    replies = client.pipeline(["eval", *CALL[1:]], ["EVAL", "", "0"], ["EVAL_RO", *CALL[1:]], CALL)
    assert (replies[:2], replies[3]) == ([55, None], 56)
    assert "read-only" in str(replies[2])
    assert sent.count(SOURCE) == 1
    assert len(sent) < len(SOURCE) + 100 * 60


@pytest.mark.parametrize("fault", ["lost", "late"])
def test_a_source_arrives_although_its_first_call_is_dropped(group, fault) -> None:
    leader, follower = group.leader(), group.followers()[0]
    assert follower.call("CONFIG", "SET", "late-write-ms", "250") == b"OK"
    impatient, patient = follower.raw_client(), follower.raw_client()
    group.advance(2)
    if fault == "lost":
        group.cut(follower, inbound=False)
    else:
        group.delay(follower, leader, 0.7)
    impatient.send(CALL)
    group.advance(0.01)
    patient.send(CALL)
    group.advance(0.2)
    impatient.close()
    group.advance(0.5)
    group.delay(follower, leader, 0.001)
    group.heal()
    assert patient.reply() == 1
    group.advance(1)
    assert patient.call(CALL) == 2


def test_a_source_arrives_although_its_first_call_gets_busy(group) -> None:
    leader, follower = group.leader(), group.followers()[0]
    client, sent = follower.raw_client(), forwarded_by(follower)
    leader.call("CONFIG", "SET", "busy-reply-threshold", "100")
    leader.raw_client().send("EVAL", "while true do end", "0")
    group.advance(0.3)
    assert "BUSY" in str(client.call(CALL))
    leader.call("SCRIPT", "KILL")
    group.advance(0.2)
    assert [client.call(CALL) for _ in range(3)] == [1, 2, 3]
    assert sent.count(SOURCE) == 2


def test_calls_succeed_whichever_side_loses_its_sources(group) -> None:
    leader, follower = group.leader(), group.followers()[0]
    assert follower.call(*CALL) == 1
    follower.kill()
    group.start(follower)
    clients = [node.raw_client() for node in group.followers()]
    assert [client.call(CALL) for client in clients] == [2, 3]
    leader.machine.partitions[0]._forwarder.window.drop_accepted_sources()
    assert [client.call(CALL) for client in clients] == [4, 5]
    leader.pause()
    for client in clients:
        client.send(CALL)
    group.advance(0.01)
    leader.kill()
    assert {client.reply() for client in clients} == {6, 7}


def test_both_sides_evict_the_least_recently_used_source() -> None:
    follower, leader = ScriptSources(), ScriptSources()
    size = SOURCES_BYTES_MAX * 2 // 5
    batches = [("ab", 2), ("a", 0), ("c", 1), ("a", 0), ("b", 1), ("dab", 1), ("bad", 0), ("a", 0)]
    for names, new in [*batches, ("b", 1)]:
        sources = [name.encode() * size for name in names]
        encoded = follower.encode(sources)
        assert len(encoded) // size == new
        assert leader.decode(encoded) == sources


def test_a_batch_has_both_messages_and_scripts_or_is_truncated() -> None:
    message = Forward(1, 2, 1, 1, 1, True, b"p", b"messages")
    message.scripts = b"scripts"
    data = b"".join(encode_forward(0, message))
    decoded = decode_forward(data, 0, len(data))[1]
    assert (decoded.messages, decoded.scripts, decoded.payload) == (b"messages", b"scripts", b"p")
    for end in range(len(data) - 1):
        with pytest.raises(ValueError, match="truncated"):
            decode_forward(data, 0, end)
