import pytest


# Not for the session: Playwright's event loop would be in the way of asynchronous tests.
@pytest.fixture(scope="module")
def browser():
    from tests.http.dashboard.browser import chromium  # the default tier has no Playwright

    with chromium() as browser:
        yield browser
