"""The simulator's bulk random number generator matches the product's."""

import pytest

from respkv.base.clock import SeededRng
from respkv.testing.simulation.rng import LANES, BulkRng


@pytest.mark.parametrize("seed", [0, 1, -5, 2**64 - 1])
def test_numbers_in_bulk_are_those_drawn_one_by_one(seed):
    one, bulk = SeededRng(seed), BulkRng(seed)
    assert all(one.below(2**64) == bulk.below(2**64) for _ in range(3 * LANES))
