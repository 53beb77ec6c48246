import pytest
import redis

from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess


# Not for the session: Playwright's event loop would be in the way of asynchronous tests.
@pytest.fixture(scope="module")
def browser():
    from tests.tools.http.dashboard.browser import chromium  # the default tier has no Playwright

    with chromium() as browser:
        yield browser


@pytest.fixture(scope="module")
def open_server(tmp_path_factory):
    """A standalone server without a password, and its HTTP process."""
    with (
        ServerProcess(tmp_path_factory.mktemp("node") / "data") as node,
        HttpServer(node.port) as http,
    ):
        yield node, http


@pytest.fixture
def stored(open_server):
    """A client of `open_server`, which is empty."""
    with redis.Redis(port=open_server[0].port, protocol=2) as client:
        client.flushall()
        yield client


@pytest.fixture
def data_page(browser, open_server, stored):
    from tests.tools.http.dashboard.browser import dashboard, open_page

    with dashboard(browser, open_server[1].address) as page:
        open_page(page, "Data")
        yield page
