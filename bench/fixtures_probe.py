"""One round of `fixtures.py`, run by a build's interpreter. Prints timings in ms as JSON."""

import json
import time
from contextlib import closing

from respkv.testing.plugin import SETTINGS
from respkv.testing.session import Session


def main() -> None:
    """Start each service as its fixture does."""
    defaults, spent = {name: default for name, (default, _) in SETTINGS.items()}, {}
    for kind in "server", "cluster":
        with closing(Session(defaults, [])) as session:
            began = time.perf_counter()
            next(session.lend(kind))
            spent[f"respkv_{kind} ready"] = (time.perf_counter() - began) * 1000
    print(json.dumps(spent))


if __name__ == "__main__":
    main()
