"""The Data and Diagnose pages show every database, large collections and all connections."""

import contextlib
import json
import re

import pytest
import redis
from playwright.sync_api import expect

from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess
from tests.tools.http.dashboard.browser import (
    assert_well_formed,
    box,
    button,
    confirm,
    dashboard,
    open_key,
    open_page,
    region,
    run,
)

pytestmark = pytest.mark.ecosystem


def job(number: int) -> str:
    return json.dumps({"class": "App\\Jobs\\Mail", "headers": "same " * 30, "id": f"job-{number}"})


def test_every_database_is_reached_by_the_choice_the_console_and_diagnose(data_page, stored):
    page, log = data_page, data_page.get_by_role("log")
    stored.set("celery", "of database 0")
    stored.copy("celery", "only:1", destination_db=1)
    stored.eval("redis.call('SELECT', 1) redis.call('RPUSH', 'celery', 'task')", 0)
    page.get_by_label("Filter keys").fill("only")
    expect(region(page, "Keys")).to_contain_text("Other databases have keys: 1")
    page.get_by_label("Database").select_option(label="Database 1 (2 keys)")
    expect(page.get_by_role("row", name="only:1")).to_contain_text("string")
    run(page, "LLEN celery")
    expect(log).to_contain_text("(integer) 1")
    run(page, "SELECT 99")
    expect(log).to_contain_text("out of range")
    run(page, "select 0")
    expect(page.get_by_label("Database")).to_have_value("0")
    open_page(page, "Diagnose")
    region(page, "Queues").get_by_role("link", name="celery").click()
    expect(page.get_by_label("Database")).to_have_value("1")
    box(page, "Value of 0").fill("edited")
    button(page, "Save").click()
    expect(button(page, "Discard")).to_have_count(0)
    run(page, "LPOP celery")
    expect(log).to_contain_text('"edited"')
    assert stored.get("celery") == b"of database 0"


def test_a_long_queue_is_read_at_both_ends_and_at_an_index(data_page, stored):
    for first in range(0, 200_000, 10_000):
        stored.rpush("jobs", *map(job, range(first, first + 10_000)))
    pane = open_key(data_page, "jobs")
    rows = pane.locator("tbody tr")
    expect(rows.first).to_contain_text('job-0"')
    button(pane, "Last").click()
    expect(rows.last).to_contain_text('job-199999"')
    button(pane, "Previous").click()
    expect(rows.first).to_contain_text('job-199800"')
    for index, number in ("-1", 199_999), ("150,000", 150_000), ("-1,000 ", 199_000), ("150", 150):
        box(pane, "Index").fill(index)
        button(pane, "Go").click()
        expect(rows.first).to_contain_text(f'job-{number}"')
    rows.first.locator("summary").click()
    expect(rows.first.locator(".full")).to_be_visible()
    assert rows.first.locator(".full").inner_text() == json.dumps(json.loads(job(150)), indent=2)
    box(pane, "Value of 150").fill(job(-150))
    button(pane, "Save").click()
    expect(rows.first.locator("summary")).to_contain_text("job--150")
    expect(pane.get_by_role("status")).to_have_text("Showing 150 to 249 of 200,000")
    assert stored.lindex("jobs", 150).decode() == job(-150)
    data_page.set_viewport_size({"width": 390, "height": 800})
    assert_well_formed(data_page)


def test_a_stream_is_read_at_both_ends_and_at_an_id(data_page, stored):
    for number in range(1, 251):
        stored.xadd("events", {"n": number}, id=f"{number}-0")
    pane = open_key(data_page, "events")
    ids = pane.locator("tbody td:first-child")
    for step, newest in ("Last", 100), ("Previous", 200), ("Next", 100), ("First", 250):
        button(pane, step).click()
        expect(ids.first).to_have_text(f"{newest}-0")
    box(pane, "Entry ID").fill("7")
    button(pane, "Go").click()
    expect(ids).to_have_count(7)


