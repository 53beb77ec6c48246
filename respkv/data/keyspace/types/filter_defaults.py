"""The `bf-*` options. They belong to a node, so no logged call depends on them."""

from typing import Final, NamedTuple


class FilterDefaults(NamedTuple):
    """What a Bloom filter gets unless the call that creates it says otherwise."""

    error: float
    capacity: int
    expansion: int


STANDARD_FILTER: Final = FilterDefaults(0.01, 100, 2)
FILTER_OPTIONS: Final = ("bf-error-rate", "bf-initial-size", "bf-expansion-factor")
