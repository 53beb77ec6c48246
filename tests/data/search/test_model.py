"""On a standalone server, random searches equal a full scan. RESPKV_EXAMPLES sets their number."""

import os
from random import Random

import pytest

from tests.data.search.model.changes import KINDS, encoded, random_change, random_document
from tests.data.search.model.documents import random_definition
from tests.data.search.model.searches import random_search
from tests.harness.client import Client
from tests.harness.process import ServerProcess

SEARCHES = int(os.environ.get("RESPKV_EXAMPLES", "250"))
ROUND_SEARCHES = 50
KEYS = [f"{prefix}:{number}" for prefix in ("a", "ab", "b") for number in range(16)]


def change_and_search(client, rng):
    """Return how many searches of one round found something."""
    found = 0
    for _ in range(ROUND_SEARCHES):
        changes = [random_change(rng, KEYS, ttl_ms_max=20) for _ in range(3)]
        search = random_search(rng, rng.choice(KINDS), KEYS)
        commands = [*changes, ["MULTI"], search.argv, *search.scan, ["EXEC"]]
        reply, *scanned = client.pipeline(*map(encoded, commands))[-1]
        found += search.check(reply, scanned) > 0
    return found


@pytest.mark.slow
def test_every_search_equals_a_full_scan(tmp_path):
    rng, found = Random(1), 0
    with ServerProcess(tmp_path / "data", "--appendfsync", "no") as server:
        with Client(server.port) as client:
            for _ in range(SEARCHES // ROUND_SEARCHES):
                setup = [random_document(rng, KINDS[at % 2], key) for at, key in enumerate(KEYS)]
                setup += [random_definition(rng, kind) for kind in KINDS]
                rng.shuffle(setup)
                client.pipeline("FLUSHALL", *map(encoded, setup))
                found += change_and_search(client, rng)
            assert client.call("SAVE") == b"OK"
            change_and_search(client, rng)
        assert found > SEARCHES / 2
        server.kill()
        server.start()
        with Client(server.port) as client:
            assert change_and_search(client, rng)
