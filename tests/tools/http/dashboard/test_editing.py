"""The editors of the Data page store what was typed, and destroy nothing."""

import json
import random

import pytest
from playwright.sync_api import Locator, expect

from tests.harness.wait import wait_until
from tests.tools.http.dashboard.browser import (
    box,
    button,
    confirm,
    open_key,
    open_page,
    region,
    run,
)

pytestmark = pytest.mark.ecosystem

PIECES = [
    "App\\Jobs\\Mail", "C:\\temp\\reports", '{"a":"say \\"hi\\""}', "\\x41", "\\u{41}", "\\n", "\\",
    "\n", "\t", " ", "é", "👩\u200d💻", "\ufeff", "\u2028", "'", "%41", "?a=[1]#", "<b>", "long " * 30,
]  # fmt: skip


def random_value(rng: random.Random) -> str | bytes:
    if rng.random() < 0.4:
        return rng.randbytes(rng.randint(1, 6)) + rng.choice([b"\r", b"\\", "é".encode(), b"\xff"])
    return "".join(rng.choices(PIECES, k=rng.randint(1, 4)))


def enter(area: Locator, value: str | bytes) -> bytes:
    """Type text literally, and bytes as escapes; return what must be stored."""
    area.fill("")
    escapes = button(area.locator(".."), "Escapes")
    if (escapes.get_attribute("aria-pressed") == "true") != isinstance(value, bytes):
        escapes.click()
    if isinstance(value, str):
        area.fill(value)
        return value.encode()
    expect(area.locator("..")).to_contain_text("This box uses escapes")
    area.fill("".join(f"\\x{byte:02x}" for byte in value))
    return value


ROWS = {  # the boxes of a new row, and how to read all rows
    "hash": (["Field", "Value"], lambda client, key: [*map(list, client.hgetall(key).items())]),
    "list": (["Value to append"], lambda client, key: [[each] for each in client.lrange(key, 0, -1)]),
    "set": (["Member"], lambda client, key: [[each] for each in client.smembers(key)]),
    "zset": (["Member"], lambda client, key: [[each] for each in client.zrange(key, 0, -1)]),
    "stream": (
        ["Field", "Value"],
        lambda client, key: [list(*fields.items()) for _, fields in client.xrange(key)],
    ),
    "string": (["Value"], lambda client, key: [[client.get(key)]]),
}  # fmt: skip


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("kind", ROWS)
def test_random_text_and_bytes_are_stored_as_typed(data_page, stored, kind, seed):
    page, pane, rng = data_page, region(data_page, "Value"), random.Random(f"{kind}{seed}")
    labels, read = ROWS[kind]

    def enter_row() -> list[bytes]:
        if kind == "zset":
            box(pane, "Score").fill("0.1")
        return [enter(box(pane, label), random_value(rng)) for label in labels]

    button(page, "New").click()
    pane.get_by_label("Type").select_option(kind)
    key = enter(box(pane, "Key"), random_value(rng))
    rows = [enter_row()]
    button(pane, "Create").click()
    expect(button(pane, "Delete")).to_be_visible()
    assert (stored.keys(), read(stored, key)) == ([key], rows)
    for _ in range(2 if kind in ("string", "hash", "list") else 0):
        for summary in pane.locator("details:not([open]) summary").all()[::-1]:
            summary.click()
        area = box(pane, "Value") if kind == "string" else pane.locator("td textarea")
        rows[0][-1] = enter(area, random_value(rng))
        button(pane, "Save").click()
        expect(button(pane, "Discard")).to_have_count(0)
        assert read(stored, key) == rows
        page.reload()  # and what is shown is stored unchanged
        expect(
            pane.locator("textarea, summary").nth(len(labels) * (kind != "string"))
        ).to_be_visible()
        for summary in pane.locator("summary").all():
            summary.click()
        area.press("Control+End")
        area.press("!")
        button(pane, "Save").click()
        expect(button(pane, "Discard")).to_have_count(0)
        rows[0][-1] += b"!"
        assert read(stored, key) == rows
        page.reload()
        expect(
            pane.locator("textarea, summary").nth(len(labels) * (kind != "string"))
        ).to_be_visible()
    if kind != "string":
        rows.append(enter_row())
        button(pane, "Add").click()
        expect(pane.locator("tbody tr")).to_have_count(2)
        assert sorted(read(stored, key)) == sorted(rows)
        for left in 1, 0:
            pane.get_by_role("button", name="Remove").first.click()
            confirm(page, "Remove")
            expect(pane.locator("tbody tr")).to_have_count(left)
        assert read(stored, key) == []


