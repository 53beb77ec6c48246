"""The dashboard of a dev-cluster in Chromium."""

import json
import re
import time
from urllib.parse import quote

import pytest
import redis
from playwright.sync_api import expect

from tests.harness.dev_cluster import DevCluster
from tests.harness.local_cluster import LocalNode
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.http.dashboard.browser import (
    HTML,
    PAGES,
    assert_well_formed,
    box,
    button,
    dashboard,
    figure,
    open_page,
    region,
    run,
    set_latency,
)
from tests.tools.http.dashboard.tour import HEADLINES, add_sample_data, visit_pages

pytestmark = pytest.mark.ecosystem

# Whatever the tab key should stop at.
REACHABLE = "a[href], button, input, select, textarea, [tabindex='0']"


@pytest.fixture(scope="module")
def cluster():
    with DevCluster("--ephemeral", with_http=True) as cluster:
        cluster.lines.append(cluster.process.stdout.readline().rstrip())
        yield cluster


@pytest.fixture(scope="module")
def client(cluster):
    with redis.RedisCluster("127.0.0.1", cluster.port) as client:
        yield client


@pytest.fixture
def page(cluster, browser):
    with dashboard(browser, cluster.lines[-1].removeprefix("dashboard: ")) as page:
        expect(page.get_by_role("status").first).to_have_text("healthy")
        yield page


def test_the_overview_shows_which_partition_is_large(page, client):
    client.set("large", bytes(3_000_000))
    row = page.locator("table.partitions tr", has_text=re.compile(r"\d Mi?B"))
    expect(row).to_have_count(1)
    slots, keys, _, requests, *_ = row.get_by_role("cell").all_inner_texts()
    first, last = map(int, slots.split("–"))
    assert first <= client.keyslot("large") <= last
    assert int(keys) >= 1
    assert requests != "?"
    client.delete("large")


def test_every_page_opens_and_fits_a_phone(page, client):
    add_sample_data(client)
    page.set_viewport_size({"width": 390, "height": 800})
    for _ in visit_pages(page, "healthy"):
        assert_well_formed(page)
    client.delete(*[key for key in client.scan_iter(count=1000) if b"dev-writer" not in key])


def test_the_buttons_of_the_nodes_fit_the_narrowest_phone(page):
    page.set_viewport_size({"width": 320, "height": 640})
    expect(page.locator(".dev-node .pill").first).to_be_visible()
    for name in "Overview", "Nodes":
        open_page(page, name)
        expect(page.get_by_role("button", name="Pause")).to_have_count(3)
        expect(button(page, "Rebalance")).to_have_count(int(name == "Nodes"))
        assert page.locator(".buttons button").evaluate_all(
            """(all) => all.filter((each) => {
                const card = each.closest(".card");
                const edge = card.getBoundingClientRect().right - parseFloat(getComputedStyle(card).paddingRight);
                return each.getBoundingClientRect().right > edge;
            }).map((each) => each.ariaLabel)"""
        ) == []  # fmt: skip
        assert_well_formed(page)


@pytest.mark.parametrize("key", ["Tab", "Shift+Tab"])
def test_no_bar_covers_a_focused_chart(page, key):
    charts = page.locator(".plot")
    for height in 560, 640, 720:
        page.set_viewport_size({"width": 390, "height": height})
        (charts.first if key == "Tab" else charts.last).focus()
        for _ in range(charts.count() - 1):
            page.keyboard.press(key)
            chart, top, bottom = (
                page.locator(each).bounding_box() for each in (".plot:focus", ".top", "nav")
            )
            assert top["height"] <= chart["y"] <= bottom["y"] - chart["height"]


def test_every_poll_works_with_replies_slower_than_its_period(page, cluster):
    set_latency(page, 1300)
    page.reload()
    name = f":{cluster.ports[2]}"
    expect(button(page, f"Kill {name}")).to_be_enabled()
    acknowledged = page.locator(".score p").first
    for _ in range(2):
        expect(acknowledged).not_to_have_text(acknowledged.inner_text())
    expect(page.locator(".ring .dot").first).to_be_visible()
    expect(page.get_by_text("Collecting data")).to_have_count(0)
    button(page, f"Pause {name}").click()
    button(page, f"Start {name}").click()
    expect(button(page, f"Pause {name}")).to_be_enabled()
    expect(page.locator("#state")).to_have_text("healthy")
    open_page(page, "Nodes")
    expect(button(page, f"Drain {name}")).to_be_visible()
    open_page(page, "Diagnose")
    expect(region(page, "Hot keys")).to_contain_text("A sample of the last")
    expect(page.get_by_text("Loading …")).to_have_count(0)


def test_the_overview_shows_the_age_of_the_backup(page, cluster):
    tile = page.get_by_role("group", name="Backup")
    expect(tile).to_contain_text("No backup")
    expect(tile).to_contain_text("respkv backup create URL")
    with redis.Redis(port=cluster.port) as node:  # the other nodes miss these reports
        stored_ms = int(time.time() - 2 * 86400) * 1000
        node.execute_command("RESPKV.BACKUP", "STORED", stored_ms, 0, 0)
        expect(tile).to_contain_text("2 d 0 h old")
        expect(tile).not_to_contain_text("behind")
        node.execute_command("RESPKV.BACKUP", "STORED", stored_ms, 1, 0)
        expect(tile).to_contain_text("respkv backup follow is 2 d 0 h behind")
        node.execute_command("RESPKV.BACKUP", "RELEASE")
    expect(tile).to_contain_text("No backup")


