"""The map of cached keys behaves like a dict while it grows and shrinks."""

from random import Random

import pytest

from respkv.data.keyspace.cache.cached_key import CachedKey
from respkv.data.keyspace.cache.key_map import KeyMap

NAMES = [b"", *[b"%d" % number for number in range(300)]]


@pytest.mark.parametrize("seed", range(4))
def test_it_behaves_like_a_dict(seed):
    random, keys, expected = Random(seed), KeyMap(), {}
    for _ in range(40):
        adds = random.random() < 0.5
        for name in random.sample(NAMES, random.choice((1, 30, 290, len(NAMES)))):
            if adds and name not in expected:
                expected[name] = CachedKey(name, b"", 0)
                keys.add(expected[name])
            elif not adds and name in expected:
                keys.remove(expected.pop(name))
        keys.look_ahead(NAMES)
        assert len(keys) == len(expected)
        assert all(keys.get(name) is expected.get(name) for name in NAMES)
