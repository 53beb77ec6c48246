"""The dashboard of a standalone server with a password, through nginx."""

import json
import re

import pytest
import redis
from playwright.sync_api import expect

from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until
from tests.server.node.stats.test_cache_advice import read_until_advised
from tests.tools.http.dashboard import many_keys
from tests.tools.http.dashboard.browser import (
    HTML,
    box,
    button,
    confirm,
    dashboard,
    figure,
    log_in,
    open_key,
    open_page,
    region,
    run,
)
from tests.tools.http.dashboard.tour import PASSWORD, add_sample_data
from tests.tools.http.nginx import Nginx

pytestmark = pytest.mark.ecosystem


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("node") / "data", "--requirepass", PASSWORD) as node:
        yield node


@pytest.fixture(scope="module")
def front(node):
    with HttpServer(node.port, "--password", PASSWORD) as front:
        yield front


@pytest.fixture(scope="module")
def proxy(front, tmp_path_factory):
    with Nginx(tmp_path_factory.mktemp("proxy"), front.port) as proxy:
        yield proxy


@pytest.fixture
def client(node):
    with redis.Redis(port=node.port, password=PASSWORD, client_name=HTML) as client:
        client.flushall()
        add_sample_data(client)
        yield client


@pytest.fixture
def page(browser, proxy, client):
    with dashboard(browser, proxy.address) as page:
        log_in(page, PASSWORD)
        expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
        yield page


def test_charts_show_one_minute_of_a_short_history_until_a_range_is_chosen(browser, node):
    with (
        HttpServer(node.port, "--password", PASSWORD) as fresh,
        dashboard(browser, f"http://127.0.0.1:{fresh.port}") as page,
    ):
        log_in(page, PASSWORD)
        ranges = page.get_by_role("group", name="Time range")
        expect(ranges.get_by_role("button", pressed=True)).to_have_text("1 min")
        ranges.get_by_role("button", name="5 min", exact=True).click()
        expect(ranges.get_by_role("button", pressed=True)).to_have_text("5 min")


def test_a_user_has_only_their_own_permissions_until_they_are_deleted(browser, proxy, client):
    client.execute_command("ACL", "SETUSER", "ada", "on", ">pässword", "~motd", "+@read")
    with dashboard(browser, proxy.bare_address) as page:
        log_in(page, PASSWORD, "ada")
        expect(page.get_by_role("alert")).to_contain_text("Wrong user name or password")
        log_in(page, "pässword", "ada")
        expect(page.get_by_role("heading", level=1)).to_contain_text("No access")
        open_page(page, "Diagnose")
        expect(region(page, "Slow commands")).to_contain_text("No permission")
        open_page(page, "Data")
        expect(page.get_by_role("row", name="scores")).to_contain_text("no permission")
        page.get_by_role("link", name="motd").click()
        expect(box(page, "Value")).to_have_value(HTML)
        run(page, "DEL motd")
        expect(page.get_by_role("log")).to_contain_text("NOPERM")
        client.acl_deluser("ada")
        page.evaluate("location.hash = '#data/scores'")
        expect(page.get_by_text("Your session has ended")).to_be_visible()
        log_in(page, PASSWORD)
        page.get_by_role("button", name="Log out").click()
        expect(page).to_have_title("Log in · respkv")


def test_a_user_who_may_write_but_not_run_scripts_sees_what_editing_needs(browser, proxy, client):
    client.execute_command("ACL", "SETUSER", "bob", "on", ">secret", "~*", "+@all", "-@scripting")
    with dashboard(browser, proxy.bare_address) as page:
        log_in(page, "secret", "bob")
        open_page(page, "Data")
        pane = open_key(page, "motd")
        expect(pane).to_contain_text("Editing needs EVAL, which your user may not run")
        expect(box(pane, "Value")).not_to_be_editable()
        button(open_key(page, "scores"), "Delete").click()
        expect(page.get_by_role("dialog")).to_be_visible()
        client.zincrby("scores", 1, "ada")
        button(page.get_by_role("dialog"), "Delete").click()
        expect(page.get_by_role("dialog")).to_contain_text("it has changed since it was shown")
        confirm(page, "Delete")
        wait_until(lambda: not client.exists("scores"))
    client.acl_deluser("bob")


def test_an_unsaved_edit_is_still_shown_when_the_session_ends(page):
    box(open_key(page, "motd"), "Value").fill("not saved")
    page.context.clear_cookies()
    button(page, "Save").click()
    expect(page.get_by_text("Your session has ended")).to_be_visible()
    expect(box(page, "Value")).to_have_value("not saved")


