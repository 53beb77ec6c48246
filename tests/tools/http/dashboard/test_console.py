"""Each line in the console is one command, and commands run in their order."""

import pytest
from playwright.sync_api import expect

from tests.tools.http.dashboard.browser import box, confirm, run, set_latency

pytestmark = pytest.mark.ecosystem


def replies(page):
    return page.get_by_role("log").locator("pre")


@pytest.mark.parametrize("between", ["\n", "\r\n", "\r", " \n\n\t"])
def test_each_pasted_line_is_one_command(data_page, stored, between):
    stored.mset({"tmp:1": 1, "keepme": "kept"})
    data_page.context.grant_permissions(["clipboard-write"])
    text = f"DEL tmp:1{between}GET keepme{between}"
    data_page.evaluate("(text) => navigator.clipboard.writeText(text)", text)
    box(data_page, "Command").press("Control+V")
    box(data_page, "Command").press("Enter")
    expect(replies(data_page)).to_have_text(["(integer) 1", '"kept"'])
    assert stored.keys() == [b"keepme"]
    box(data_page, "Command").press("ArrowUp")
    expect(box(data_page, "Command")).to_have_value("GET keepme")


@pytest.mark.parametrize("space", ["\xa0", "\u3000"])
def test_an_unusual_space_does_not_divide_a_key(data_page, stored, space):
    stored.mset({"a": 1, "b": 1, f"a{space}b{space}": 1})
    run(data_page, f"DEL a{space}b{space}")
    expect(replies(data_page)).to_have_text("(integer) 1")
    assert sorted(stored.keys()) == [b"a", b"b"]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        (r'SET k "\u{110000}"', r"\u{110000} is not a Unicode character"),
        (r'SET k "\u{d800}"', r"\u{d800} is not a Unicode character"),
        ('SET a 1\nSET k "two\nlines"', "Line 2: Unbalanced quotes"),
        *[(f"MSET a 1{end}GET b c", "unusual line break") for end in "\v\f\x85\u2028\u2029"],
    ],
)
def test_malformed_input_is_an_error_and_runs_nothing(data_page, stored, text, error):
    run(data_page, text)
    expect(replies(data_page)).to_contain_text(error)
    expect(box(data_page, "Command")).to_have_value(text)
    assert stored.keys() == []


@pytest.mark.parametrize("line", ["SELECT 99", "MULTI", "RENAME missing b", "FLUSHALL"])
def test_the_lines_after_a_failure_or_a_cancellation_are_given_back(data_page, stored, line):
    run(data_page, f"SET a 1\n{line}\nDEL a\nPING")
    left = "DEL a\nPING"
    if line == "FLUSHALL":
        confirm(data_page, "Cancel")
        left = f"{line}\n{left}"
    expect(replies(data_page).last).to_contain_text("commands not run")
    expect(box(data_page, "Command")).to_have_value(left)
    assert stored.keys() == [b"a"]


def test_a_command_waits_for_the_slow_reply_to_select(data_page, stored):
    stored.set("k", 1)
    set_latency(data_page, 1300)
    run(data_page, "SELECT 1")
    run(data_page, "DEL k")
    expect(replies(data_page)).to_have_text(["OK", "(integer) 0"])
    assert stored.exists("k")