def test_a_document_keeps_random_text(data_page, stored):
    rng = random.Random(1)
    stored.execute_command("JSON.SET", "doc", "$", "{}")
    pane = open_key(data_page, "doc")
    for _ in range(5):
        value = {rng.choice(PIECES): rng.choices(PIECES, k=4)}
        box(pane, "Document").fill(json.dumps(value, ensure_ascii=False))
        button(pane, "Save").click()
        expect(button(pane, "Discard")).to_have_count(0)
        assert json.loads(stored.execute_command("JSON.GET", "doc")) == value
    box(pane, "Document").fill("{broken")
    button(pane, "Save").click()
    expect(pane.get_by_role("alert")).not_to_contain_text("script")
    expect(box(pane, "Document")).to_have_value("{broken")


@pytest.mark.parametrize("between", ["\r\n", "\r\n\n", "\r", ""])
def test_indenting_changes_only_whitespace(data_page, stored, between):
    stored.set("text", f'{{"say":"\\"hi\\" \\\\ 👩\u200d💻",{between}"id":12345678901234567890}}')
    before = json.loads(stored.get("text"))
    pane = open_key(data_page, "text")
    button(pane, "Indent JSON").click()
    button(pane, "Save").click()
    expect(button(pane, "Discard")).to_have_count(0)
    assert stored.get("text").decode() == json.dumps(before, indent=2, ensure_ascii=False)


def test_indenting_keeps_repeated_names_and_forgets_a_corrected_mistake(data_page, stored):
    stored.set("text", '{"a":{ },"a":[\n],"b":"[ ] ",')
    pane = open_key(data_page, "text")
    area = box(pane, "Value")
    button(pane, "Indent JSON").click()
    expect(pane.get_by_role("alert")).to_have_text("This is not valid JSON.")
    area.fill(area.input_value() + '"c":1.10}')
    button(pane, "Indent JSON").click()
    expect(area).to_have_value('{\n  "a": {},\n  "a": [],\n  "b": "[ ] ",\n  "c": 1.10\n}')
    expect(pane.get_by_role("alert")).to_have_count(0)


def test_a_queue_of_compressed_jobs_opens_and_an_edit_keeps_every_byte(data_page, stored):
    rng = random.Random(1)
    # The first and last sequence of each length, and those just beyond what UTF-8 allows.
    edges = "c1bf c280 dfbf e09fbf e0a080 ed9fbf eda080 edb280 efbbbf efbfbf f08fbfbf f0908080"
    edges += " f48fbfbf f4908080 f5808080 e282 f09f91"
    jobs = [bytes.fromhex(edges) + rng.randbytes(30_000) for _ in range(100)]
    stored.rpush("jobs", *jobs)
    pane = open_key(data_page, "jobs")
    pane.locator("summary").first.click()
    box(pane, "Value of 0").press("Control+End")
    box(pane, "Value of 0").press("!")
    button(pane, "Save").click()
    wait_until(lambda: stored.lindex("jobs", 0) == jobs[0] + b"!")


def test_text_with_crlf_is_literal_and_a_malformed_escape_is_refused(data_page, stored):
    stored.mset({"crlf": "a\\b\r\nc", "bytes": b"\xff"})
    pane = open_key(data_page, "crlf")
    expect(pane).to_contain_text("stored as CRLF")
    box(pane, "Value").fill(box(pane, "Value").input_value() + "\\d")
    button(pane, "Save").click()
    expect(button(pane, "Discard")).to_have_count(0)
    assert stored.get("crlf") == b"a\\b\r\nc\\d"
    box(open_key(data_page, "bytes"), "Value").fill("App\\Jobs")
    button(pane, "Save").click()
    expect(pane.get_by_role("alert")).to_contain_text("\\J is not an escape")
    assert stored.get("bytes") == b"\xff"


