"""A restored stream has exactly the nodes that appending its entries builds."""

from random import Random

import pytest

from respkv.base.errors import BadDataFormat
from respkv.data.keyspace.rdb.listpack import listpack_items
from respkv.data.keyspace.rdb.stream_entries import pack_entries, read_entries
from respkv.data.keyspace.rdb.stream_transcoder import transcode
from respkv.data.keyspace.types.streams.stream import MAX_ID, Stream
from tests.data.commands.generic.listpacks import pack_listpack

FIELDS = ([b"job", b"12"], [b"job", b"13"], [b"f" * 300], [b""])
TEXTS = (b"", b"007", b"-0", b"1.5", b"9223372036854775808", b"resize", b"x" * 63, b"y" * 64)
LONG = (b"z" * 125, b"z" * 126, b"z" * 254, b"z" * 255, b"z" * 4_095, b"z" * 4_096)


def random_value(rng: Random) -> bytes:
    if rng.random() < 0.02:
        return rng.choice(LONG)
    edge = rng.choice((2 ** rng.randrange(64), 10 ** rng.randrange(19))) - rng.randrange(2)
    return rng.choice((rng.choice(TEXTS), b"%d" % edge, b"%d" % -edge))


def random_stream(seed: int) -> Stream:
    """Return a stream; the seed decides how often its fields change and its ids jump."""
    rng, stream = Random(seed), Stream()
    oddness = (0, 0.02, 0.5)[seed % 3]
    entry_id, fields = rng.choice((0, 1_700_000_000_000 << 64)), FIELDS[0]
    for _ in range(rng.randrange(1, 330)):
        entry_id += rng.choice((1, 300, 1 << 64, 70_000 << 64))
        if rng.random() < oddness / 30:
            entry_id += min(1 << rng.randrange(128), (MAX_ID - entry_id) // 2)
        if rng.random() < oddness:
            fields = rng.choice(FIELDS)
        values = [random_value(rng) if seed % 2 else b"v" for _ in fields]
        stream.append(
            entry_id, [item for pair in zip(fields, values, strict=True) for item in pair]
        )
    return stream


def restored(listpacks: list[tuple[int, bytes]]) -> Stream:
    stream = Stream()
    for base, packed in listpacks:
        read_entries(base, packed, stream)
    return stream


def state(stream: Stream) -> tuple[bytes, int, int]:
    return stream.dump(), len(stream), stream.memory_bytes()


@pytest.mark.parametrize("seed", range(24))
def test_restored_stream_equals_the_appended_one(seed: int) -> None:
    stream = random_stream(seed)
    assert state(restored(list(pack_entries(stream)))) == state(stream)


def test_usual_entries_need_no_general_reader() -> None:
    source, stream = Stream(), Stream()
    for number in range(1, 300):
        source.append(
            number, [b"ab"[number % 3 // 2 :], b"v" * (number % 70), b"n", b"%d" % number]
        )
    assert all(transcode(*each, stream)[1] for each in pack_entries(source))
    assert state(stream) == state(source)


def three_entries() -> list[bytes]:
    """Return a listpack's elements: the entries 5-0, 6-0 and 7-0 with the field `f`."""
    return b"3 0 1 f 0   2 0 0 a 4   2 1 0 b 4   2 2 0 c 4".split()


@pytest.mark.parametrize("last_flags", [b"2", b"02"], ids=["usual", "unusual"])
def test_deleted_entries_are_dropped(last_flags: bytes) -> None:
    elements = three_entries()
    elements[5], elements[15] = b"3", last_flags
    expected = Stream()
    expected.append(6 << 64, [b"f", b"b"])
    expected.append(7 << 64, [b"f", b"c"])
    assert state(restored([(5 << 64, pack_listpack(elements))])) == state(expected)


def test_number_in_a_string_element_counts_as_an_integer() -> None:
    packed = pack_listpack([*three_entries()[:-2], b"abc", b"4"]).replace(b"abc", b"100")
    usual = pack_listpack(listpack_items(packed))
    assert len(usual) < len(packed)
    assert state(restored([(5 << 64, packed)])) == state(restored([(5 << 64, usual)]))


def test_damaged_listpack_is_refused_after_valid_entries() -> None:
    elements = three_entries()
    packed = pack_listpack(elements)
    for damaged in (
        pack_listpack(elements[:-1]),
        pack_listpack([*elements[:16], b"1", *elements[17:]]),  # an id twice
        packed[:4] + b"\1\0" + packed[6:],
        packed[:-1] + b"\0",
        packed + b"\xff",
    ):
        with pytest.raises(BadDataFormat):
            restored([(5 << 64, damaged)])
