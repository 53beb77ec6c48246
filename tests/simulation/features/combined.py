"""Decides which features a seed combines, and builds its cluster."""

from collections.abc import Collection
from random import Random

from tests.simulation.features import search
from tests.simulation.features.feed import add_feed
from tests.simulation.features.pauses import add_pauses
from tests.simulation.features.pipelines import add_pipelines
from tests.simulation.features.saves import add_saves
from tests.simulation.features.users import add_users
from tests.simulation.model.cluster import STANDALONE, Cluster, is_standalone
from tests.simulation.model.scaling import ScalingCluster

WORKLOADS = {
    "search": search.add_search,
    "feed": add_feed,
    "users": add_users,
    "pauses": add_pauses,
    "saves": add_saves,
}
FEATURES = (*WORKLOADS, "scaling")


def features_of(seed: int) -> list[str]:
    """Return two or more features for a sixth of the seeds. 29 divides no other cycle."""
    rng = Random(seed)
    count = rng.randint(2, len(WORKLOADS)) if 5 * seed % 29 < 5 else 0
    return rng.sample(list(WORKLOADS), count)


def cluster_of(seed: int, features: Collection[str] = ()) -> Cluster:
    """Return a seed's cluster with these features, or else with those that it draws."""
    if features:
        return _combine(seed, features)
    if not (drawn := features_of(seed)):
        return Cluster(seed)
    cluster = _combine(seed, drawn)
    cluster.is_shortened = True
    return cluster


def _combine(seed: int, features: Collection[str]) -> Cluster:
    only_searches = set(features) == {"search"}
    shapes = search.SHAPES if "search" in features else ()
    if "scaling" in features:
        cluster: Cluster = ScalingCluster(seed, shapes)
    elif is_standalone(seed) and not only_searches:
        cluster = Cluster(seed, shapes=[STANDALONE], with_options=False)
    else:
        cluster = Cluster(seed, shapes=shapes, with_options=False)
    if only_searches:
        cluster.clients.clear()  # so that it may flush and swap databases
    else:
        del cluster.clients[1:3]  # the features' clients take their place
        add_pipelines(cluster)
    for name, add in WORKLOADS.items():
        if name in features:
            add(cluster)
    return cluster