@pytest.mark.parametrize(
    ("write", "label", "read"),
    [
        ("SET k {}", "Value", "GET k"),
        ("JSON.SET k $ {}", "Document", "JSON.GET k"),
        ("HSET k f {}", "Value of f", "HGET k f"),
        ("ZADD k {} m", "Value of m", "ZSCORE k m"),
    ],
)
def test_a_refused_edit_stays_beside_the_other_value(data_page, stored, write, label, read):
    stored.execute_command(*write.format(1).split())
    pane = open_key(data_page, "k")
    box(pane, label).fill("22")
    stored.execute_command(*write.format(333).split())
    for _ in range(2):
        button(pane, "Save").click()
        expect(pane.get_by_role("alert")).to_contain_text("Not saved")
        expect(pane.get_by_role("group", name="Stored now")).to_contain_text("333")
        expect(box(pane, label)).to_have_value("22")
    assert float(stored.execute_command(*read.split())) == 333

    def delete_first(route):  # any earlier, and the page's next refresh could show the deletion
        if '"EVAL"' in (route.request.post_data or ""):
            stored.delete("k")
        route.continue_()

    expect(button(pane, "Overwrite")).to_be_enabled()
    data_page.route("**/*", delete_first)
    button(pane, "Overwrite").click()
    expect(pane).to_contain_text("It no longer exists")
    data_page.unroute("**/*")
    assert not stored.exists("k")
    button(pane, "Store it again").click()
    expect(button(pane, "Discard")).to_have_count(0)
    assert float(stored.execute_command(*read.split())) == 22


@pytest.mark.parametrize(
    ("write", "labels"),
    [("HSET k {0} {1}", ["Field", "Value"]), ("ZADD k {1} {0}", ["Member", "Score"])],
)
def test_add_and_remove_refuse_after_a_concurrent_change(data_page, stored, write, labels):
    stored.execute_command(*write.format("email", 0.1).split())
    pane = open_key(data_page, "k")
    expect(box(pane, "Value of email")).to_be_visible()
    for name in "email", "phone":
        stored.execute_command(*write.format(name, 77).split())
    before = stored.dump("k")
    button(pane, "Remove email").click()
    confirm(data_page, "Remove")
    expect(data_page.get_by_role("alert")).to_contain_text("Not removed")
    expect(box(pane, "Value of email")).to_have_value("77")
    box(pane, labels[0]).fill("phone")
    box(pane, labels[1]).fill("5")
    button(pane, "Add").click()
    expect(pane.get_by_role("alert")).to_contain_text("already exists, with the value 77")
    expect(box(pane, labels[1])).to_have_value("5")
    assert stored.dump("k") == before


def test_an_edit_of_a_list_item_never_hits_the_item_that_took_its_index(data_page, stored):
    stored.rpush("jobs", "a", "b", "c")
    pane = open_key(data_page, "jobs")
    box(pane, "Value of 1").fill("B")
    stored.lpop("jobs")
    button(pane, "Save").click()
    expect(pane.get_by_role("group", name="Stored now").locator("pre")).to_have_text("c")
    expect(box(pane, "Value of 0")).to_have_value("b")
    button(pane, "Discard").click()
    expect(box(pane, "Value of 1")).to_have_value("c")
    button(pane, "Remove 1").click()
    stored.lpush("jobs", "new")
    confirm(data_page, "Remove")
    expect(data_page.get_by_role("alert")).to_contain_text("Not removed")
    assert stored.lrange("jobs", 0, -1) == [b"new", b"b", b"c"]


def test_an_edit_does_not_move_to_an_equal_item(data_page, stored):
    stored.rpush("l", "a", "pending", "b", "pending")
    pane = open_key(data_page, "l")
    box(pane, "Value of 1").fill("mine")
    stored.lset("l", 1, "theirs")
    button(pane, "Reload").click()
    expect(pane.get_by_role("group", name="Stored now")).to_contain_text("theirs")
    button(pane, "Save").click()
    expect(pane.get_by_role("alert")).to_contain_text("Not saved")
    assert stored.lrange("l", 0, -1) == [b"a", b"theirs", b"b", b"pending"]


def test_an_edit_keeps_its_index_on_another_page(data_page, stored):
    items = [b"retry" if index in (3, 150) else b"%d" % index for index in range(250)]
    stored.rpush("l", *items)
    pane = open_key(data_page, "l")
    box(pane, "Value of 3").fill("mine")
    button(pane, "Next").click()
    expect(box(pane, "Value of 150")).to_have_value("retry")
    button(pane, "Save").click()
    expect(button(pane, "Discard")).to_have_count(0)
    assert stored.lrange("l", 0, -1) == [*items[:3], b"mine", *items[4:]]


