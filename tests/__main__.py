"""Starts a long run: a simulation, rounds of faults on real processes, or a fuzzer.

python -m tests --list          lists the runs
python -m tests --list NAME     describes one
python -m tests NAME [OPTIONS]  starts it
"""

import ast
import importlib
import sys
from pathlib import Path

from tests.tiers.compiled import import_source

# Each module has a `main`, and a docstring whose first line is listed.
GROUPS = {
    "Simulations": {
        "simulation": "tests.simulation.__main__",
        "gray": "tests.simulation.gray.__main__",
        "health": "tests.simulation.health.seeds",
        "directed": "tests.simulation.gray.directed",
        "growth": "tests.simulation.growth",
        "many-nodes": "tests.replication.cluster.placement.many_nodes",
        "replacement": "tests.simulation.replacement",
        "retries": "tests.simulation.retries",
        "resending": "tests.simulation.resending.seeds",
        "redelivery": "tests.simulation.redelivery",
        "overload": "tests.simulation.resending.overload",
        "listings": "tests.replication.cluster.routing.listings",
        "cluster-search": "tests.data.search.cluster.seeds",
        "waves": "tests.replication.latency.waves",
        "pipelines": "tests.simulation.whole_pipelines",
        "local-reads": "tests.simulation.local_reads",
        "undos": "tests.simulation.undos",
        "data": "tests.simulation.data",
        "upgrades": "tests.simulation.upgrades",
        "takeovers": "tests.simulation.sites.seeds",
        "planted-bugs": "tests.planted_bugs.__main__",
    },
    "Real processes": {
        "server-rounds": "tests.processes.rounds",
        "cluster-rounds": "tests.processes.cluster_rounds",
        "liveness-rounds": "tests.processes.liveness_rounds",
        "growth-rounds": "tests.processes.growth_rounds",
        "replace-rounds": "tests.processes.replace_rounds",
        "leader-kills": "tests.processes.leader_kills.rounds",
        "rolling-restart": "tests.processes.rolling",
        "rolling-upgrade": "tests.processes.rolling_upgrade",
        "released-directories": "tests.processes.released_directories",
        "long-replies": "tests.processes.long_replies",
        "idioms": "tests.idioms.__main__",
        "patient": "tests.patient.__main__",
        "no-worse": "tests.patient.no_worse",
        "backlog": "tests.data.storage.backlog",
        "soak": "tests.processes.soak",
        "ageing": "tests.ageing.run",
        "backup-moments": "tests.tools.backup.moments",
        "migration-rounds": "tests.tools.migration.rounds",
        "first-start-rounds": "tests.tools.migration.first_start_rounds",
        "tool-pairs": "tests.processes.tool_pairs.rounds",
        "features-together": "tests.processes.features_together.rounds",
        "deploy": "tests.deploy.__main__",
    },
    "Fuzzers": {
        "fuzz-commands": "tests.fuzz.commands_search",
        "fuzz-scripts": "tests.fuzz.scripts_search",
        "fuzz-accelerator": "tests.data.accelerator.comparison",
        "accelerator-memory": "tests.data.accelerator.memory",
        "fuzz-json": "tests.fuzz.json_decoders",
        "fuzz-search": "tests.fuzz.search_queries",
        "cluster-search-replies": "tests.data.search.cluster.comparison",
        "fuzz-config": "tests.fuzz.config_search",
        "fuzz-parser": "tests.data.wire.fuzz",
        "fuzz-import": "tests.tools.migration.fuzz",
        "corrupt-wal": "tests.data.log.corpus",
    },
    "With the programs of the ecosystem tier": {
        "dashboard-tour": "tests.tools.http.dashboard.tour",
        "dashboard-keys": "tests.tools.http.dashboard.many_keys",
        "dashboard-picture": "tests.tools.http.dashboard.picture",
        "top-picture": "tests.server.diagnosis.picture",
        "production": "tests.processes.production.rounds",
        "job-queues": "tests.applications.job_queues",
    },
}
RUNS = {name: module for group in GROUPS.values() for name, module in group.items()}


def describe(name: str) -> str:
    """Return a run's docstring, without importing what the run needs."""
    path = Path(__file__).parents[1] / f"{RUNS[name].replace('.', '/')}.py"
    return ast.get_docstring(ast.parse(path.read_text())) or ""


def main() -> int | str | None:
    """Return the exit status, or an error message."""
    match sys.argv[1:]:
        case ["--list"]:
            for title, group in GROUPS.items():
                print(f"{title}:")
                for name in group:
                    print(f"  {name:21} {describe(name).splitlines()[0]}")
        case ["--list", name] if name in RUNS:
            print(describe(name))
        case [name, *_] if name in RUNS:
            import_source()
            sys.argv[:2] = [f"python -m tests {name}"]
            return importlib.import_module(RUNS[name]).main()
        case ["--help" | "-h"]:
            print(__doc__)
        case ["--list", name, *_] | [name, *_]:
            return f"unknown run '{name}'; see `python -m tests --list`"
        case _:
            return __doc__
    return 0


if __name__ == "__main__":
    sys.exit(main())
