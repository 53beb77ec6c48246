"""The map of positions behaves like a dict, in whatever order keys are cached and evicted."""

from random import Random

import pytest

from respkv.data.keyspace.cache.position_map import PositionMap


@pytest.mark.parametrize("seed", range(4))
def test_it_behaves_like_a_dict(seed: int) -> None:
    random, positions = Random(seed), PositionMap[int]()
    expected: dict[int, int] = {}
    for step in range(60):
        start = random.choice((0, random.randrange(200)))
        span = range(start, start + random.randrange(200))
        adds, share = random.random() < 0.5, random.choice((0.3, 0.97, 1))
        for position in random.choice((span, span[::-1])):
            if random.random() > share:
                continue
            if adds:
                (positions.replace if position in expected else positions.add)(position, step)
                expected[position] = step
            elif expected.pop(position, None) is not None:
                positions.remove(position)
        if random.random() < 0.5:
            positions.compact()
        assert len(positions) == len(expected)
        assert all(positions.get(at) == expected.get(at) for at in range(-1, 401))
