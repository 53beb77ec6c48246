"""What makes the compiled simulator differ from the one in a checkout.

`compare_traces` checks that nothing else does: it gives both the same branches and limits.
"""

import re

from tests.simulation.compiled import ROOT, edited_files

# Each test of `COMPILED`, by file, and what it changes.
BRANCHES = {
    # These change the trace of a seed.
    "data/wire/request.py": [  # only the scanning parser shares equal arguments
        "if self.authenticated and (COMPILED or len(data) <= SPLIT_BYTES_MAX):",
        "elif COMPILED:",
    ],
    "replication/replica/execution/replay.py": [  # the same parser, for log entries
        "scans = COMPILED or len(payload) > COPIED_BYTES_MAX"
    ],
    "data/keyspace/flat/columns.py": [  # when a flat value becomes objects
        "SCANS_MAX: Final[int] = 256 if COMPILED else 8"
    ],
    "data/keyspace/cache/cache.py": [  # when the cache is full
        "CACHED_KEY_BYTES: Final[int] = 310 if COMPILED else 380"
    ],
    # These compute the same value in two ways.
    "base/buffers.py": ["if not COMPILED:"],
    "data/wire/run.py": ["if COMPILED and count < SHORT_ARRAY_ITEMS:"],
    "proxy/frames.py": ["length = short_number(digits) if COMPILED else -1"],
}


def test_each_branch_that_depends_on_the_build_is_named() -> None:
    use = re.compile(r"^(?!from |COMPILED:) *([^#\n]*\bCOMPILED\b[^#\n]*)", re.MULTILINE)
    sources = {path: path.read_text() for path in (ROOT / "respkv").rglob("*.py")}
    found = {
        path.relative_to(ROOT / "respkv").as_posix(): [line.strip() for line in lines]
        for path, source in sources.items()
        if "COMPILED" in source and (lines := use.findall(source))
    }
    assert found == BRANCHES


def test_the_compiled_simulator_inlines_no_limit_that_a_seed_lowers() -> None:
    variables = re.findall(r"(?m)^(\w+) = ", "".join(edited_files(ROOT).values()))
    lowered = {"SMALL_ELEMENTS", "ROUND_MS", "FIRST_SIZE", "STEP_WORK", "LONG_ITEMS"}
    assert lowered.issubset(variables)
