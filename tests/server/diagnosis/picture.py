"""Takes docs/top.png: `respkv top` on three nodes with a slow script and a growing queue.

python -m tests top-picture   (use an idle machine)
"""

import io
import json
import time

import redis
from rich.console import Console
from rich.terminal_theme import MONOKAI

import respkv
from respkv.cli.top import draw
from tests.manual.pages import DOCS
from tests.server.diagnosis.test_incidents import repeating, run_top
from tests.tools.http.dashboard.browser import chromium

ROWS = 3
COLUMNS = 120
SLOW_SCRIPT = "local total = 0 for i = 1, 1e7 do total = total + i end return total"
PAGE = (
    '<pre style="display: inline-block; margin: 0; padding: 16px; font: 14px/20px monospace; '
    'color: {foreground}; background: {background}">{code}</pre>'
)


def fill(client: redis.Redis) -> None:
    with client.pipeline(transaction=False) as pipeline:
        for number in range(600):
            pipeline.set(f"session:{number}", "x" * 500, ex=3600)
            pipeline.set(f"page:{number // 3}", "x" * 30 * number)
            pipeline.xadd("orders", {"item": number})
        pipeline.xgroup_create("orders", "billing", "0").execute()
    client.slowlog_reset()


def report_of_an_incident() -> dict:
    with respkv.Cluster(replicated=True, appendfsync="always") as cluster:
        names = "web", "billing", "reporting"
        web, billing, reporting = (
            node.client(client_name=name) for node, name in zip(cluster.nodes, names, strict=True)
        )
        fill(web)
        with repeating(
            lambda: (web.get("page:1"), web.get("session:1"), web.lpush("jobs", "send-mail")),
            lambda: billing.xreadgroup("billing", "worker", {"orders": ">"}, count=1),
            lambda: (reporting.eval(SLOW_SCRIPT, 1, "totals"), time.sleep(1)),
        ):
            return json.loads(run_top(cluster.nodes[0], "--json"))


def main() -> None:
    console = Console(file=io.StringIO(), width=COLUMNS, record=True)
    console.print(draw(report_of_an_incident(), ROWS))
    with chromium() as browser:
        page = browser.new_page(device_scale_factor=1.5)
        page.set_content(console.export_html(theme=MONOKAI, code_format=PAGE, inline_styles=True))
        page.locator("pre").screenshot(path=DOCS / "top.png")
