"""Times the key browser on a standalone server with many keys.

python -m tests dashboard-keys --count 1000000
"""

import argparse
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import redis
from playwright.sync_api import Page, expect

from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess
from tests.tools.http.dashboard.browser import chromium, dashboard, open_page, region

BATCH = 5000


def add_keys(client: redis.Redis, count: int) -> None:
    """Write `count` keys in one group, and one key that a scan finds last."""
    client.set("a-needle-here", "")
    for first in range(0, count, BATCH):
        client.mset({f"item:{number}": "" for number in range(first, min(count, first + BATCH))})


def browse(page: Page, count: int) -> Iterator[str]:
    """Use the browser on more keys than it scans by itself; yield the name of each finished step."""
    group, status = (
        page.get_by_role("row", name="item:"),
        region(page, "Keys").get_by_role("status"),
    )
    open_page(page, "Data")
    expect(group).to_be_visible()
    yield "first rows"
    page.get_by_role("button", name="item:").click()
    expect(region(page, "Key list").get_by_text("string")).to_have_count(100)
    expect(status).to_contain_text("found so far")
    yield "open a group, with type, TTL and size"
    page.get_by_role("button", name="Scan all").click()
    expect(status).to_have_text(f"{count:,} keys")
    expect(region(page, "Keys")).to_contain_text("Only 5,000 names are listed")
    yield "count all its keys"
    page.get_by_label("Filter keys").fill("needle")
    expect(status).to_have_text("1 key")
    yield "search all keys for a substring"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--count", type=int, default=1_000_000, help="more than 5,000")
    count = parser.parse_args().count
    with tempfile.TemporaryDirectory() as folder, ServerProcess(Path(folder, "data")) as server:
        with redis.Redis(port=server.port, socket_timeout=None) as client:
            add_keys(client, count)
        with (
            HttpServer(server.port) as http,
            chromium() as browser,
            dashboard(browser, http.address) as page,
        ):
            expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
            began = time.monotonic()
            for step in browse(page, count):
                print(f"{step}: {time.monotonic() - began:.1f} s", flush=True)
                began = time.monotonic()
