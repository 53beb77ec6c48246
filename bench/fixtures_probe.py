"""One round of `fixtures.py`, run by a build's interpreter. Prints timings in ms as JSON."""

import json
import statistics
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any

import pytest  # noqa: F401 - a test run has it already

TESTS, KEYS = 21, 10

spent: defaultdict[str, list[float]] = defaultdict(list)


@contextmanager
def timed(name: str) -> Iterator[None]:
    """Record the duration of the block under `name`."""
    began = time.perf_counter()
    yield
    spent[name].append((time.perf_counter() - began) * 1000)


def main() -> None:
    """Use each service as its fixture does, for a series of tests that write a few keys."""
    with timed("import of the plugin"):
        from respkv.testing.plugin import SETTINGS
    from respkv.testing.session import KINDS, Session

    defaults = {name: default for name, (default, _) in SETTINGS.items()}
    for kind in KINDS:
        with closing(Session(defaults, [])) as session:
            for test in range(TESTS):
                with timed(f"respkv_{kind} {'emptied' if test else 'ready'}"):
                    service: Any = next(session.lend(kind))
                with service.client() as client:
                    for key in range(KEYS):
                        client.set(key, "value")
            if kind != "server":
                with timed(f"respkv_{kind}, kill_leader_of"):
                    service.kill_leader_of("key")
    print(json.dumps({name: statistics.median(each) for name, each in spent.items()}))


if __name__ == "__main__":
    main()
