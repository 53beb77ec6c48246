"""Clients time out, close and resend: no write comes back, and planned work doubles none.

python -m tests resending [--seed N | --seeds A..B] [--seconds 20] [--only WORD]

Odd seeds delay writes with frozen nodes, hung disks, and cut, stalled or slow links. Even seeds
restart nodes gracefully and request failovers. `--only` selects `delays`, `planned` or a mode.
"""

from tests.simulation.resending.scenarios import kind_of, scenario_of
from tests.simulation.runs import add_up, parser_of, seeds_of, show


def main() -> int:
    """Run the selected seeds; return 0 if there was no violation."""
    parser = parser_of("tests resending", 20)
    kinds = "delays", "planned", "replicated", "cluster", "standalone"
    parser.add_argument("--only", choices=kinds, help="only the seeds of this scenario or mode")
    arguments = parser.parse_args()
    seeds = [seed for seed in seeds_of(arguments) if (arguments.only or "") in kind_of(seed)]
    totals = add_up(scenario_of, seeds, arguments, kind_of)
    show([*totals.table(), f"{totals.seeds} seeds, {totals.violations} violations"], arguments)
    return 1 if totals.violations else 0
