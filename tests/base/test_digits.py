"""Fixed decimal places are exactly those of C's printf."""

from math import inf, nan
from random import Random

from respkv.base.digits import fixed_point


def test_fixed_places_equal_those_of_printf() -> None:
    rng = Random(1)
    numbers = [0.0, -0.0, -2.5, 0.9999999, 1e300, inf, nan, 999_999.999_999_9]
    numbers += [n / 1024 for n in range(1_024)] + [n / 20_000 for n in range(1_000)]  # ties
    numbers += [10 ** rng.uniform(-8, 14) for _ in range(1_000)]
    for number in numbers:
        for places in 1, 2, 4, 6:
            assert fixed_point(number, places) == b"%.*f" % (places, number)