def test_an_edit_is_refused_once_the_page_has_removed_an_earlier_item(data_page, stored):
    stored.rpush("l", "a", "b", "same", "same")
    pane = open_key(data_page, "l")
    box(pane, "Value of 0").fill("before")
    box(pane, "Value of 2").fill("behind")
    button(pane, "Remove 1").click()
    confirm(data_page, "Remove")
    expect(pane.get_by_role("group", name="Stored now")).to_contain_text("same")
    box(pane, "Value of 2").press("Enter")
    expect(pane.get_by_role("alert")).to_contain_text("Not saved")
    box(pane, "Value of 0").press("Enter")
    expect(button(pane, "Discard")).to_have_count(1)
    assert stored.lrange("l", 0, -1) == [b"before", b"same", b"same"]


def test_an_edit_is_refused_while_the_removal_of_an_earlier_item_is_unanswered(data_page, stored):
    stored.rpush("l", "a", "same", "same")
    pane, held = open_key(data_page, "l"), []
    box(pane, "Value of 1").fill("mine")
    button(pane, "Remove 0").click()
    with data_page.expect_request("**/command*"):
        data_page.route("**/command*", lambda route: held.append(route), times=1)
        confirm(data_page, "Remove")
    wait_until(lambda: pane.is_visible() and held)
    response = held[0].fetch()
    box(pane, "Value of 1").press("Enter")
    expect(pane.get_by_role("alert")).to_contain_text("Not saved")
    held[0].fulfill(response=response)
    assert stored.lrange("l", 0, -1) == [b"same", b"same"]


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("kind", ["list", "zset"])
def test_an_edit_changes_only_its_own_row_and_only_from_its_old_value(
    data_page, stored, kind, seed
):
    """Values repeat, while the user edits and pages, and another client writes."""
    rng = random.Random(f"{kind}{seed}")
    common = ["1", "2", "3"]  # so each page has a rare value about once
    values = [rng.choice(common if rng.random() < 0.1 else ["0"]) for _ in range(250)]
    for first in 0, 100, 200:
        values[first + rng.randrange(50)] = "4"

    def read() -> dict[str, str]:
        if kind == "list":
            return {str(at): each.decode() for at, each in enumerate(stored.lrange("k", 0, -1))}
        found = stored.zrange("k", 0, -1, withscores=True)
        return {name.decode(): f"{score:.0f}" for name, score in found}

    def disturb(name: str) -> None:
        value = rng.choice([*common, "4"])
        if kind == "zset":
            writes = [f"ZADD k {value} {name}", f"ZREM k {name}", "ZPOPMIN k"]
        else:
            writes = [f"LSET k {min(int(name), 200)} {value}", f"LPUSH k {value}", "LPOP k"]
            writes += ["RPOP k", f"LREM k 1 {value}"]
        stored.execute_command(*rng.choice(writes).split())

    def show(step: str) -> dict[str, str]:
        """Press a button, and return the page once it is shown with the unsaved edits."""
        nonlocal first
        if step:
            button(pane, step).click()
        first = {"Next": first + 100, "Previous": first - 100}.get(step, first)
        page = dict([*read().items()][first : first + 100])
        typed = {name: text for name, (_, text) in edits.items()}
        wanted = sorted([f"Value of {name}", text] for name, text in (page | typed).items())
        script = "(all) => all.map((box) => [box.ariaLabel, box.value])"
        wait_until(lambda: sorted(pane.locator("td textarea").evaluate_all(script)) == wanted)
        return page

    if kind == "list":
        stored.rpush("k", *values)
    else:
        stored.zadd("k", {f"m{at}": value for at, value in enumerate(values)})
    pane, first = open_key(data_page, "k"), 0
    edits: dict[str, tuple[str, str]] = {}  # by row: the old value, and the typed one
    page = show("")
    for turn in range(10, 18):
        rare = [name for name, value in page.items() if value == "4" and name not in edits]
        name = rng.choice(rare or [each for each in page if each not in edits])
        edits[name] = page[name], str(turn)
        box(pane, f"Value of {name}").fill(str(turn))
        for _ in range(rng.randrange(3)):
            if rng.random() < 0.5:
                disturb(name)
            show(rng.choice(["Reload", *["Next"] * (first < 200), *["Previous"] * (first > 0)]))
        while len(edits) > rng.randrange(2):
            name = rng.choice([*edits])
            if rng.random() < 0.3:
                disturb(name)
            (old, typed), before = edits.pop(name), read()
            row = pane.locator("tr", has=box(data_page, f"Value of {name}"))
            button(row, "Save").click()
            if before.get(name) == old:
                before[name] = typed
            else:
                expect(row.get_by_role("alert")).to_contain_text("Not saved")
                expect(row.get_by_role("group")).to_contain_text(before.get(name, "no longer"))
                button(row, "Discard").click()
            expect(button(row, "Discard")).to_have_count(0)
            assert read() == before
        page = show("Reload")


