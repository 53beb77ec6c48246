"""Without a password, no page of another site gets at the keys through somebody's browser."""

import httpx
import pytest

from tests.harness.http_server import HttpServer

pytestmark = pytest.mark.system


def status(server: HttpServer, headers: dict[str, str]) -> int:
    with httpx.Client(trust_env=False) as client:
        return client.post(f"{server.address}/command", json=["PING"], headers=headers).status_code


@pytest.mark.parametrize(
    "host", ["127.0.0.1", "10.1.2.3:80", "[::1]", "[::1]:8080", "LocalHost:1", "app.localhost"]
)
def test_its_own_pages_are_served_by_an_address_or_as_localhost(http_of_one, host):
    assert status(http_of_one, {"Host": host, "Origin": f"http://{host}"}) == 200


@pytest.mark.parametrize(
    "host",
    [
        *("page.example", "localhost.example:80", "127.0.0.1.example"),
        *("a{b.example:80", "a`b.example", 'a"b.example', "[::1].example", "localhost:1.example"),
    ],
)
def test_a_name_that_may_have_come_to_mean_this_machine_is_refused(http_of_one, host):
    assert status(http_of_one, {"Host": host, "Origin": f"http://{host}"}) == 403


@pytest.mark.parametrize(
    "headers",
    [{"Origin": "http://page.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}],
)
def test_a_page_of_another_site_is_refused(http_of_one, headers):
    assert status(http_of_one, headers) == 403
