"""Drives the dashboard in Chromium."""

import contextlib
import shutil
from collections.abc import Iterator
from typing import Any

from playwright.sync_api import Browser, ConsoleMessage, Locator, Page, expect, sync_playwright

from tests.harness.wait import WAIT_TIMEOUT_SECONDS

PAGES = ("Overview", "Nodes", "Data", "Diagnose")
HTML = "<img/src=x/onerror=window.hacked=1>"  # without spaces, so it is a valid client name too
FLAGS = [
    "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
    "--disable-component-update", "--disable-sync",
]  # fmt: skip

expect.set_options(timeout=WAIT_TIMEOUT_SECONDS * 1000)


@contextlib.contextmanager
def chromium() -> Iterator[Browser]:
    """Run the Chromium on the PATH."""
    path = shutil.which("chromium")
    assert path, "apt-get install chromium"
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=path, args=FLAGS)
        with contextlib.closing(browser):
            yield browser


@contextlib.contextmanager
def dashboard(browser: Browser, address: str, **options: Any) -> Iterator[Page]:
    """Open the dashboard. Fail on a script error, on a request outside `address`, or on a 500."""
    errors: list[str] = []

    def note(message: ConsoleMessage) -> None:
        if message.type == "error" and not message.text.startswith("Failed to load resource"):
            errors.append(message.text)

    # The proxy's certificate is from an authority that the test has made.
    with contextlib.closing(browser.new_page(ignore_https_errors=True, **options)) as page:
        page.set_default_timeout(WAIT_TIMEOUT_SECONDS * 1000)
        page.on("console", note)
        page.on("pageerror", lambda error: errors.append(str(error.stack)))
        page.on("request", lambda sent: sent.url.startswith(address) or errors.append(sent.url))
        page.on("response", lambda got: got.status in (404, 500) and errors.append(got.url))
        page.goto(f"{address}/")
        try:
            yield page
            assert_well_formed(page)
        finally:
            assert errors == [], errors


def assert_well_formed(page: Page) -> None:
    """Check that no data became HTML, that every value is formatted, and that the page fits."""
    assert page.evaluate("[window.hacked, document.images.length]") == [None, 0]
    text = page.inner_text("body")
    assert not [word for word in ("undefined", "NaN", "null", "[object") if word in text], text
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth"), page.url


def set_latency(page: Page, latency_ms: int) -> None:
    """Delay the reply to each later request."""
    session = page.context.new_cdp_session(page)
    session.send("Network.enable")
    unlimited = {"offline": False, "downloadThroughput": -1, "uploadThroughput": -1}
    session.send("Network.emulateNetworkConditions", {"latency": latency_ms, **unlimited})


def log_in(page: Page, password: str, user: str = "") -> None:
    page.get_by_label("User").fill(user)
    page.get_by_label("Password").fill(password)
    page.get_by_role("button", name="Log in").click()


def open_page(page: Page, name: str) -> None:
    page.get_by_role("link", name=name, exact=True).click()
    expect(page).to_have_title(f"{name} · respkv")


def open_key(page: Page, key: str) -> Locator:
    """Go to a key as a link does, and return its pane once it is loaded."""
    page.evaluate("(name) => { location.hash = `#data/${encodeURIComponent(name)}` }", key)
    pane = region(page, "Value")
    expect(pane.get_by_role("heading", level=2)).to_have_text(key)
    expect(pane.get_by_role("button", name="Delete")).to_be_visible()
    return pane


def button(parent: Page | Locator, name: str) -> Locator:
    return parent.get_by_role("button", name=name, exact=True)


def box(parent: Page | Locator, name: str) -> Locator:
    return parent.get_by_role("textbox", name=name, exact=True)


def confirm(page: Page, action: str) -> None:
    button(page.get_by_role("dialog"), action).click()
    expect(page.get_by_role("dialog")).to_have_count(0)


def run(page: Page, line: str) -> None:
    """Enter a line in the console."""
    page.get_by_label("Command").fill(line)
    page.get_by_label("Command").press("Enter")


def region(page: Page, name: str) -> Locator:
    return page.get_by_role("region", name=name, exact=True)


def figure(page: Page, name: str) -> Locator:
    """Return the figure of one of the overview's tiles."""
    return page.get_by_role("group", name=name, exact=True).locator(".figure")
