"""Lets one xdist worker fill each cache of the collection, while the others wait for it.

In a fresh clone, all workers would otherwise miss the same cache at the same time, and each would
spend about 20 s on rewriting assertions and on finding Hypothesis' constants.
"""

import sys
from collections.abc import Generator, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest


@contextmanager
def _locked(config: pytest.Config, path: Path) -> Iterator[None]:
    if sys.platform == "win32" or not hasattr(config, "workerinput") or not path.is_file():
        yield
        return
    import fcntl

    with path.open("rb") as file:
        with suppress(OSError):  # NFS locks only files that are open for writing
            fcntl.flock(file, fcntl.LOCK_EX)
        yield


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(
    collector: pytest.Collector,
) -> Generator[None, pytest.CollectReport, pytest.CollectReport]:
    with _locked(collector.config, collector.path):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config) -> Generator[None, object, object]:
    """Hypothesis parses all imported modules in this hook."""
    with _locked(config, Path(__file__)):
        return (yield)
