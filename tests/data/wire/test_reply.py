"""Reply encoding: hiredis, which any client may use, decodes the value that was encoded."""

from typing import Any

import hiredis
import pytest
from hypothesis import given
from hypothesis import strategies as st
from librt.strings import BytesWriter

from respkv.base.errors import CommandError
from respkv.data.wire.reply import (
    NULL_ARRAY,
    OK,
    DoubleText,
    MapReply,
    Push,
    SetReply,
    Verbatim,
    bulk,
    encode,
    format_double,
    write_short,
)

scalars = st.one_of(
    st.none(),
    st.booleans(),
    st.integers(-(1 << 63), (1 << 63) - 1),
    st.floats(allow_nan=False),
    st.binary(max_size=2000),
    st.binary(max_size=50).map(bytearray),
    st.text(st.characters(codec="ascii", exclude_characters="\r\n"), max_size=20),
    st.just(OK),
    st.just(NULL_ARRAY),
    st.binary(max_size=50).map(Verbatim),
    st.decimals(-180, 180, places=17).map(lambda number: DoubleText(b"%.17f" % number)),
    st.text("abc \r\n", max_size=20).map(lambda text: CommandError(b"ERR " + text.encode())),
)
keys = st.one_of(st.binary(max_size=10), st.integers(-5, 2000))
replies = st.recursive(
    scalars,
    lambda inner: st.one_of(
        st.lists(inner, max_size=4),
        st.lists(inner, max_size=4).map(tuple),
        st.dictionaries(keys, inner, max_size=4),
        st.lists(keys, max_size=4, unique=True).map(SetReply),
    ),
    max_leaves=12,
)


def decode(data: bytes) -> Any:
    reader = hiredis.Reader()
    reader.feed(data)
    decoded = reader.gets()
    assert reader.gets() is False, "more than one reply"
    return decoded


def as_client_sees(reply: Any, resp: int) -> Any:
    """Return the value as hiredis decodes it; see the table at the top of `wire/reply.py`."""
    if reply is None or reply is NULL_ARRAY:
        return None
    if isinstance(reply, bool):
        return reply if resp == 3 else int(reply)
    if isinstance(reply, float):
        return reply if resp == 3 else format_double(reply)
    if isinstance(reply, str):
        return reply.encode()
    if isinstance(reply, bytearray):
        return bytes(reply)
    if isinstance(reply, DoubleText):
        return float(reply.text) if resp == 3 else reply.text
    if isinstance(reply, Verbatim):
        return reply.text
    if isinstance(reply, CommandError):
        return reply.text.rstrip(b"\r\n").replace(b"\r", b" ").replace(b"\n", b" ").decode()
    if isinstance(reply, (list, tuple)):
        return [as_client_sees(item, resp) for item in reply]
    if isinstance(reply, SetReply):
        return [as_client_sees(item, resp) for item in reply.items]
    if isinstance(reply, dict):
        pairs = [
            (as_client_sees(key, resp), as_client_sees(value, resp)) for key, value in reply.items()
        ]
        return dict(pairs) if resp == 3 else [part for pair in pairs for part in pair]
    return reply


def comparable(decoded: Any) -> Any:
    """Return the value with errors replaced by their messages, so that they can be compared."""
    if isinstance(decoded, hiredis.ReplyError):
        return str(decoded)
    if isinstance(decoded, list):
        return [comparable(item) for item in decoded]
    if isinstance(decoded, dict):
        return {key: comparable(value) for key, value in decoded.items()}
    return decoded


@pytest.mark.slow
@pytest.mark.parametrize("resp", [2, 3])
@given(reply=replies)
def test_a_reply_decodes_to_its_value(resp: int, reply: Any) -> None:
    assert comparable(decode(encode(reply, resp))) == as_client_sees(reply, resp)


@pytest.mark.parametrize("length", [0, 1, 1023, 1024, 1025, 70_000])
def test_bulk_strings_of_any_length(length: int) -> None:
    assert decode(bulk(b"v" * length)) == b"v" * length


@pytest.mark.parametrize("number", [-(1 << 63), -1, 0, 1, 1024, 1025, (1 << 63) - 1])
def test_integers_of_any_size(number: int) -> None:
    assert decode(encode(number, 2)) == decode(encode([number], 3))[0] == number


@pytest.mark.parametrize("resp", [2, 3])
def test_a_short_reply_is_written_as_it_is_encoded(resp: int) -> None:
    short = [None, OK, b"", b"v" * 255, 0, 999, 1000, 1001, 1_000_000, 1_020_003, (1 << 63) - 1]
    short += [1.5, -0.0, 12.0, float("-inf")]
    short += [[], list(short), MapReply([], []), MapReply([b"a", b"b"], [b"1", None])]
    others = [-1, True, b"v" * 256, "PONG", CommandError(b"ERR no"), [1] * 17, [[1]]]
    nested = [*[[1, each] for each in others], *[MapReply([b"a"], [each]) for each in others]]
    for reply in [*short, *others, *nested]:
        out = BytesWriter()
        out.write(b"earlier")
        is_written = write_short(reply, resp, out)
        assert out.getvalue() == b"earlier" + (encode(reply, resp) if is_written else b"")
        assert is_written == any(reply is each for each in short)


def test_out_of_band_data_is_a_push_in_resp3_only() -> None:
    assert encode(Push([b"message", b"channel", b"text"]), 3).startswith(b">3\r\n")
    assert encode(Push([b"message", b"channel", b"text"]), 2).startswith(b"*3\r\n")


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (float("inf"), b"inf"),
        (float("-inf"), b"-inf"),
        (float("nan"), b"nan"),
        (0.1, b"0.1"),
        (-19.99, b"-19.99"),
        (-0.0, b"-0"),
        (1798912800.1, b"1798912800.1"),
        (1798912800.1234567, b"1.7989128001234567e+9"),
        (0.000012, b"0.000012"),
        (1e-7, b"1e-7"),
        (1e17, b"100000000000000000"),
        (1e23, b"99999999999999990000000"),
    ],
)
def test_doubles_are_formatted_as_in_redis(number: float, text: bytes) -> None:
    assert encode(number, 3) == b",%b\r\n" % text
    assert encode(number, 2) == bulk(text)


def test_an_error_stays_on_its_line() -> None:
    assert encode(CommandError(b"ERR a\r\nb"), 2) == b"-ERR a  b\r\n"
