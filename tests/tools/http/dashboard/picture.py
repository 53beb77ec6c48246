"""Takes docs/dashboard.png: the overview of a dev-cluster, a little after a node was killed.

python -m tests dashboard-picture   (use an idle machine)
"""

import redis
from playwright.sync_api import expect

from tests.harness.dev_cluster import DevCluster
from tests.manual.pages import DOCS
from tests.tools.http.dashboard.browser import chromium, dashboard, region
from tests.tools.http.dashboard.tour import add_sample_data

SIZE = {"width": 1280, "height": 1100}


def main() -> None:
    with DevCluster("--ephemeral", with_http=True) as cluster, chromium() as browser:
        address = cluster.process.stdout.readline().split()[-1]
        with redis.RedisCluster("127.0.0.1", cluster.port) as client:
            add_sample_data(client)
        with dashboard(browser, address, viewport=SIZE, device_scale_factor=1.5) as page:
            page.get_by_role("button", name="1 min").click()
            for seconds, action in (25, "Kill"), (12, "Start"):
                page.wait_for_timeout(seconds * 1000)
                page.get_by_role("button", name=f"{action} :{cluster.ports[2]}").click()
            page.wait_for_timeout(25_000)
            expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
            page.get_by_label("Chart: Write latency").hover(position={"x": 260, "y": 50})
            last = region(page, "Charts").locator(".card", has_text="Fsync time").bounding_box()
            clip = {**SIZE, "x": 0, "y": 0, "height": last["y"] + last["height"] + 18}
            page.screenshot(path=DOCS / "dashboard.png", clip=clip)
