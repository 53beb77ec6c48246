"""The admin client reports malformed and missing replies clearly, and never hangs."""

import socket
import threading
import time

import pytest

from respkv.tools.remote.client import REPLY_BYTES_MAX, ErrorReply, RespClient, Unreachable


def serve_once(server: socket.socket, payload: bytes, keeps_open: bool) -> None:
    """Accept one connection, read one command and send `payload`."""
    connection, _ = server.accept()
    with connection:
        connection.recv(65_536)
        try:
            connection.sendall(payload)
            if keeps_open:
                connection.recv(1)
        except ConnectionError:
            pass


def ping(payload: bytes, keeps_open: bool = True, timeout: float = 20.0) -> object:
    """Return the client's result for PING when the server sends `payload`."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        thread = threading.Thread(target=serve_once, args=(server, payload, keeps_open))
        thread.start()
        try:
            with RespClient("127.0.0.1", server.getsockname()[1], timeout=timeout) as client:
                return client.call("PING")
        finally:
            thread.join()


@pytest.mark.parametrize(
    ("payload", "reply"),
    [(b"+PONG\r\n", "PONG"), (b":-3\r\n", -3), (b"$-1\r\n", None), (b"*2\r\n$2\r\n\xc3\xa9\r\n*0\r\n", ["é", []])],
)  # fmt: skip
def test_replies(payload: bytes, reply: object) -> None:
    assert ping(payload) == reply


def test_an_error_reply_keeps_the_servers_message() -> None:
    with pytest.raises(ErrorReply, match=r"^NOAUTH Authentication required\.$"):
        ping(b"-NOAUTH Authentication required.\r\n")


@pytest.mark.parametrize(
    "payload",
    [b"HTTP/1.1 400 Bad Request\r\n\r\n", b"$x\r\n", b"*1000000000\r\n", b"+" + b"x" * (REPLY_BYTES_MAX + 1)],
    ids=["HTTP", "no length", "huge", "endless"],
)  # fmt: skip
def test_a_reply_that_is_not_resp_is_reported(payload: bytes) -> None:
    with pytest.raises(Unreachable, match="is not a Redis server"):
        ping(payload)


@pytest.mark.parametrize("payload", [b"", b"+PON", b"$10\r\nabc", b"*2\r\n:1\r\n"])
def test_a_closed_connection_is_reported(payload: bytes) -> None:
    with pytest.raises(Unreachable, match=r"no response from .*: closed"):
        ping(payload, keeps_open=False)


def test_a_silent_server_times_out() -> None:
    started = time.monotonic()
    with pytest.raises(Unreachable, match=r"no response from .*: timed out"):
        ping(b"+PON", timeout=0.1)
    assert time.monotonic() - started < 10
