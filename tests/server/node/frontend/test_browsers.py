"""Cross-protocol scripting: commands in an HTTP request from a browser are never run."""

from pathlib import Path

import pytest

from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.server.node.sessions import Sockets, redis_at

pytestmark = pytest.mark.system


REQUEST = b"POST / HTTP/1.1|Host: 127.0.0.1|Content-Type: text/plain||SET k page|"


def answer_until_closed(path: Path | int, request: bytes) -> bytes:
    """Send a request, and return everything received until the server closes the connection."""
    with Client(path).socket as connection:
        connection.sendall(request.replace(b"|", b"\r\n"))
        answer = b""
        try:
            while received := connection.recv(65536):
                answer += received
        except ConnectionResetError:
            pass
        return answer


@pytest.mark.parametrize(
    "request_sent",
    [
        REQUEST,
        REQUEST.removeprefix(b"POST / HTTP/1.1|"),
        b"GET / HTTP/1.1|hOST: 127.0.0.1||SET k page|",
        b"*2|$4|post|$1|/|*3|$3|SET|$1|k|$4|page|",
        b"MULTI|SET k page|POST /|EXEC|",
        b"SUBSCRIBE news|POST /|RESET|SET k page|",
        b"CLIENT PAUSE 20|PING|POST /|SET k page|",
    ],
)
def test_commands_after_an_http_header_are_not_run(sockets: Sockets, request_sent: bytes) -> None:
    for path in sockets:
        with redis_at(path) as client:
            client.set("k", "mine")
            assert b"page" not in answer_until_closed(path, request_sent)
            assert client.get("k") == b"mine"


def test_a_command_that_is_only_similar_is_unknown(sockets: Sockets) -> None:
    for path in sockets:
        answer = answer_until_closed(path, b"HOST a|POSTS|QUIT|")
        assert answer.count(b"-ERR unknown command") == 2


def test_the_warning_about_http_requests_is_rate_limited(tmp_path: Path) -> None:
    path = tmp_path / "s"
    options = ("--unixsocket", str(path), "--requirepass", "secret")
    with ServerProcess(tmp_path / "data", *options) as server:
        for _ in range(3):
            assert answer_until_closed(path, REQUEST) == b""
        assert server.log.read_text().count("which sent POST") == 1