def test_keys_are_grouped_filtered_edited_and_deleted_after_a_warning(page, client):
    many_keys.add_keys(client, 6000)
    list(many_keys.browse(page, 6000))
    links, dialog = region(page, "Key list").get_by_role("link"), page.get_by_role("dialog")
    page.get_by_label("Filter keys").fill("user:[12]:c*")
    expect(links).to_have_text(["user:1:cart", "user:2:cart"])
    page.get_by_label("Filter keys").fill("otd")
    expect(page.get_by_role("row", name="motd")).to_have_text(re.compile(r"string2 h \d+ min\d+ B"))
    page.get_by_label("Filter keys").fill("scores")
    page.get_by_role("link", name="scores").click()
    for key in "End", "5", "Enter":
        page.get_by_label("Value of ada").press(key)
    expect(page.get_by_role("button", name="Save")).to_have_count(0)
    assert client.zscore("scores", "ada") == 75
    assert page.get_by_text("Not saved").count() == 0
    run(page, "flushall")
    expect(dialog).to_contain_text("Every key in every database is deleted")
    page.keyboard.press("Enter")  # Cancel has the focus
    page.get_by_role("button", name="Delete").click()
    expect(dialog).to_contain_text("This zset of 2 members is deleted")
    dialog.get_by_role("button", name="Delete").click()
    expect(region(page, "Keys")).to_contain_text("No matches")
    assert client.exists("scores", "motd") == 1
    client.hexpire("user:1:profile", 1000, "name")
    page.evaluate("location.hash = '#data/user:1:profile'")
    page.get_by_label("Value of name").fill("Ada")
    page.keyboard.press("Enter")
    wait_until(lambda: client.hget("user:1:profile", "name") == b"Ada")
    assert client.httl("user:1:profile", "name")[0] > 0


def test_a_document_is_created_and_edited_without_changing_its_other_values(page, client):
    value = {"id": 2**63 - 1, "text": HTML + '\\n, "{": é\n', "list": [[], "old"]}
    open_page(page, "Data")
    page.get_by_role("button", name="New").click()
    page.get_by_role("textbox", name="Key", exact=True).fill("doc")
    page.get_by_label("Type", exact=True).select_option("json")
    page.get_by_role("textbox", name="Value").fill(json.dumps(value))
    page.get_by_role("button", name="Create").click()
    area = page.get_by_label("Document")
    expect(area).to_have_value(json.dumps(value, indent=2, ensure_ascii=False))
    client.expire("doc", 1000)
    area.fill(area.input_value().replace("old", "new"))
    page.get_by_role("button", name="Save").click()
    expect(page.get_by_role("button", name="Persist")).to_be_visible()
    assert json.loads(client.execute_command("JSON.GET", "doc")) == value | {"list": [[], "new"]}


def test_the_pages_agree_and_stop_claiming_health_without_updates(page, client, front):
    """The last test of this file: it kills the HTTP process."""
    plot = page.get_by_label("Chart: Write latency")
    plot.hover(position={"x": plot.bounding_box()["width"] - 0.5, "y": 20})
    plot.press("ArrowRight")
    shown = page.get_by_role("tooltip").inner_text
    wait_until(lambda: client.incr("counter") and re.search(r"p99\s+[\d.]+ .?s", shown()), shown)
    expect(figure(page, "Clients")).to_have_text("1")
    client.config_set("slowlog-log-slower-than", 0)
    client.set("slow", HTML)
    client.config_set("slowlog-log-slower-than", -1)
    open_page(page, "Diagnose")
    expect(region(page, "Clients")).to_contain_text("1 connected")
    expect(region(page, "Slow commands")).to_contain_text(f"SET slow {HTML}")
    expect(region(page, "Slow commands")).to_contain_text("SLOWLOG is off")
    front.process.kill()
    expect(region(page, "Clients")).to_contain_text("Unavailable")
    open_page(page, "Overview")
    expect(page.get_by_role("heading", level=1)).to_have_text("Status unknown")


def test_the_advice_to_enlarge_the_cache_is_shown_until_it_is_followed(browser, tmp_path):
    with (
        ServerProcess(tmp_path / "data", "--cache-memory", "1mb") as node,
        HttpServer(node.port) as front,
        dashboard(browser, f"http://127.0.0.1:{front.port}") as page,
    ):
        command = f"CONFIG SET cache-memory {read_until_advised(node) >> 20}mb"
        advice = page.get_by_role("note")
        expect(advice).to_contain_text(command)
        expect(page.get_by_role("heading", level=1)).to_have_text("Healthy")
        open_page(page, "Nodes")
        expect(advice).to_contain_text(command)
        node.ask(command.encode())
        expect(advice).to_have_count(0)
