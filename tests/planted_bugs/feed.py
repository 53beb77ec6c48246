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
]
