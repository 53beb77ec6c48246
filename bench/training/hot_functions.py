"""Lists the functions that the build optimizes fully, by tracing the training on the source."""

import json
import os
import shutil
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from types import CodeType

from bench.training import line_counter
from bench.training.servers import train
from respkv._build.hot_modules import hot_modules
from respkv._build.optimization import HOT_FUNCTIONS

# How often a listed function runs in the training. Lower thresholds make the builds take longer.
RUNS = 2_000
RUNS_FOR_PGO = 100
HEADER = """\
# The functions that the build optimizes fully; those marked `pgo` only with RESPKV_COMPILE=pgo.
# Edit this file by hand, or regenerate it: python -m bench.training.hot_functions
"""
COMPILED = [path.removesuffix(".py").replace("/", ".") for path in hot_modules()]


def count_runs() -> Counter[str]:
    """Run the training; return how often each function of the compiled modules ran."""
    runs: Counter[str] = Counter()
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(line_counter.__file__, Path(folder, "sitecustomize.py"))
        Path(folder, "settings").write_text(json.dumps([COMPILED, RUNS]))
        os.environ["PYTHONPATH"] = os.pathsep.join([folder, os.getcwd()])
        train(repeats=1)
        for path in Path(folder).glob("*.json"):
            runs.update(json.loads(path.read_text()))
    return runs


def existing_functions() -> Iterator[str]:
    """Yield the functions of the compiled modules, as the list names them."""
    for module in COMPILED:
        path = Path(__file__).parents[2] / f"{module.replace('.', '/')}.py"
        codes = [compile(path.read_bytes(), path, "exec")]
        for code in codes:
            codes += [each for each in code.co_consts if isinstance(each, CodeType)]
            yield f"{module.removeprefix('respkv.')} {code.co_qualname}"


def write_list(runs: Counter[str]) -> None:
    """Replace the stored list. A function that is listed without `pgo` stays so while it exists.

    The training has few batches, and lacks some frequent work, such as reads under a lease.
    """
    hot = set(HOT_FUNCTIONS.read_text().splitlines()).intersection(existing_functions())
    hot |= {name for name in runs if runs[name] >= RUNS}
    names = sorted(hot | {name for name in runs if runs[name] >= RUNS_FOR_PGO})
    lines = [f"{name}\n" if name in hot else f"{name} pgo\n" for name in names]
    HOT_FUNCTIONS.write_text(HEADER + "".join(lines))


if __name__ == "__main__":
    write_list(count_runs())