@pytest.mark.parametrize(
    ("old", "label", "write", "now"),
    [
        ("SET k 1", "Value", "RPUSH k a b", "a list of 2 items"),
        ("SET k 1", "Value", "SETRANGE k 299999 x", "a string of 300 KB, which is too large"),
        ("SET k 1", "Value", "PFADD k a", "a hyperloglog of about 1 element"),
        ("HSET k f 1", "Value of f", "SET k abc", "a string of 3 B"),
        ("RPUSH k 1", "Value of 0", "SADD k a", "a set of 1 member"),
        ("JSON.SET k $ 1", "Document", "ZADD k 1 a", "a zset of 1 member"),
    ],
)
def test_a_refused_edit_says_what_the_key_is_now(data_page, stored, old, label, write, now):
    stored.execute_command(*old.split())
    pane = open_key(data_page, "k")
    box(pane, label).fill("22")
    stored.delete("k")
    stored.execute_command(*write.split())
    before = stored.dump("k") if "PFADD" not in write else None  # counting changes its bytes
    for _ in range(2):
        button(pane, "Save").click()
        expect(pane.get_by_role("alert")).to_contain_text("Not saved")
        expect(pane.get_by_role("group", name="Stored now")).to_contain_text(f"is now {now}")
    expect(pane.get_by_role("group", name="Stored now").get_by_role("button")).to_have_count(0)
    assert before in (stored.dump("k"), None)
    button(pane, "Discard").click()
    expect(pane).not_to_contain_text("is now")


def test_an_entry_of_a_stream_gets_several_fields(data_page, stored):
    pane = region(data_page, "Value")
    button(data_page, "New").click()
    pane.get_by_label("Type").select_option("stream")
    box(pane, "Key").fill("k")
    for action in "Create", "Add":
        box(pane, "Field").fill("a")
        box(pane, "Value").fill(action)
        for _ in range(3):
            button(pane, "More fields").click()
        expect(box(pane, "Field 4")).to_be_focused()
        box(pane, "Field 2").fill("empty")
        box(pane, "Value 4").fill("C:\\temp")
        button(pane, action).click()
        expect(pane.get_by_role("alert")).to_have_text("Field 4 has a value, but no name.")
        box(pane, "Field 4").fill("path")
        button(pane, action).click()
        expect(pane.locator("tbody tr").first).to_contain_text(action)
    assert [[*fields.items()] for _, fields in stored.xrange("k")] == [
        [(b"a", action), (b"empty", b""), (b"path", b"C:\\temp")] for action in (b"Create", b"Add")
    ]


@pytest.mark.parametrize(
    ("jobs", "index"), [("a b c", 0), ("a b", 1), ("a", 0)], ids=["next", "last", "only"]
)
@pytest.mark.parametrize("length", [1, 200])
def test_the_edit_of_a_popped_job_is_appended_and_replaces_no_other(
    data_page, stored, jobs, index, length
):
    stored.rpush("jobs", *(job * length for job in jobs.split()))
    pane = open_key(data_page, "jobs")
    if length > 1:
        pane.locator("summary").nth(index).click()
    box(pane, f"Value of {index}").fill("edited")
    stored.execute_command("RPOP" if index else "LPOP", "jobs")
    left = stored.lrange("jobs", 0, -1)
    button(pane, "Save").click()
    expect(pane.get_by_role("group", name="Stored now").get_by_role("button")).to_have_text(
        ["Append as a new item"]
    )
    button(pane, "Append as a new item").dblclick()
    expect(box(pane, f"Value of {len(left)}")).to_have_value("edited")
    expect(button(pane, "Discard")).to_have_count(0)
    expect(pane.locator("tbody tr")).to_have_count(len(left) + 1)
    assert stored.lrange("jobs", 0, -1) == [*left, b"edited"]


