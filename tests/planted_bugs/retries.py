"""Bugs in the records of RESPKV.ONCE."""

from tests.planted_bugs.bug import PlantedBug

_RETRIES = "tests retries"

BUGS = [
    PlantedBug(
        "a snapshot forgets stored replies",
        "keyspace/positions/requests.py",
        [("fields += [step >> 32, step & 0xFFFFFFFF, reply]", "pass")],
        simulation=_RETRIES,
    ),
    PlantedBug(
        "a repeat runs again after a move",
        "replica/replica.py",
        [
            (
                "self.awaits_record = True",
                "self.awaits_record = True\n"
                "        if not self.applied_index:\n"
                "            keyspace.requests = self.keyspace.requests",
            )
        ],
        simulation=_RETRIES,
    ),
]
