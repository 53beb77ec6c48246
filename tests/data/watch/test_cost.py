"""WATCH and its EXEC take time in proportion to the number of keys."""

import time

import pytest

from tests.data.watch.helpers import KEY, runs
from tests.harness.client import InlineClient
from tests.harness.simulated import SimulatedNode

pytestmark = pytest.mark.slow


def seconds_per_key(node: SimulatedNode, count: int, per_command: int) -> float:
    keys = [f"{KEY}:{number}" for number in range(count)]
    commands = [["WATCH", *keys[at : at + per_command]] for at in range(0, count, per_command)]
    with InlineClient(node) as client:
        began = time.process_time()
        assert set(client.pipeline(*commands)) == {b"OK"}
        assert runs(client)
        assert client("WAIT 2 200") in (0, 2)  # the followers' work counts too
        return (time.process_time() - began) / count


@pytest.mark.parametrize("per_command", [1, 100_000])
def test_the_cost_of_a_key_does_not_grow_with_their_number(
    node: SimulatedNode, per_command: int
) -> None:
    # The least of three runs, since any one may include a full garbage collection.
    few, many = [
        min(seconds_per_key(node, count, per_command) for _ in range(3))
        for count in (2_000, 30_000)
    ]
    assert many < 4 * few  # a quadratic cost gives 15
