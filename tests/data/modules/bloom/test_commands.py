"""The replies of the BF commands, and their limits.

The two data files have the replies of RedisBloom 2.8.2, as Latin-1, and its RDB file after them.
"""

import json
import struct
from pathlib import Path

import pytest

from respkv.data.keyspace.rdb.payload import seal
from respkv.data.modules.bloom.header import HEAD, LAYER
from tests.data.commands.reference import Ours
from tests.harness.client import InlineClient
from tests.manual.pages import examples

RDB_FILE = Path(__file__).with_name("redisbloom-2.8.2.rdb")
RECORDED = list(map(json.loads, RDB_FILE.with_suffix(".jsonl").read_text().splitlines()))
ITEMS = [b"item %d" % number for number in range(3_000)]
CHANGED_IN_REDIS_8 = {
    "BF.RESERVE b 0 10": "-ERR error rate must be in the range (0.000000, 1.000000)",
    "BF.RESERVE b 1 10": "-ERR error rate must be in the range (0.000000, 1.000000)",
    "BF.RESERVE b 0.1 0": "-ERR capacity must be in the range [1, 1073741824]",
    "BF.INSERT d CAPACITY 0 ITEMS x": "-Bad capacity",
    "BF.INSERT d ERROR 2 ITEMS x": "-Bad error rate",
}
FOOTER_BYTES = 12  # of a reply of DUMP: the RDB version, the checksum and the line's end


@pytest.fixture
def client(server):
    with InlineClient(server) as connection:
        yield connection


def chunks_of(client, key):
    cursor, chunks = 0, []
    while (chunk := client.call("BF.SCANDUMP", key, str(cursor)))[0]:
        cursor = chunk[0]
        chunks.append(chunk)
    return chunks


@pytest.mark.parametrize("protocol", [2, 3])
def test_replies_are_those_of_redisbloom(protocol):
    ours = Ours()
    for case in RECORDED:
        argv, expected = case["command"].encode().split(), case[f"resp{protocol}"].encode("latin-1")
        if b"zero" in argv:  # EXPANSION 0, which Redis 8 accepts
            continue
        if case["command"] in CHANGED_IN_REDIS_8:
            expected = CHANGED_IN_REDIS_8[case["command"]].encode() + b"\r\n"
        if argv[0] == b"DUMP":
            assert ours.call(argv, protocol)[:-FOOTER_BYTES] == expected[:-FOOTER_BYTES]
        elif argv[0] != b"COPY":
            assert ours.call(argv, protocol) == expected, argv
    ours.check_replicas()


def test_a_filter_grows_and_keeps_its_error_rate(client):
    added = sum(client.call("BF.MADD", "f", *ITEMS))
    assert client.pipeline("BF.CARD f", "BF.INFO f FILTERS") == [added, [5]]
    first = b"bytes:144 bits:1152 hashes:8 hashwidth:64 capacity:100 size:100 ratio:0.005"
    assert client("BF.DEBUG f")[:2] == [b"size:%d" % added, first]
    assert all(client.call("BF.MEXISTS", "f", *ITEMS))
    assert sum(client.call("BF.MEXISTS", "f", *map(bytes.upper, ITEMS))) < 0.02 * len(ITEMS)


def test_copies_are_equal_and_independent(client):
    client("BF.RESERVE f 0.0001 1000 EXPANSION 700")  # the second layer has two chunks
    client.call("BF.MADD", "f", *ITEMS)
    chunks = chunks_of(client, "f")
    for chunk in chunks:
        assert client.call("BF.LOADCHUNK", "loaded", str(chunk[0]), chunk[1]) == b"OK"
    assert client.call("RESTORE", "restored", "0", client("DUMP f")) == b"OK"
    assert client.pipeline("COPY f copy", "BF.ADD f new") == [1, 1]
    for key in "loaded", "restored", "copy":
        assert chunks_of(client, key) == chunks
        assert client(f"BF.ADD {key} {key}") == 1
    assert client("BF.MEXISTS f new loaded restored copy") == [1, 0, 0, 0]


