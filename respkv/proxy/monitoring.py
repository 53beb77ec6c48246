"""Answers GET /health and GET /metrics, without the packages of the extra `http`."""

from typing import Final

from respkv.proxy.host import Transport
from respkv.proxy.proxy import Proxy

REQUEST_BYTES_MAX: Final = 8 << 10


def health(proxy: Proxy) -> tuple[str, str]:
    """Return an HTTP status and a line of text."""
    nodes = proxy.shared.nodes
    if proxy.is_stopping:
        return "503 Service Unavailable", "stopping\n"
    if nodes.failed_at:
        return "503 Service Unavailable", f"{nodes.refusal or 'no node answers'}\n"
    if nodes.stalled_at:
        return "503 Service Unavailable", "disks hang, so no write is served\n"
    return "200 OK", f"using {nodes.current.name}\n"


def metrics(proxy: Proxy) -> str:
    """Return the metrics in the text format of Prometheus."""
    shared, report = proxy.shared, proxy.shared.report
    rows: list[tuple[str, float, str]] = [
        ("ready", int(health(proxy)[0] == "200 OK"), "Whether the current node serves."),
        ("clients", len(shared.sessions), "Open sessions."),
        ("connections_total", report.connections, "Accepted connections."),
        ("commands_total", report.commands, "Commands sent for unpinned clients."),
        ("moves_total", report.moves, "Changes of the node."),
        ("pause_seconds_total", report.paused_seconds, "Length of the pauses that have ended."),
        ("lost_links_total", report.lost_links, "Links of unpinned clients that have failed."),
        ("gaps_total", report.gaps, "Subscribers that may have missed messages."),
        ("seals_total", report.seals, "Tickets sealed after a lost connection."),
        ("pins_total", report.pins, "Connections that a failure will close."),
        ("give_ups_total", report.give_ups, "Clients that got errors and were closed."),
        ("pushed_back_total", report.pushed_back, "Pops undone for a client that had left."),
    ]
    lines = []
    for suffix, value, meaning in rows:
        name, kind = f"respkv_proxy_{suffix}", "counter" if suffix.endswith("_total") else "gauge"
        lines.append(f"# HELP {name} {meaning}\n# TYPE {name} {kind}\n{name} {value}\n")
    return "".join(lines)


class HttpConnection:
    """Answers one request, and closes."""

    def __init__(self, proxy: Proxy) -> None:
        self._proxy = proxy
        self._transport: Transport | None = None
        self._request = b""

    def connection_made(self, transport: Transport) -> None:
        """Wait for the request."""
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        """Answer once the headers are complete."""
        self._request += data
        is_complete = b"\r\n\r\n" in self._request or len(self._request) > REQUEST_BYTES_MAX
        if self._transport is None or not is_complete:
            return
        method, _, rest = self._request.partition(b" ")
        path = rest.partition(b" ")[0].partition(b"?")[0]
        status, text = "404 Not Found", "respkv proxy serves GET /health and GET /metrics\n"
        if method in (b"GET", b"HEAD") and path == b"/health":
            status, text = health(self._proxy)
        elif method in (b"GET", b"HEAD") and path == b"/metrics":
            status, text = "200 OK", metrics(self._proxy)
        body = text.encode()
        head = (
            f"HTTP/1.1 {status}\r\nContent-Type: text/plain; version=0.0.4; charset=utf-8\r\n"
            f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
        )
        self._transport.write(head.encode() + (b"" if method == b"HEAD" else body))
        self._transport.close()

    def eof_received(self) -> bool:
        """Close."""
        return False

    def connection_lost(self, error: Exception | None) -> None:
        """Forget the transport."""
        self._transport = None
