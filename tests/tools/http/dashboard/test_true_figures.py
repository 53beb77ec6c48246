"""Verdicts and figures report no fault that is not there, and hide none."""

import re

import pytest
import redis
from playwright.sync_api import expect

from tests.harness.wait import wait_until
from tests.tools.http.dashboard.browser import button, confirm, log_in, open_page, region
from tests.tools.http.dashboard.test_changing_cluster import (
    added_node,
    dev_page,
    states,
    wait_settled,
)

pytestmark = pytest.mark.ecosystem
both_modes = pytest.mark.parametrize("mode", [(), ("--replicated",)], ids=["cluster", "replicated"])
RECORD_TEXTS = """() => {
  window.texts = new Set();
  new MutationObserver(() => texts.add(document.querySelector("main").innerText))
    .observe(document.body, { subtree: true, childList: true, characterData: true });
}"""


def wait_for_writes(page):
    def acknowledged():
        return int(page.locator(".score p").first.inner_text().replace(",", ""))

    before = acknowledged()
    wait_until(lambda: acknowledged() > before + 400)


@both_modes
def test_flushed_and_refused_writes_are_neither_lost_nor_charted(browser, mode):
    with dev_page(browser, *mode) as (cluster, page), redis.Redis(port=cluster.ports[1]) as client:
        wait_for_writes(page)
        client.flushall()
        wait_for_writes(page)
        expect(page.locator(".lost")).to_have_text("Lost0")
        client.config_set("maxmemory", 1)
        expect(page.locator(".values .chip", has_text="Writes")).to_have_text("Writes0")
        client.config_set("maxmemory", 0)
        wait_for_writes(page)
        found = page.request.get(page.url.partition("#")[0] + "kv").json()["items"][0]["key"]
        page.request.post(page.url.partition("#")[0] + "command", data=["DECRBY", found, 7])
        expect(page.locator(".lost")).not_to_have_text("Lost0")


def test_diagnose_shows_no_errors_of_the_dashboard_itself(browser):
    with dev_page(browser) as (cluster, page):
        with redis.Redis(port=cluster.port) as client:
            client.config_set("requirepass", "secret")
        log_in(page, "secret")
        wait_for_writes(page)
        open_page(page, "Diagnose")
        expect(page.locator("main")).to_contain_text("INCR")
        expect(page.locator("main")).not_to_contain_text("CLUSTER INFO")
        with redis.Redis(port=cluster.port, password="secret") as client:

            def polls():
                return client.info("commandstats")["cmdstat_respkv.top"]["calls"]

            expect(page.locator("main")).not_to_contain_text("NOAUTH")
            errors, enough = client.info("errorstats"), polls() + 7  # a denial is kept for 10 s
            wait_until(lambda: polls() > enough)
            assert client.info("errorstats") == errors


@both_modes
def test_a_node_that_was_just_added_is_not_reported_as_failed(browser, tmp_path, mode):
    with dev_page(browser, *mode) as (cluster, page):
        page.evaluate(RECORD_TEXTS)
        with added_node(page, cluster, tmp_path, *(("--cluster-enabled", "no") if mode else ())):
            open_page(page, "Overview")
            wait_settled(page)
            shown = "\n".join(page.evaluate("[...texts]"))
        assert re.findall(".*(?:which is unreachable|cannot reach|: repair).*", shown) == []


def test_a_drained_node_costs_no_redundancy_and_a_removed_one_does_not_stay_frozen(
    browser, tmp_path
):
    with dev_page(browser) as (cluster, page), added_node(page, cluster, tmp_path):
        name = f":{cluster.port}"
        wait_settled(page)
        button(page, f"Drain {name}").click()
        confirm(page, "Drain")
        expect(page.get_by_text("drained", exact=True)).to_be_visible()
        wait_settled(page)
        open_page(page, "Overview")
        button(page, f"Pause {name}").click()
        expect(page.locator(".hero")).to_contain_text(
            f"{name} is unreachable. All keys are available, with full redundancy"
        )
        open_page(page, "Nodes")
        button(page, f"Remove {name}").click()
        confirm(page, "Remove")
        expect(page.locator(".node")).to_have_count(3)
        open_page(page, "Overview")
        expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
        wait_for_writes(page)  # although the HTTP process was started with that node
        panel = region(page, "Fault injection")
        expect(panel).to_contain_text(f"{name} is removed, but still paused")
        button(page, f"Kill {name}").click()
        expect(panel).not_to_contain_text(name)
        assert states(cluster) == ["killed", "running", "running"]
