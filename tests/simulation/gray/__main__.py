"""Injects one gray failure into a healthy cluster, and checks how soon it responds.

python -m tests.simulation.gray [--seed N | --seeds A..B] [--scenario NAME]
"""

import sys
import time

from tests.simulation.gray.scenarios import (
    CI_SEEDS,
    SCENARIOS,
    SECONDS_MAX,
    build,
    scenario_of,
)
from tests.simulation.runs import add_up, parser_of, seeds_of, show


def main() -> int:
    """Run the selected seeds; return 0 if there was no violation."""
    parser = parser_of("tests.simulation.gray", SECONDS_MAX)
    parser.add_argument("--scenario", choices=SCENARIOS, help="only the seeds that have this one")
    parser.set_defaults(seeds=f"1..{CI_SEEDS}")
    arguments = parser.parse_args()
    names = [arguments.scenario] if arguments.scenario else list(SCENARIOS)
    seeds = [seed for seed in seeds_of(arguments) if scenario_of(seed) in names]
    started = time.monotonic()
    totals = add_up(build, seeds, arguments, scenario_of)
    seconds = time.monotonic() - started
    summary = f"{totals.seeds} seeds, {totals.violations} violations, {seconds:.0f} s"
    show([*totals.table([*names, "ok", "failed", "unknown"]), summary], arguments)
    return 1 if totals.violations else 0


if __name__ == "__main__":
    sys.exit(main())
