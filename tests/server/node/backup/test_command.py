"""RESPKV.BACKUP as the backup tool uses it, and with malformed arguments."""

import json

import pytest

from respkv.server.daemon.commands.backup import HOLDS_MAX
from tests.tools.backup.deployment import Deployment

pytestmark = pytest.mark.system


@pytest.fixture
def client(server):
    with Deployment(server).connect() as client:
        yield client
        client.call("RESPKV.BACKUP", "RELEASE")


def test_status_covers_the_writes_before_it_and_keeps_the_order_of_replies(client):
    first, _ = client.pipeline("RESPKV.BACKUP STATUS", "SET key value")
    second, pong = client.pipeline("RESPKV.BACKUP STATUS", "PING")
    before, after = [json.loads(each)["replicas"][0] for each in (first, second)]
    assert after["applied_index"] > before["applied_index"]
    assert pong == b"PONG"


def test_a_transfer_survives_the_next_snapshot(client):
    client.pipeline("SET key 1", "SAVE")
    index = json.loads(client.call("RESPKV.BACKUP", "STATUS"))["replicas"][0]["snapshot_index"]
    (whole,) = client.pipeline(f"RESPKV.BACKUP SNAPSHOT 0 {index} 0")
    client.pipeline("SET key 2", "SAVE", "SET key 3", "SAVE")
    assert client.pipeline(f"RESPKV.BACKUP SNAPSHOT 0 {index} 10") == [whole[10:]]
    assert client.pipeline(f"RESPKV.BACKUP ENTRIES 0 {index}") == [None]  # nothing held them


def test_malformed_requests_are_refused(client):
    for words in (
        "OTHER", "STATUS 1", "SNAPSHOT 0 1", "SNAPSHOT 0 1 -1", "ENTRIES 0 x", "ENTRIES 9 0",
        "ENTRIES 0 99999999999", "HOLD", "HOLD name", "HOLD name 0 0", "STORED 1", "RELEASE 1",
        "BASE", "BASE name", "BASE absent 0", "BASE name 9",
    ):  # fmt: skip
        (reply,) = client.pipeline(f"RESPKV.BACKUP {words}")
        assert str(reply).startswith(("ERR syntax", "ERR value", "TRYAGAIN")), words
    replies = client.pipeline(*[f"RESPKV.BACKUP HOLD {at} 0 0 0" for at in range(HOLDS_MAX + 1)])
    assert replies[-2] == b"OK"
    assert "respkv backup release" in str(replies[-1])