@pytest.mark.parametrize("width", [320, 390])
@pytest.mark.parametrize("write", ["XADD k * {} 1", "HSET k {} 1", "SADD k {}", "ZADD k 1 {}"])
def test_a_long_name_leaves_the_remove_button_on_a_phone(data_page, stored, write, width):
    stored.execute_command(*write.format("long_name_" * 10).split())
    data_page.set_viewport_size({"width": width, "height": 800})
    pane = open_key(data_page, "k")
    place = pane.get_by_role("button", name="Remove").bounding_box()
    assert place["x"] + place["width"] <= width
    assert pane.locator(".scroll").evaluate("(table) => table.scrollWidth <= table.clientWidth")


def test_hot_keys_say_that_they_are_being_measured(browser, tmp_path):
    with (
        ServerProcess(tmp_path / "data") as node,
        HttpServer(node.port) as http,
        dashboard(browser, http.address) as page,
    ):
        first = page.request.get(f"{http.address}/diagnose/top").json()
        page.route("**/diagnose/top", lambda route: route.fulfill(json=first))  # hold that moment
        open_page(page, "Diagnose")
        expect(region(page, "Hot keys")).to_have_text("Hot keysMeasuring ...")
        expect(region(page, "Largest keys")).not_to_contain_text("Nothing to show")
        page.unroute("**/diagnose/top")
        expect(region(page, "Hot keys")).to_contain_text(re.compile(r"last [1-9]\d* sNothing"))


@pytest.mark.parametrize("kind", ["hash", "set", "zset"])
def test_a_large_collection_is_searched(data_page, stored, kind):
    names = dict.fromkeys([*(f"member:{number}" for number in range(20_000)), "a\\b[1]?"], 1)
    {
        "hash": lambda: stored.hset("large", mapping=names),
        "set": lambda: stored.sadd("large", *names),
        "zset": lambda: stored.zadd("large", names),
    }[kind]()
    pane = open_key(data_page, "large")
    found = pane.locator("tbody td:first-child")
    first = found.first.inner_text()
    button(pane, "Next").click()
    expect(found.first).not_to_have_text(first)
    button(pane, "Previous").click()
    expect(found.first).to_have_text(first)
    for text, name in (
        ("r:12345", "member:12345"),
        ("\\b[1]?", "a\\b[1]?"),
        ("m*:?9999", "member:19999"),
    ):
        pane.get_by_role("searchbox").fill(text)
        expect(found).to_have_text([name])


def test_a_bloom_filter_and_a_hyperloglog_show_what_they_hold(data_page, stored):
    stored.execute_command("BF.MADD", "seen", "a\\b", "c")
    stored.pfadd("visitors", *range(7))
    stored.set("text", "HYLL is only its start")
    button(data_page, "Refresh").click()
    expect(data_page.get_by_role("row", name="seen")).to_contain_text("bloom")
    pane = open_key(data_page, "seen")
    expect(pane).to_contain_text(re.compile(r"bloom2 items.*Capacity100Size\d+ B"))
    for item, answer in ("a\\b", "probably added"), ("ab", "certainly not added"):
        box(pane, "Item").fill(item)
        button(pane, "Test").click()
        expect(pane.get_by_role("status")).to_contain_text(answer)
    expect(open_key(data_page, "visitors")).to_contain_text("about 7 elements")
    expect(pane.locator("textarea")).to_have_count(0)
    expect(box(open_key(data_page, "text"), "Value")).to_have_value("HYLL is only its start")


