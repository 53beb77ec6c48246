"""Request limits and protocol errors, compared byte for byte with redis-server."""

import socket
from collections.abc import Iterator
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from respkv.base.errors import ProtocolError
from respkv.data.wire.inline import split_inline
from respkv.data.wire.reply import encode
from respkv.data.wire.request import RequestParser
from tests.data.commands.reference import REDIS_8, VALKEY, Reference

NO_AUTH = b"-NOAUTH Authentication required.\r\n"


class RedisServer(Reference):
    """A redis-server on a Unix socket; each stream gets its own connection."""

    def answers(self, stream: bytes) -> bytes:
        """Send the stream and return all bytes received until the connection closes."""
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(20)
            connection.connect(str(self._path))
            received = b""
            try:
                connection.sendall(stream)
                connection.shutdown(socket.SHUT_WR)
            except OSError:
                pass  # the server replied and closed before reading everything
            try:
                while data := connection.recv(1 << 16):
                    received += data
            except ConnectionResetError:
                pass
            return received


def serve(directory: Path, *options: str, kind: str = REDIS_8) -> Iterator[RedisServer]:
    server = RedisServer(directory, *options, kind=kind)
    try:
        yield server
    finally:
        server.close()


@pytest.fixture(scope="module")
def redis_server(
    tmp_path_factory: pytest.TempPathFactory, redis_programs: None
) -> Iterator[RedisServer]:
    yield from serve(tmp_path_factory.mktemp("redis"))


@pytest.fixture(scope="module")
def locked_server(
    tmp_path_factory: pytest.TempPathFactory, redis_programs: None
) -> Iterator[RedisServer]:
    yield from serve(tmp_path_factory.mktemp("redis"), "--requirepass", "secret")


def our_answers(stream: bytes, authenticated: bool = True) -> bytes:
    """Return the replies of a server that has respkv's parser and only ECHO."""
    parser = RequestParser()
    parser.authenticated = authenticated
    answers = []
    runs = parser.feed(stream)
    while runs:
        for argv in [argv for argvs, _ in runs for argv in argvs]:
            if argv[0] == b"AUTH":
                parser.authenticated = True
                answers.append(b"+OK\r\n")
            else:
                answers.append(encode(argv[1], 2) if parser.authenticated else NO_AUTH)
        runs = parser.feed(b"") if parser.held else []
    if parser.error is not None:
        answers.append(encode(parser.error, 2))
    return b"".join(answers)


ECHO = b"*2\r\n$4\r\nECHO\r\n$1\r\na\r\n"
STREAMS = [
    b"*2147483647\r\n",
    b"*2147483648\r\n",
    b"*-2147483649\r\n",
    b"*0\r\n",
    b"*-1\r\n",
    b"*-10\r\n",
    b"*1a\r\n",
    b"*\r\n",
    b"*+1\r\n",
    b"* 1\r\n",
    b"*01\r\n",
    b"*-0\r\n",
    b"*--1\r\n",
    b"*99999999999999999999\r\n",
    b"*1\r\n:4\r\n",
    b"*1\r\n\r\n",
    b"*1\r\n\xff\r\n",
    b"*1\r\n*1\r\n",
    b"*1\r\n\n\r\n",
    b"*1\r\n$-1\r\n",
    b"*1\r\n$\r\n",
    b"*1\r\n$4a\r\n",
    b"*1\r\n$04\r\nPING\r\n",
    b"*1\r\n$536870912\r\n",
    b"*1\r\n$536870913\r\n",
    b"*1\r\n$9223372036854775808\r\n",
    b"ECHO a\n",
    b"ECHO a\r\n",
    b"\r\n\r\n \t \r\nECHO a\r\n",
    b'ECHO "a\r\n',
    b"ECHO 'a\r\n",
    b'ECHO "a"b\r\n',
    b"ECHO 'a'b\r\n",
    b'ECHO "a\\"\r\n',
    b"ECHO " + b"a" * 65000 + b"\r\n",
]


@pytest.mark.parametrize("stream", STREAMS, ids=lambda stream: repr(stream[:30]))
def test_malformed_stream_gets_the_replies_of_redis(
    redis_server: RedisServer, stream: bytes
) -> None:
    """The stream sits between two valid commands, which both servers must answer or drop alike."""
    stream = ECHO + stream + ECHO
    assert our_answers(stream) == redis_server.answers(stream)


