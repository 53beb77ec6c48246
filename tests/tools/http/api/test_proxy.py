"""The API and Swagger UI behind nginx, under a path prefix."""

import httpx
import pytest

from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.tools.http.api.conftest import ADMIN
from tests.tools.http.dashboard.browser import chromium
from tests.tools.http.nginx import Nginx

pytestmark = pytest.mark.ecosystem


@pytest.fixture(scope="module")
def proxy(tmp_path_factory, locked_port):
    with Nginx(tmp_path_factory.mktemp("proxy"), locked_port) as nginx:
        yield nginx


@pytest.fixture
def http(proxy):
    options = {"auth": ADMIN, "verify": False, "timeout": WAIT_TIMEOUT_SECONDS}
    with httpx.Client(base_url=proxy.address, headers={"Host": "redis.example"}, **options) as http:
        yield http


def test_keys_links_and_streams_pass_unchanged(http):
    created = http.put("/kv/a//b%2F%2F%25%3F%20?ttl=600", json={"value": 1})
    assert created.json()["key"] == "a//b//%? "
    assert http.get(created.url.join(created.headers["Location"])).json() == {"value": 1}
    assert http.get("/status/").headers["Location"] == "/redis/status"
    assert http.get("/openapi.json").json()["servers"] == [{"url": "/redis"}]
    with http.stream("GET", "/upstash/subscribe/a%2Fb?_token=admin:secret") as stream:
        assert next(stream.iter_lines()) == "data: subscribe,a/b,1"


def test_only_the_proxys_own_pages_can_write(http):
    for status, headers in (
        (200, {"Origin": "https://redis.example"}),
        (403, {"Origin": "https://page.example"}),
        (403, {"Origin": "https://redis.example:444"}),
        (403, {"Origin": "http://redis.example", "Sec-Fetch-Site": "cross-site"}),
        (403, {"Sec-Fetch-Site": "same-site", "Sec-Fetch-Mode": "navigate"}),
    ):
        assert http.post("/upstash", json=["PING"], headers=headers).status_code == status


def test_swagger_sends_requests_through_the_proxy(proxy):
    with chromium() as browser:
        page = browser.new_page(
            ignore_https_errors=True, http_credentials={"username": ADMIN[0], "password": ADMIN[1]}
        )
        page.set_default_timeout(WAIT_TIMEOUT_SECONDS * 1000)
        for address in (proxy.address, proxy.bare_address):
            page.goto(f"{address}/docs")
            page.get_by_text("Run a Redis command").click()
            page.locator(".try-out__btn").click()
            with page.expect_response(f"{address}/command?db=0") as sent:
                page.locator(".execute").click()
            assert sent.value.status == 200


def test_a_session_stays_under_the_prefix_and_ends_with_the_logout(proxy):
    with httpx.Client(base_url=proxy.bare_address, timeout=WAIT_TIMEOUT_SECONDS) as http:
        http.post("/session", json={"user": ADMIN[0], "password": ADMIN[1]})
        assert [each.path for each in http.cookies.jar] == ["/redis"]
        with http.stream("GET", "/events") as stream:
            assert next(stream.iter_lines()).startswith("data: {")
        assert http.delete("/session").status_code == 204
        assert (list(http.cookies), http.get("/overview").status_code) == ([], 401)
