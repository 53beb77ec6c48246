"""Gives each generated C function an optimization level, and groups the files for the compiler.

Optimizing everything takes up to twice as long, and mixes the request path with code
that rarely runs. So there are three levels:

- HOT: the listed functions get the command line's options, and lie together in the library.
- COLD: other Python functions get the cheap passes of -O1. The branches that call them, like those
  that raise an exception, are moved out of the hot code.
- UNOPTIMIZED: code that runs at import, and unlisted constructors, wrappers and accessors.

mypyc's files are included unchanged, after declarations that carry the levels.
"""

import re
from collections.abc import Iterable
from pathlib import Path

HOT_FUNCTIONS = Path(__file__).with_name("hot_functions.txt")
COSTS = {"HOT": 3, "COLD": 2, "UNOPTIMIZED": 1}  # relative compile time for a byte of C
# Each file's share of the compile time. A function is inlined only within its file, so the first
# has mypyc's runtime and the hottest modules. Two cores get half of the work each.
SHARES = (0.35, 0.3, 0.2, 0.15)
PRELUDE = """\
#include "__native_internal_respkv.h"
#ifdef __clang__
#define COLD __attribute__((cold))
#define UNOPTIMIZED __attribute__((optnone, noinline))
#else
/* Before version 12, gcc drops the command line's options where it finds `optimize`. */
#define LEVEL(options) __attribute__((cold, noinline, optimize(options ",wrapv,fp-contract=off")))
/* At -O0, this attribute would keep gcc from inlining Py_INCREF, which is an error. */
#define COLD __attribute__((no_profile_instrument_function)) \\
    LEVEL("O1,no-tree-dominator-opts,no-tree-pta,no-tree-fre,no-tree-ccp,no-dse," \\
    "no-tree-dse,no-tree-forwprop,no-tree-copy-prop,no-forward-propagate,no-thread-jumps," \\
    "no-tree-loop-optimize,no-tree-sink,no-if-conversion,no-if-conversion2,no-cprop-registers," \\
    "no-tree-reassoc,no-tree-slsr,no-tree-sra,no-ssa-phiopt,no-shrink-wrap,no-reorder-blocks," \\
    "no-reorder-blocks-and-partition,no-move-loop-invariants,no-ipa-pure-const")
#define UNOPTIMIZED LEVEL("O0")
#endif
#define HOT __attribute__((hot))
#define RARELY_CALLED(name) __attribute__((cold)) __typeof__(name) name;
"""
# The runtime's functions for exceptions, and for integers above 62 bits.
RARELY_CALLED = (
    *("CPy_AddTraceback", "CPy_AttributeError", "CPy_TypeError", "CPy_TypeErrorTraceback"),
    *("CPyTagged_IncRef", "CPyTagged_DecRef", "CPyTagged_IsLt_", "CPyTagged_IsEq_"),
    *("CPyTagged_Add_", "CPyTagged_Subtract_"),
)
_MODULE_FILE = "__native_respkv___"
_DEFINITION = re.compile(r"\n(\w[\w *]*[ *\n](\w+)\([^\n;]*\))\s\{\n")
_UNOPTIMIZED_ENDINGS = (
    *("__top_level__", "__init__", "_setup", "_clear_on_completion"),
    *("_gen___close", "_gen___throw"),
)


def read_functions(with_profile: bool) -> dict[str, list[str]]:
    """Return the listed functions, such as `Raft.step`, by module, such as `consensus.raft`."""
    functions: dict[str, list[str]] = {}
    for line in HOT_FUNCTIONS.read_text(encoding="utf-8").splitlines():
        if line and not line.startswith("#"):
            module, name, *only_pgo = line.split()
            if with_profile or not only_pgo:
                functions.setdefault(module, []).append(name)
    return functions


def write_unity_files(sources: Iterable[str], hot: dict[str, list[str]]) -> list[str]:
    """Write the few C files that include all `sources`; return their paths, the slowest first."""
    prelude = PRELUDE + "".join(f"RARELY_CALLED({name})\n" for name in RARELY_CALLED)
    parts = []
    for path in sorted(map(Path, sources)):
        code = path.read_text(encoding="utf-8")
        if path.name.startswith(_MODULE_FILE):
            module = path.stem.removeprefix(_MODULE_FILE).replace("___", ".")
            declarations, costs = _declare(code, hot.get(module, []))
        elif path.name.startswith("__native"):  # the library's constants and initialization
            declarations, costs = _declare(code, [])
        else:  # mypyc's runtime
            declarations, costs = "", {"HOT": COSTS["HOT"] * len(code)}
        cost = sum(costs.values()) + 1
        parts.append((costs["HOT"] / cost, cost, declarations, f'#include "{path.resolve()}"\n'))
    parts.sort()
    total, taken, limit = sum(part[1] for part in parts), 0, 0.0
    files = []
    for number, share in enumerate(SHARES):
        limit += share * total + 1
        head, body = prelude, ""
        while parts and taken < limit:
            _, cost, declarations, include = parts.pop()
            head, body, taken = head + declarations, body + include, taken + cost
        files.append(f"build/unity{number}.c")
        Path(files[-1]).write_text(head + body, encoding="utf-8")
    return files


def _declare(code: str, hot: list[str]) -> tuple[str, dict[str, int]]:
    """Return the declarations of a file's functions, and the cost of each level."""
    hot_endings = tuple(f"___{ending}" for name in hot for ending in _c_names(name))
    declarations, costs = "", dict.fromkeys(COSTS, 0)
    for found in _DEFINITION.finditer(code):
        signature, name = found.groups()
        if name.endswith(hot_endings):
            level = "HOT"
        elif name.startswith("CPyDef_") and not name.endswith(_UNOPTIMIZED_ENDINGS):
            level = "COLD"
        else:
            level = "UNOPTIMIZED"
        declarations += f"{level} {signature};\n"
        costs[level] += COSTS[level] * (code.index("\n}", found.start()) - found.start())
    return declarations, costs


def _c_names(function: str) -> list[str]:
    """Return how the names end that mypyc derives from a function's qualified name."""
    path = function.replace(".<locals>", "").split(".")
    # Nested functions and generators become classes.
    flat = "_".join(reversed(path))
    names = [".".join(path), f"{flat}_obj.__call__", f"{flat}_gen.__mypyc_generator_helper__"]
    if len(path) == 2:
        owner, method = path
        names.append(f"{owner}_get_{method}")  # a property
        if method == "__init__":
            names += [owner, f"__mypyc__{owner}_setup", f"{owner}.__mypyc_defaults_setup"]
            names += [f"{owner}_{slot}" for slot in ("vectorcall", "clear", "dealloc")]
    return [name.replace("___", "___3_").replace(".", "___") for name in names]
