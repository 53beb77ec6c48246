"""Lowers limits, so that a dozen keys take the paths of a large database."""

import pytest

from tests.harness.long_threshold import lowered_threshold
from tests.simulation.features.search import SMALL_LIMITS


@pytest.fixture
def small_limits(monkeypatch):
    for name, value, modules in SMALL_LIMITS:
        for module in modules:
            monkeypatch.setattr(module, name, value)
    with lowered_threshold(True, 100):
        yield
