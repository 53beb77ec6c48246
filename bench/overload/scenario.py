"""The scenario `overload`: each row at two sizes, standalone and on three nodes."""

import itertools
from contextlib import ExitStack

from bench.applications.scenarios import REPLICATED, STANDALONE, Mode
from bench.harness.bench import Bench
from bench.harness.processes import Build
from bench.harness.three_nodes import cluster_directory, running_nodes
from bench.overload.rows import ROWS, Row, Target
from bench.report import Figure

MODES = {mode.name: mode for mode in (STANDALONE, REPLICATED)}
SIZES = ("small", "large")


def overload(bench: Bench) -> list[Figure]:
    """Measure the selected rows."""
    chosen = itertools.product(bench.rows_among(ROWS), bench.modes or MODES, bench.sizes or SIZES)
    return [
        _figure(bench, ROWS[name], MODES[mode], ROWS[name].sizes[SIZES.index(size)])
        for name, mode, size in chosen
    ]


def _figure(bench: Bench, row: Row, mode: Mode, size: int) -> Figure:
    figure = Figure(f"{row.label.format(size)}, {mode.name}", row.unit, resolution=row.resolution)

    def measure(build: Build) -> None:
        with cluster_directory(bench.scratch) as home:
            nodes = (mode.peer if build.is_redis else mode.respkv)(build, home)
            nodes.set_appendfsync("always")
            if row.needs_tls:
                nodes.enable_tls(home)
            with running_nodes(nodes), ExitStack() as stack:
                target = Target(nodes, bench.seconds, stack, bench.scratch)
                figure.add(build.name, row.measure(target, size))
        figure.commands[build.name] = nodes.command_line().replace("everysec", "always")

    bench.run_rounds(figure.name, measure)
    return figure