def test_only_a_change_aborts_a_transaction(client):
    client.pipeline("BF.ADD f a", "EXPIRE f 900")
    assert client.pipeline("WATCH f", "BF.ADD f a", "MULTI", "PING", "EXEC")[-1] == [b"PONG"]
    assert client.pipeline("WATCH f", "BF.ADD f b", "MULTI", "PING", "EXEC")[-1] is None
    assert client("TTL f") > 0


@pytest.mark.parametrize(
    "line",
    [
        "BF.RESERVE f 0.01 400000000",
        "BF.RESERVE f 0.01 9223372036854775807",
        "BF.RESERVE f 5e-324 1",
        "BF.INSERT f CAPACITY 9223372036854775807 ERROR 1e-300 ITEMS a",
    ],
)
def test_a_capacity_beyond_the_limit_is_refused(client, line):
    assert "lower capacity" in client(line)
    assert client("EXISTS f") == 0


def test_a_layer_beyond_the_limit_ends_the_reply(client):
    first, error = client("BF.INSERT f CAPACITY 1 EXPANSION 4000000000 ITEMS a b c")
    assert (first, "another key" in str(error)) == (1, True)
    assert client("BF.MEXISTS f a b c") == [1, 0, 0]


def test_a_filter_can_have_as_many_layers_as_its_error_rate_allows(client):
    client("BF.RESERVE f 1e-320 1 EXPANSION 1")
    assert "another key" in str(client.call("BF.MADD", "f", *ITEMS[:20])[-1])
    assert client.call("RESTORE", "g", "0", client("DUMP f")) == b"OK"


@pytest.mark.parametrize(
    "changes",
    [
        {0: 2},  # the items of the filter differ from those of its layer
        {1: 0},
        {1: 2},
        {2: 1},  # 32-bit hashes
        {4: 0, 5: 0},
        {5: 1 << 40},
        {4: 1 << 40, 5: 8 << 40},
        {7: float("nan")},
        {8: float("inf")},
        {9: 4_000_000_000},
        {10: 0},
        {10: (1 << 64) - 1},
        {11: 9},
    ],
)
def test_a_bad_header_creates_nothing(client, changes):
    client("BF.ADD f a")
    layout = struct.Struct(HEAD.format + LAYER.format[1:])
    fields = dict(enumerate(layout.unpack(client("BF.SCANDUMP f 0")[1]))) | changes
    assert client.call("BF.LOADCHUNK", "g", "1", layout.pack(*fields.values())).startswith("ERR")
    assert client("EXISTS g") == 0


def test_a_chunk_must_lie_within_one_layer(client):
    client("BF.INSERT f CAPACITY 1 ITEMS a b")
    before = client("DUMP f")
    for cursor in -(2**63), 0, 1, 4, 11, 18, 21, 2**63 - 1:
        assert client(f"BF.LOADCHUNK f {cursor} four").startswith("ERR invalid")
    assert client("DUMP f") == before


def test_a_changed_payload_is_refused_or_usable():
    ours = Ours(proves=False)
    ours.call(b"BF.INSERT f CAPACITY 1 ITEMS a b".split())
    body = ours.call([b"DUMP", b"f"]).partition(b"\r\n")[2][:-FOOTER_BYTES]
    for at in range(len(body)):
        for changed in [body[:at] + bytes([byte]) + body[at + 1 :] for byte in (0, 1, 0x7F, 0xFF)]:
            reply = ours.call([b"RESTORE", b"g", b"0", seal(changed), b"REPLACE"])
            assert reply in (b"+OK\r\n", b"-ERR Bad data format\r\n")
            assert ours.call(b"BF.MADD g c d e".split()).startswith(b"*")


def test_the_example_of_the_manual_runs(server):
    names = {}
    exec(examples("bloom.md").replace("Redis(", f"Redis(port={server.port}"), names)
    names["filters"].client.close()
