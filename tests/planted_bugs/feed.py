"""Bugs in the change feed."""

from tests.planted_bugs.bug import PlantedBug

_FEED = "tests feed"

BUGS = [
    PlantedBug(
        "a change without its event",
        "keyspace/keyspace.py",
        [("not kind & (NEW | KEY_MISS)", "not kind & (NEW | KEY_MISS | EXPIRED)")],
        simulation=_FEED,
    ),
    PlantedBug(
        "a snapshot turns the feed off",
        "keyspace/snapshots/state.py",
        [("keyspace.has_feed = keyspace.feed.keep > 0", "pass")],
        simulation=_FEED,
    ),
    PlantedBug(
        "the child of a split has no feed",
        "keyspace/snapshots/split.py",
        [("child.feed, child.has_feed = feed, keyspace.has_feed", "pass")],
        simulation=_FEED,
    ),
    PlantedBug(
        "an automatic split overlooks a new feed",
        "node/split/leader.py",
        [("self._is_automatic and replica.keyspace.has_feed", "False")],
        test="tests/feed/test_split.py::test_turning_it_on_stops_an_automatic_split_that_has_begun",
    ),
]
