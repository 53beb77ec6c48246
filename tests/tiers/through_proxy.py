"""With `--through-proxy`, the comparisons and the idioms reach respkv through `respkv proxy`.

Other tests are left out: their subject is a reference server, a tool, cluster mode, the handlers
without a server, or a server of their own with particular listeners, files or options.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.data.commands.replicated.differences import is_among
from tests.harness.proxy_process import ProxyProcess

FIXTURES = {"served", "ours", "sockets", "ports"}  # these call `proxied`
WITHOUT_PROXY = ("handlers", "valkey", "cluster")  # beginnings of the parameters that choose a way
_LISTED = "CLIENT LIST shows the proxy's TCP connections, and its probe"
_PAUSED = "a script that may write has a ticket, so it is a write for CLIENT PAUSE WRITE"
# Tests whose subject the proxy changes by design.
LEFT_OUT = {
    "test_session_replies_match_redis?client-??": _LISTED,
    "*a client in WAIT is blocked*": _LISTED,
    "*lists of clients*": _LISTED,
    "*client filter *IP 127.0.0.1*": "the node sees the proxy's address, not a Unix socket",
    "test_info_counts_calls_from_clients_*": "the proxy's probes and handshakes count too",
    "test_a_paused_client_shows_as_blocked_and_can_be_killed": "an error precedes the close",
    "*pause: functions that do not write*": _PAUSED,
    "test_a_write_pause_blocks_scripts_that_may_write*True?": _PAUSED,
}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--through-proxy", action="store_true", help="run the comparisons through respkv proxy"
    )


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.through_proxy:
        config.hook.pytest_deselected(items=[item for item in items if not _has_proxy(item)])
        items[:] = filter(_has_proxy, items)


def _has_proxy(item: pytest.Item) -> bool:
    parameters = getattr(getattr(item, "callspec", None), "params", {})
    ways = [parameters[name] for name in ("mode", "through", "ours", "ports") if name in parameters]
    return not (
        FIXTURES.isdisjoint(getattr(item, "fixturenames", ()))
        or any(str(way).startswith(WITHOUT_PROXY) for way in ways)
        or is_among(item.name, LEFT_OUT)
    )


@contextmanager
def proxied(config: pytest.Config, directory: Path, ports: list[int]) -> Iterator[int | None]:
    """Yield the port of a proxy for these nodes; None without `--through-proxy`."""
    if not config.option.through_proxy:
        yield None
        return
    with ProxyProcess(directory, ports) as proxy:
        yield proxy.port
        assert "Traceback" not in proxy.log_text()
