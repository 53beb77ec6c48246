"""Bugs in the expiry of hash fields."""

from tests.planted_bugs.bug import PlantedBug

_EVENTS = "tests/server/node/pubsub/test_expiry_events.py::"

BUGS = [
    PlantedBug(
        "field deadline survives HSET",
        "data/commands/hashes/basic.py",
        [("if not keeps_ttl:", "if False:")],
        profile="expiry",
    ),
    PlantedBug(
        "field deadline is ignored by reads",
        "data/keyspace/keyspace.py",
        [
            (
                "max(self.now_ms, 0 if self.context.applying else self.context.leader_ms)",
                "self.now_ms * self.context.applying",
            )
        ],
        elsewhere=("data/keyspace/types/hash.py", "by_position[position] < now_ms", "count < 0"),
        profile="expiry",
    ),
    PlantedBug(
        "field deadline is lost in a snapshot",
        "data/keyspace/type_table/basic.py",
        [("(EXPIRING_CODE, loading_expiring)", "(EXPIRING_CODE, loading_hash)")],
        profile="expiry",
    ),
    PlantedBug(
        "field deadline is not watched",
        "data/keyspace/database.py",
        [("min(next_ms, value.deadlines.next_ms(now_ms))", "next_ms")],
        test=_EVENTS + "test_watch_notices_a_field_deadline_that_passes_after_it",
    ),
]