def test_unsaved_edits_survive_other_changes_and_leaving_asks_first(data_page, stored):
    page = data_page
    stored.hset("user", mapping={"a": 1, "b": 2, "c": 3})
    stored.set("other", 1)
    button(page, "Refresh").click()
    pane = open_key(page, "user")
    box(pane, "Field").fill("half")
    box(pane, "Value of a").fill("10")
    box(pane, "Value of b").fill("20")
    box(pane, "Value of b").press("Enter")
    pane.get_by_label("Time to live").fill("1000")
    button(pane, "Set TTL").click()
    confirm(page, "Set TTL")
    expect(button(pane, "Persist")).to_be_visible()
    run(page, "HSET user c 30")
    expect(box(pane, "Value of c")).to_have_value("30")
    address = page.url
    for leave in (
        lambda: page.evaluate("history.back()"),
        page.get_by_role("link", name="other").click,
        page.get_by_role("link", name="Nodes").click,
        button(page, "New").click,
        lambda: page.get_by_label("Database").select_option("1"),
    ):
        leave()
        confirm(page, "Cancel")
        expect(page).to_have_url(address)
    expect(page.get_by_label("Database")).to_have_value("0")
    with page.expect_event("dialog") as asked:
        page.evaluate("setTimeout(() => location.reload())")
    asked.value.dismiss()
    expect(box(pane, "Value of a")).to_have_value("10")
    expect(box(pane, "Field")).to_have_value("half")
    assert stored.hgetall("user") == {b"a": b"1", b"b": b"20", b"c": b"30"}
    page.get_by_role("link", name="other").click()
    confirm(page, "Discard")
    expect(box(pane, "Value")).to_have_value("1")
    open_page(page, "Nodes")


@pytest.mark.parametrize("delay_ms", [0, 100])
def test_a_double_click_acts_once_and_an_empty_box_adds_nothing(data_page, stored, delay_ms):
    stored.set("text", "old")
    stored.rpush("jobs", "first")
    pane = open_key(data_page, "text")
    box(pane, "Value").fill("new")
    button(pane, "Save").dblclick(delay=delay_ms)
    expect(button(pane, "Discard")).to_have_count(0)
    expect(data_page.get_by_role("alert")).to_have_count(0)
    open_key(data_page, "jobs")
    expect(button(pane, "Add")).to_be_disabled()
    box(pane, "Value to append").press("Enter")
    box(pane, "Value to append").fill("second")
    button(pane, "Add").dblclick(delay=delay_ms)
    expect(box(pane, "Value of 1")).to_have_value("second")
    assert (stored.get("text"), stored.llen("jobs")) == (b"new", 2)


def test_a_score_that_is_no_number_is_refused_in_plain_words(data_page, stored):
    stored.zadd("scores", {"ada": 1e300})
    pane = open_key(data_page, "scores")
    box(pane, "Value of ada").fill("1,5")
    button(pane, "Save").click()
    expect(pane.get_by_role("alert")).to_contain_text('"1,5" is not a number')
    box(pane, "Value of ada").fill("1.50")
    button(pane, "Save").click()
    expect(box(pane, "Value of ada")).to_have_value("1.5")


def test_new_and_delete_notice_what_another_client_has_written(data_page, stored):
    pane = region(data_page, "Value")
    button(data_page, "New").click()
    box(pane, "Key").fill("k")
    box(pane, "Value").fill("mine")
    stored.set("k", "theirs")
    button(pane, "Create").click()
    expect(pane.get_by_role("alert")).to_contain_text("already exists")
    box(pane, "Key").fill("free")
    button(pane, "Create").click()
    expect(button(pane, "Delete")).to_be_visible()
    stored.set("free", "ours")
    button(pane, "Delete").click()
    expect(data_page.get_by_role("dialog")).to_contain_text("it has changed since it was shown")
    confirm(data_page, "Delete")
    wait_until(lambda: stored.mget("k", "free") == [b"theirs", None])
