import pytest

from tests.http.dashboard.browser import chromium


# Not for the session: Playwright's event loop would be in the way of asynchronous tests.
@pytest.fixture(scope="module")
def browser():
    with chromium() as browser:
        yield browser
