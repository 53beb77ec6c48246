"""Mutation tests: known bugs that the simulator or a test must catch, grouped by subject.

Each bug is a text replacement in a copy of the source. `python -m tests.planted_bugs` runs them.
"""

from tests.planted_bugs import (
    backup,
    blocking,
    clocks,
    consensus,
    expiry,
    feed,
    health,
    log,
    membership,
    reads,
    replica,
    retries,
    scripts,
    search,
    security,
    settings,
    storage,
)

BUGS = [
    *consensus.BUGS,
    *log.BUGS,
    *replica.BUGS,
    *reads.BUGS,
    *blocking.BUGS,
    *scripts.BUGS,
    *membership.BUGS,
    *clocks.BUGS,
    *expiry.BUGS,
    *health.BUGS,
    *security.BUGS,
    *storage.BUGS,
    *backup.BUGS,
    *settings.BUGS,
    *retries.BUGS,
    *feed.BUGS,
    *search.BUGS,
]
