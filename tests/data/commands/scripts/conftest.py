"""A test that runs scripts in this process does so twice: without the accelerator, and with it."""

from collections.abc import Iterator
from functools import cache

import pytest

from respkv.data.scripts.accelerator import Accelerator
from respkv.data.scripts.engine import Engine
from tests.data.accelerator.library import using

_NEVER_ACCELERATED = ("test_legacy", "test_machine_memory", "test_search")  # by their files
_engine_with = cache(Engine)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    items[:] = [item for item in items if not _is_repetition(item)]


def _is_repetition(item: pytest.Item) -> bool:
    parameters = getattr(getattr(item, "callspec", None), "params", {})
    if parameters.get("used_accelerator") != "accelerated":
        return False
    way = next((parameters[name] for name in ("mode", "through", "ours") if name in parameters), "")
    return item.path.name.startswith(_NEVER_ACCELERATED) or way.startswith(("server", "transact"))


@pytest.fixture(autouse=True, params=["plain", "accelerated"])
def used_accelerator(request: pytest.FixtureRequest) -> Iterator[Accelerator | None]:
    used = request.getfixturevalue("accelerator") if request.param == "accelerated" else None
    with using(_engine_with(used)):
        yield used
