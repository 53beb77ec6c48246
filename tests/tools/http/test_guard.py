"""Without a password, cross-site and DNS rebinding requests are refused; other hosts are not local."""

import httpx
import pytest

from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

FROM_AFAR = {"X-Forwarded-For": "192.0.2.1"}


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


def test_a_client_of_another_host_lacks_the_permissions_of_a_local_one(tmp_path):
    options = "--requirepass", "secret", "--enable-debug-command", "local"
    with (
        ServerProcess(tmp_path / "data", *options) as server,
        HttpServer(server.port) as http,
        httpx.Client(base_url=http.address, auth=("default", "secret"), trust_env=False) as client,
    ):
        for _ in range(2):  # also on the connections that the other one has left
            debug = ["DEBUG", "SLEEP", "0"]
            assert client.post("/command", json=debug).json() == {"result": "OK"}
            assert "not allowed" in client.post("/command", json=debug, headers=FROM_AFAR).text
            assert client.post("/command", json=["PING"], headers=FROM_AFAR).status_code == 200


def test_an_unprotected_port_serves_other_hosts_from_a_protected_node(shared_server):
    with HttpServer(shared_server.port, "--protected-mode", "no") as http:
        assert status(http, FROM_AFAR) == 200
