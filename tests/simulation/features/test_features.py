"""A few seeds of each feature; `python -m tests.simulation --with` runs more."""

from functools import partial

import pytest

from tests.simulation.features.combined import cluster_of
from tests.simulation.few_seeds import run_until_exercised

# What a seed must exceed to count.
EXERCISED = {
    "search": {"documents found": 30, "leaders": 1, "restarts": 0},
    "feed scaling": {"feed checks": 0},
    "users": {
        "deletions": 2,
        "ACL user writes": 10,
        "functions replaced": 5,
        "functions called": 50,
        "leaders": 1,
    },
    "search feed users pauses saves": {
        "documents found": 0,
        "feed checks": 0,
        "deletions": 0,
        "pauses checked": 0,
        "saves requested": 0,
        "contended pipelines": 0,
    },
}


@pytest.mark.slow
@pytest.mark.parametrize("features", EXERCISED)
def test_features_keep_their_guarantees_under_faults(features: str) -> None:
    run_until_exercised(
        partial(cluster_of, features=features.split()),
        30,
        lambda counts: all(counts[name] > least for name, least in EXERCISED[features].items()),
        times=2,
    )
