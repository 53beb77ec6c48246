"""Without a password, cross-site and DNS rebinding requests from browsers are refused."""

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
def test_same_origin_requests_to_an_ip_address_or_localhost_are_served(http_standalone, host):
    assert status(http_standalone, {"Host": host, "Origin": f"http://{host}"}) == 200


@pytest.mark.parametrize(
    "host",
    [
        *("page.example", "localhost.example:80", "127.0.0.1.example"),
        *("a{b.example:80", "a`b.example", 'a"b.example', "[::1].example", "localhost:1.example"),
    ],
)
def test_a_host_name_that_allows_dns_rebinding_is_refused(http_standalone, host):
    assert status(http_standalone, {"Host": host, "Origin": f"http://{host}"}) == 403


@pytest.mark.parametrize(
    "headers",
    [{"Origin": "http://page.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}],
)
def test_a_cross_site_request_is_refused(http_standalone, headers):
    assert status(http_standalone, headers) == 403