@pytest.fixture(scope="module")
def valkey_server(tmp_path_factory, redis_programs):
    yield from serve(tmp_path_factory.mktemp("valkey"), kind=VALKEY)


@pytest.mark.parametrize(
    "stream",
    [
        b"*2\r\n$4\r\nECHO\r\n$1\r\nabc",
        b"*2\r\n$4\r\nECHO\r\n$1\r\na\rx",
        b"*2\r\n$4\r\nECHO\r\n$1\r\na\n\n",
        b"*2\r\n$4\r\nECHO\r\n$100000\r\n" + b"a" * 100_002 + b"\r\n",
        b"*2\r$4\r\nECHO",
        b"*0\rx",
        b"*x\rx",
        b"*2\r\n$4\rxECHO\r\n$1\r\na\r\n",
        b"*2\r\n$x\rx",
        b"*2\r\nx4\rx",
    ],
    ids=lambda stream: repr(stream[:30]),
)
def test_a_missing_crlf_gets_the_replies_of_valkey(valkey_server, stream):
    stream = ECHO + stream + ECHO
    assert our_answers(stream) == valkey_server.answers(stream)


@pytest.mark.parametrize("arguments", [1, 20])
def test_limits_are_lifted_after_auth_in_the_same_chunk(
    locked_server: RedisServer, arguments: int
) -> None:
    """Clients that pipeline do not wait for the answer to AUTH."""
    big = b"*2\r\n$4\r\nECHO\r\n$20000\r\n" + b"a" * 20000 + b"\r\n"
    wide = b"*%d\r\n$3\r\nDEL\r\n" % (arguments + 1) + b"$1\r\na\r\n" * arguments
    stream = b"AUTH secret\r\n" + ECHO + big
    assert our_answers(stream, authenticated=False) == locked_server.answers(stream)
    stream = b"*2\r\n$4\r\nAUTH\r\n$6\r\nsecret\r\n" + wide
    assert locked_server.answers(stream) == b"+OK\r\n:0\r\n"
    assert our_answers(stream, authenticated=False) == b"+OK\r\n$1\r\na\r\n"


@pytest.mark.parametrize("beginning", [b"ECHO ", b"*", b"*1\r\n$", b"*2\r\n$1\r\na\r\n$"])
@pytest.mark.parametrize("length", [100, 65_000, 100_000])
def test_long_unterminated_line_is_refused(
    valkey_server: RedisServer, beginning: bytes, length: int
) -> None:
    """The limit is 64 KiB; redis-server accepts a longer line that ends within the same read."""
    stream = ECHO + beginning + b"1" * length
    assert our_answers(stream) == valkey_server.answers(stream)


@pytest.mark.parametrize(
    "stream",
    [
        b"*10\r\n$3\r\nDEL\r\n" + b"$1\r\na\r\n" * 9 + ECHO,
        b"*11\r\n" + b"$1\r\na\r\n" * 11 + ECHO,
        b"*2\r\n$4\r\nECHO\r\n$16384\r\n" + b"a" * 16384 + b"\r\n" + ECHO,
        b"*2\r\n$4\r\nECHO\r\n$16385\r\n" + b"a" * 16385 + b"\r\n" + ECHO,
        b"*2\r\n$536870913\r\n",
        b"DEL" + b" a" * 20 + b"\r\n",
    ],
    ids=lambda stream: repr(stream[:30]),
)
def test_unauthenticated_client_has_lower_limits(locked_server: RedisServer, stream: bytes) -> None:
    assert our_answers(stream, authenticated=False) == locked_server.answers(stream)


@given(
    st.text("ab '\"\\xn0f9\t~é", max_size=16).map(lambda text: text.encode("latin-1"))
    | st.binary(max_size=12).map(lambda line: line.replace(b"\n", b"").replace(b"\0", b""))
)
@example(b'"\\x41\\x4g\\q\\a\\b\\t\\r\\n\\\\"')
@example(b"'\\'\\x41\\n'")
@example(b'"a"b')
@example(b"a\"b\" c'd'")
@example(b"\"\" ''")
def test_inline_commands_are_split_as_redis_splits_them(
    redis_server: RedisServer, line: bytes
) -> None:
    """A line with a zero byte is the exception: redis-server never finds its end."""
    try:
        expected = encode(split_inline(line.removesuffix(b"\r")), 2)
    except ProtocolError as error:
        expected = encode(error, 2)
    assert redis_server.answers(b'EVAL "return ARGV" 0 ' + line + b"\n") == expected
