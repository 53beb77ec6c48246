"""Limits on request headers, which uvicorn would buffer without bound before any middleware."""

import asyncio
from http import HTTPStatus
from typing import Any, Final, cast

from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from respkv.tools.http.problems import Problem

HEADER_BYTES_MAX: Final = 64 << 10  # with the request line; also applies to trailers
HEADER_SECONDS: Final = 20.0
CLOSED: Final = "respkv.closed"  # in a scope: a future that is done once the client has closed
_COMMAND_PATHS: Final = (
    "/command", "/upstash", "/upstash/", "/upstash/pipeline", "/upstash/multi-exec"
)  # fmt: skip


class _JoinedWrites:
    """The transport of a response whose body follows its headers at once. Both share a packet."""

    def __init__(self, transport: asyncio.Transport) -> None:
        self._transport = transport
        self._head = b""

    def write(self, data: bytes) -> None:
        if self._head:
            self._transport.writelines((self._head, data) if data else (self._head,))
        else:
            self._head = data

    def __getattr__(self, name: str) -> Any:
        return getattr(self._transport, name)


class BoundedProtocol(HttpToolsProtocol):
    """HTTP/1.1 with a limit on the size of the headers, and on the time to send them."""

    _header_bytes = 0  # received since the parser last finished headers or a piece of a body
    _is_refused = False
    _timer: asyncio.TimerHandle | None = None

    def connection_made(self, transport: Any) -> None:
        """Give the client as long to begin its first request as any later one."""
        super().connection_made(transport)
        self._closed: asyncio.Future[None] = self.loop.create_future()
        self.timeout_keep_alive_task = self.loop.call_later(
            self.timeout_keep_alive, self.timeout_keep_alive_handler
        )

    def connection_lost(self, exc: Exception | None) -> None:
        """Release the timer, and tell the request in flight."""
        self._closed.set_result(None)
        self._stop_timer()
        super().connection_lost(exc)

    def data_received(self, data: bytes | memoryview) -> None:
        """Feed the parser in pieces, so that it never holds much more than the limit."""
        while data and not self._is_refused and not self.transport.is_closing():
            room = HEADER_BYTES_MAX - self._header_bytes
            piece, data = data[:room], data[room:]
            self._header_bytes += len(piece)
            super().data_received(piece)
            if self._header_bytes >= HEADER_BYTES_MAX:
                self._refuse(431, f"The URL and the headers exceed {HEADER_BYTES_MAX >> 10} KiB")
        if self._timer is None and self._is_between_requests():
            self._timer = self.loop.call_later(HEADER_SECONDS, self._time_out)

    def on_headers_complete(self) -> None:
        """Start the request."""
        self._header_bytes = 0
        self._stop_timer()
        cast(dict[str, Any], self.scope)[CLOSED] = self._closed
        super().on_headers_complete()
        path = self.scope["path"]
        is_joined = path.startswith("/kv") or path in _COMMAND_PATHS  # none of them streams
        if is_joined and self.scope["method"] != "HEAD" and not self.expect_100_continue:
            self.cycle.transport = cast(asyncio.Transport, _JoinedWrites(self.transport))

    def on_body(self, body: bytes) -> None:
        """Pass on a piece of the body, which `Limits` counts."""
        self._header_bytes = 0
        super().on_body(body)

    def _is_between_requests(self) -> bool:
        return self.cycle is None or self.cycle.response_complete

    def _stop_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _time_out(self) -> None:
        if self._header_bytes and not self._is_refused and not self.transport.is_closing():
            self._refuse(408, f"The headers did not arrive within {HEADER_SECONDS:.0f} s")
        self.transport.close()

    def _refuse(self, status: int, detail: str) -> None:
        """Respond, and discard further input: closing now could reset the response."""
        self._is_refused = True
        if not self._is_between_requests():  # it would pass for an earlier request's response
            self.transport.close()
            return
        response = Problem(status, detail, {"Connection": "close"}).response()
        lines = [f"HTTP/1.1 {status} {HTTPStatus(status).phrase}".encode()]
        lines += [b"%b: %b" % header for header in response.raw_headers]
        self.transport.write(b"\r\n".join([*lines, b"", response.body]))
        if self.transport.can_write_eof():
            self.transport.write_eof()