def test_the_keyboard_alone_reaches_everything(page, client):
    client.set("greeting", "hello")
    last = {"Overview": "Find", "Nodes": "Kill", "Data": "Delete", "Diagnose": "Close"}
    for name in PAGES:
        open_page(page, name)
        if name == "Data":
            page.get_by_role("link", name="greeting").click()
        if name == "Diagnose":
            expect(page.get_by_role("link", name="greeting")).to_be_visible()
        expect(page.get_by_role("button", name=last[name]).first).to_be_visible()
        wanted = page.evaluate(
            """(selector) => {
                window.wanted = [...document.querySelectorAll(selector)]
                    .filter((element) => element.checkVisibility() && !element.disabled);
                window.reached = new Set();
                document.addEventListener("focusin", (event) => reached.add(event.target));
                reached.add(wanted[0].focus() ?? wanted[0]);
                return wanted.length;
            }""",
            REACHABLE,
        )
        for _ in range(3):  # rows may come in between, and make the way longer
            for _ in range(wanted):
                page.keyboard.press("Tab")
            missed = page.evaluate(
                """wanted.filter((element) => element.isConnected && !reached.has(element))
                    .map((element) => element.outerHTML)"""
            )
            if not missed:
                break
        assert missed == [], name


def test_the_console_answers_as_redis_cli_does(page):
    open_page(page, "Data")
    log = page.get_by_role("log")
    run(page, r'RPUSH queue "two words" "a\nb" 3')
    expect(log).to_contain_text("(integer) 3")
    run(page, "LRANGE queue 0 -1")
    expect(log).to_contain_text('1) "two words"\n2) "a\\nb"\n3) "3"')
    run(page, "LPUSH queue")
    expect(log).to_contain_text("wrong number of arguments")


def test_keys_values_and_names_stay_text_and_bytes_survive_an_edit(page, client):
    key, value = f"{HTML}\"'\\ \x00\n", f"{HTML}</script>\r\n\x00\\x41".encode() + b"\xff\xc3"
    client.set(key, value)
    client.hset("a hash", HTML, HTML)
    client.rpush("queue", HTML)
    with redis.Redis(port=client.get_node_from_key(key).port) as named:
        named.client_setname(HTML)
        open_page(page, "Data")
        page.get_by_label("Filter keys").fill("<img")
        page.get_by_role("link", name=HTML).click()
        text = box(page, "Value")
        expect(text).to_have_value(re.compile(r"\\r\\n\\x00\\\\x41\\xff\\xc3$"))
        text.press("Control+End")
        text.press_sequentially("!")
        page.get_by_role("button", name="Save").click()
        expect(page.get_by_role("button", name="Save")).to_be_disabled()  # it shows what is stored
        assert client.get(key) == value + b"!"
        page.evaluate("(name) => { location.hash = `#data/${name}` }", quote("a hash"))
        expect(page.get_by_label(f"Value of {HTML}")).to_have_value(HTML)
        run(page, f"ECHO {json.dumps(HTML)}")
        expect(page.get_by_role("log")).to_contain_text(f'"{HTML}"')
        open_page(page, "Diagnose")
        expect(region(page, "Clients").get_by_role("cell", name=HTML)).to_be_visible()
        expect(page.get_by_role("link", name=HTML)).to_be_visible()


def test_a_failover_and_an_outage_are_seen_live_and_nothing_is_lost(page, cluster):
    state = page.get_by_role("status").first
    page.get_by_role("button", name=f"Kill :{cluster.ports[2]}").click()
    expect(state).to_have_text("degraded")
    expect(page.get_by_role("heading", name="Degraded: 1 of 3 nodes down")).to_be_visible()
    expect(page.get_by_role("list", name="Repairs, moves and splits")).to_contain_text(
        "repair is held"
    )
    expect(page.locator(".plot .election").first).to_be_attached()
    page.get_by_role("button", name=f"Kill :{cluster.ports[1]}").click()
    expect(page.get_by_role("dialog")).to_contain_text("neither read nor written")
    page.get_by_role("dialog").get_by_role("button", name="Kill").click()
    expect(page.get_by_role("heading", level=1)).to_have_text(HEADLINES["no-quorum"])
    expect(figure(page, "Keys")).to_have_text("Unknown")
    for port in cluster.ports[1:]:
        page.get_by_role("button", name=f"Start :{port}").click()
    expect(state).to_have_text("healthy")
    expect(page.locator(".lost")).to_have_text("Lost0")


def test_a_node_is_added_and_removed_and_risky_changes_warn(page, cluster, tmp_path):
    joining = LocalNode(tmp_path / "node", "--cluster-join", f"127.0.0.1:{cluster.port}")
    joining.launch()
    try:
        open_page(page, "Nodes")
        page.get_by_role("button", name=f"Add 127.0.0.1:{joining.port}").click()
        dialog = page.get_by_role("dialog")

        def is_to_leave() -> bool:
            """Ask for its removal; for a moment the others may not have reached it yet."""
            page.get_by_role("button", name=f"Remove :{joining.port}").click()
            if "leaves the cluster permanently, and its process exits" in dialog.inner_text():
                return True
            dialog.get_by_role("button", name="Cancel").click()
            return False

        wait_until(is_to_leave)
        dialog.get_by_role("button", name="Remove").click()
        expect(page.locator(".node")).to_have_count(3)
        expect(page.get_by_role("heading", name="Moving replicas")).to_have_count(0)
        assert joining.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        page.get_by_role("button", name="Decrease").click()
        expect(dialog).to_contain_text("that the cluster tolerates from 1 to 0")
    finally:
        if joining.is_running:
            joining.stop()
