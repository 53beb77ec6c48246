"""Mutation tests: known bugs that the simulator or a test must catch, grouped by subject.

Each bug is a text replacement in a copy of the source. `python -m tests.planted_bugs` runs them.
"""

from tests.planted_bugs import (
    admission,
    backup,
    blocking,
    clocks,
    consensus,
    expiry,
    feed,
    health,
    log,
    membership,
    memory,
    reads,
    redelivery,
    replica,
    retries,
    scripts,
    seals,
    search,
    security,
    settings,
    sites,
    storage,
)

BUGS = [
    *consensus.BUGS,
    *log.BUGS,
    *replica.BUGS,
    *reads.BUGS,
    *blocking.BUGS,
    *redelivery.BUGS,
    *scripts.BUGS,
    *membership.BUGS,
    *clocks.BUGS,
    *expiry.BUGS,
    *health.BUGS,
    *security.BUGS,
    *memory.BUGS,
    *storage.BUGS,
    *backup.BUGS,
    *settings.BUGS,
    *retries.BUGS,
    *seals.BUGS,
    *admission.BUGS,
    *feed.BUGS,
    *search.BUGS,
    *sites.BUGS,
]
