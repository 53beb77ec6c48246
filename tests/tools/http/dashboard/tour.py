"""Visits every page: light, dark and at phone width; directly and through nginx; in each state.

    python -m tests dashboard-tour [--replicated] [--screenshots FOLDER]

The cluster has a password, and its keys, values, names and slow log contain HTML. Through nginx,
the browser logs in as a read-only ACL user.
"""

import argparse
import contextlib
import os
import re
import tempfile
from collections.abc import Iterator
from pathlib import Path

import redis
from playwright.sync_api import Page, expect

from tests.harness.dev_cluster import DevCluster
from tests.harness.http_server import HttpServer
from tests.tools.http.dashboard.browser import (
    HTML,
    assert_well_formed,
    chromium,
    dashboard,
    figure,
    log_in,
    open_page,
    region,
)
from tests.tools.http.nginx import Nginx

PASSWORD = "secret"
VIEWER_RULES = re.findall(
    r"ACL SETUSER viewer on >PASSWORD (.*)",
    (Path(__file__).parents[4] / "docs/dashboard.md").read_text(),
)[0]
LOOKS = {"light": ("light", 1280), "dark": ("dark", 1280), "phone": ("light", 390)}
HEADLINES = {  # each state has one node fewer than the one before
    "healthy": "Healthy",
    "degraded": "Degraded: 1 of 3 nodes down",
    "no-quorum": "Quorum lost: no keys are available",
    "no-nodes": "Outage: no node is reachable",
}


def add_sample_data(client: redis.Redis | redis.RedisCluster) -> None:
    """Write keys of every type, some in groups, and a stream with pending entries."""
    with client.pipeline(transaction=False) as pipeline:
        for number in range(40):
            pipeline.hset(f"user:{number}:profile", mapping={"name": HTML, HTML: number})
            pipeline.rpush(f"user:{number}:cart", HTML)
            pipeline.set(f"session:{number}", "x" * 10 * number, ex=3600)
        for number in range(1, 6):
            pipeline.xadd("orders", {"item": HTML}, id=f"1700000000000-{number}")
            pipeline.sadd(f"{HTML}:{number}", HTML)
        pipeline.zadd("scores", {HTML: 1.5, "ada": 7})
        pipeline.set("motd", HTML, ex=9000)
        pipeline.execute()
    for group in "billing", HTML:
        client.xgroup_create("orders", group, "0")
    client.xreadgroup("billing", HTML, {"orders": ">"}, count=2)


def visit_pages(page: Page, state: str) -> Iterator[str]:
    """Check each page of a three-node cluster with the sample data, and yield its name."""
    is_available = state in ("healthy", "degraded")
    open_page(page, "Overview")
    expect(page.get_by_role("heading", level=1)).to_have_text(HEADLINES[state])
    expect(figure(page, "Keys")).to_have_text(re.compile(r"^\d{3}$") if is_available else "Unknown")
    tolerated = {"healthy": "1 node", "no-nodes": "Unknown"}.get(state, "None")
    expect(figure(page, "Failures tolerated")).to_have_text(tolerated)
    yield "overview"
    open_page(page, "Nodes")
    down = list(HEADLINES).index(state)
    expect(page.get_by_text("unreachable", exact=True)).to_have_count(down)
    if down:
        expect(page.get_by_role("link", name=HEADLINES[state])).to_be_visible()
    yield "nodes"
    open_page(page, "Data")
    if is_available:
        expect(page.get_by_role("row", name="user:")).to_contain_text("80 keys")
        page.get_by_role("link", name="orders").click()
        expect(region(page, "Pending entries").get_by_role("row", name=HTML)).to_have_count(2)
        expect(region(page, "Consumer groups")).to_contain_text("1 consumer · 2 pending · lag 3")
    else:
        expect(region(page, "Keys")).to_contain_text("Cannot list keys")
    yield "data"
    open_page(page, "Diagnose")
    expect(region(page, "Largest keys")).to_contain_text(
        "orders" if is_available else "Unavailable"
    )
    expect(page.get_by_text("Loading …")).to_have_count(0)
    yield "diagnose"


def _check_looks(page: Page, name: str, screenshots: Path | None) -> None:
    for look, (scheme, width) in LOOKS.items():
        page.emulate_media(color_scheme=scheme)
        page.set_viewport_size({"width": width, "height": 800})
        assert_well_formed(page)
        if screenshots:
            page.evaluate("scrollTo(0, 0)")
            page.screenshot(path=screenshots / f"{name}-{look}.png", full_page=True)
    print(f"{name}: ok ({', '.join(LOOKS)})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--replicated", action="store_true", help="instead of cluster mode")
    parser.add_argument("--screenshots", type=Path, metavar="FOLDER")
    options = parser.parse_args()
    os.environ["RESPKV_CLUSTER_SECRET"] = "of the tour"  # the nodes get a password below
    with contextlib.ExitStack() as stack:
        enter = stack.enter_context
        cluster = enter(DevCluster("--ephemeral", *["--replicated"] * options.replicated))
        connect = redis.Redis if options.replicated else redis.RedisCluster
        client = enter(connect("127.0.0.1", cluster.port, client_name=HTML))
        client.config_set("slowlog-log-slower-than", 0)
        add_sample_data(client)
        client.config_set("slowlog-log-slower-than", 10_000)
        client.execute_command("ACL SETUSER", "viewer", "on", f">{PASSWORD}", *VIEWER_RULES.split())
        client.config_set("requirepass", PASSWORD)
        http = enter(HttpServer(cluster.port, "--password", PASSWORD))
        proxy = enter(Nginx(Path(enter(tempfile.TemporaryDirectory())), http.port))
        browser = enter(chromium())
        addresses = {"direct": http.address, "nginx": proxy.address}
        pages = {route: enter(dashboard(browser, address)) for route, address in addresses.items()}
        for route, page in pages.items():
            expect(page).to_have_title("Log in · respkv")
            _check_looks(page, f"{route}-login", options.screenshots)
            log_in(page, PASSWORD, "viewer" if route == "nginx" else "")
            expect(page).to_have_title("Overview · respkv")
        for killed, state in enumerate(HEADLINES):
            if killed:
                cluster.control("kill", str(killed))  # first the node that HTTP is attached to
            for route, page in pages.items():
                page.reload()
                for name in visit_pages(page, state):
                    _check_looks(page, f"{route}-{state}-{name}", options.screenshots)
