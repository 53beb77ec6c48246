"""Runs complete nodes under random faults, on simulated time, disks and network.

python -m tests.simulation --seed N | --seeds A..B [--seconds 60] [--jobs 2] [--with FEATURE ...]

A failure prints the command that replays it. Ctrl-C stops the run and prints the totals so far. A
run of many seeds ends with the directed scenarios. It also fails if some kind of fault never
occurred, or if too few operations succeeded after healing.
"""

import sys
import time
from functools import partial

from tests.simulation.features.combined import FEATURES, cluster_of
from tests.simulation.gray.directed import add_rare_events
from tests.simulation.model.faults import PROFILES, SHARES, profile_of, share_of
from tests.simulation.report import MANY_SEEDS
from tests.simulation.runs import add_up, parser_of, seeds_of, show


def main() -> int:
    """Run the selected seeds; return 0 if there was no violation."""
    parser = parser_of("tests.simulation", 60)
    parser.add_argument("--profile", choices=PROFILES, help="only the seeds that have this one")
    parser.add_argument("--share", choices=SHARES, help="only the seeds that have this as well")
    parser.add_argument("--splits", action="store_true", help="only the seeds that split")
    parser.add_argument("--repairs", action="store_true", help="only the seeds that repair")
    parser.add_argument(
        "--with", dest="features", nargs="+", choices=FEATURES, default=[], help="for all seeds"
    )
    arguments = parser.parse_args()
    simulation = partial(cluster_of, features=arguments.features)
    if arguments.features:
        arguments.command += " --with " + " ".join(arguments.features)
    seeds = [
        seed
        for seed in seeds_of(arguments)
        if arguments.profile in (None, profile_of(seed))
        and arguments.share in (None, share_of(seed))
        and (not arguments.splits or simulation(seed).with_splits)
        and (not arguments.repairs or simulation(seed).with_repairs)
    ]
    started = time.monotonic()
    totals = add_up(simulation, seeds, arguments)
    if totals.seeds >= MANY_SEEDS and not arguments.features:
        add_rare_events(totals, arguments.jobs)
    unproved = [] if arguments.features else totals.unproved()
    summary = f"{totals.summary(arguments.seconds)}, {time.monotonic() - started:.0f} s"
    show([*totals.table(), summary, *unproved], arguments)
    return 1 if totals.violations or unproved else 0


if __name__ == "__main__":
    sys.exit(main())