def test_the_filter_finds_keys_that_look_like_patterns(data_page, stored):
    keys = ["cart[42]", "search?q=shoes", "App\\Jobs\\Mail", "5*5"]
    stored.mset(dict.fromkeys(keys, 1))
    for text, key in *zip(keys, keys, strict=True), ("t[4", keys[0]), ("App\\*\\M*", keys[2]):
        data_page.get_by_label("Filter keys").fill(text)
        expect(region(data_page, "Key list").get_by_role("link")).to_have_text([key])
        expect(region(data_page, "Keys").get_by_role("status")).to_have_text("1 key")
        data_page.get_by_role("link", name=key).click()
        expect(region(data_page, "Value").get_by_role("heading")).to_have_text(key)
        expect(box(data_page, "Value")).to_have_value("1")


def test_the_filter_finds_a_name_as_it_is_shown(data_page, stored):
    stored.mset({b"id\xff\x00[1]": 1, "two\nlines": 1, "C:\\temp\\new": 1})
    for shown in r"id\xff\x00[1]", r"two\nlines", r"C:\temp\new":
        data_page.get_by_label("Filter keys").fill(shown)
        expect(region(data_page, "Key list").get_by_role("link")).to_have_text([shown])


def test_the_last_job_of_a_page_opens_in_view(data_page, stored):
    stored.rpush("jobs", *(f'{{"id":{number},"text":"{"x" * 200}"}}' for number in range(50)))
    pane = open_key(data_page, "jobs")
    pane.locator("summary").last.click()
    expect(pane.locator("pre.full")).to_be_in_viewport(ratio=0.9)


def test_the_editor_follows_the_console_and_the_address_keeps_the_place(data_page, stored):
    page = data_page
    stored.mset({"user:1": "old", "user:2": 2})
    button(page, "Refresh").click()
    button(page, "user:").click()
    link = region(page, "Key list").get_by_role("link", name="1")
    link.click()
    run(page, "SET user:1 new")
    expect(box(page, "Value")).to_have_value("new")
    button(page, "New").click()
    expect(box(page, "Key")).to_be_focused()
    link.click()
    expect(box(page, "Value")).to_have_value("new")
    page.reload()
    expect(page.locator(".crumbs [aria-current]")).to_have_text("user:")
    expect(box(page, "Value")).to_have_value("new")
    run(page, "DEL user:1")
    expect(region(page, "Value")).to_contain_text("This key does not exist")
    run(page, "CLIENT LIST")
    expect(page.get_by_role("log").locator("pre").last).to_have_text(re.compile(r"^id=[^\\]*$"))


def test_any_of_many_connections_is_found_and_closed(data_page, open_server):
    with contextlib.ExitStack() as stack:
        for name in "first", *["worker"] * 230, "last":
            client = redis.Redis(port=open_server[0].port, client_name=name)
            stack.enter_context(client).ping()
        open_page(data_page, "Diagnose")
        card = region(data_page, "Clients")
        rows = card.locator("tbody tr")
        expect(rows.first).to_contain_text("last")
        button(card, "Oldest").click()
        button(card, "Show more").click()
        expect(rows.last).to_contain_text("last")
        card.get_by_label("Filter connections").fill("LAST")
        expect(rows).to_have_count(1)
        rows.get_by_role("button", name="Close").click()
        confirm(data_page, "Close")
        expect(card).to_contain_text("No matches")


def test_diagnose_names_the_applications_commands_and_types(data_page, stored):
    page = data_page
    stored.config_resetstat()
    stored.execute_command("JSON.SET", "doc", "$", "{}")
    stored.rpush("queue", "job")
    stored.llen("queue")
    button(page, "Refresh").click()
    expect(page.get_by_role("row", name="doc")).to_contain_text("json")
    open_page(page, "Diagnose")
    expect(region(page, "Largest keys").get_by_role("row", name="doc")).to_contain_text("json")
    expect(region(page, "Queues")).to_contain_text("queue")
    stored.ping()
    times = region(page, "Time by command")
    expect(times).to_contain_text("PING")
    rows = [row.split("\t")[:2] for row in times.locator("tbody tr").all_inner_texts()]
    assert dict(rows) == dict.fromkeys(["JSON.SET", "RPUSH", "LLEN", "PING"], "1")
