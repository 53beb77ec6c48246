"""Builds a faster simulator with mypyc: `python -m tests.simulation.compiled FOLDER`.

The current commit is cloned into the folder, where the product and the simulator are compiled.
`python -m tests.simulation`, started in that folder, then runs the same histories in less time.
"""

import os
import runpy
import shutil
import subprocess
import sys
from pathlib import Path

from mypyc.build import mypycify
from setuptools import Distribution

ROOT = Path(__file__).resolve().parent.parent.parent
# The simulator substitutes its own classes for ones that these modules hold or name.
INTERPRETED = (
    "respkv/network/",
    "respkv/node/runtime/asyncio_runtime.py",
    "respkv/replica/recovery.py",
)
ALSO_HOT = (  # hot only in the simulator, which has few commands and many turns per second
    *("respkv/log/recovery.py", "respkv/log/snapshot.py", "respkv/node/acl/access_control.py"),
    *("respkv/cluster/view.py", "respkv/node/disk_watch.py", "respkv/node/routing/leader_rpc.py"),
    "respkv/node/multiraft/failure_detector.py",
    *[
        f"respkv/node/cluster/{name}.py"
        for name in (
            *("clock_monitor", "coordinator", "health_monitor", "member_options"),
            *("rebalancer", "rollback_guard"),
        )
    ],
    "respkv/replica/snapshots/manager.py",
    *[
        f"respkv/simulation/{name}.py"
        for name in ("rng", "host", "machine", "machines", "peers", "world")
    ],
)
# `limits` patches these values, and mypyc would inline a `Final` constant.
NOT_CONSTANT = {
    "respkv/keyspace/cache/value_records.py": "ATTACHED_ELEMENTS",
    "respkv/consensus/raft.py": "APPEND_ENTRIES_MAX",
    "respkv/replica/protocol/snapshot_transfer.py": "CHUNK_BYTES",
    "respkv/replica/core/writes.py": "ENTRY_BYTES_MAX",
    "respkv/scripts/lua_state.py": "READ_CHECKPOINTS_MAX",
}
# The excluded modules define exception classes, which mypyc cannot compile, or run only briefly.
SIMULATOR_MODULES = sorted(
    path.relative_to(ROOT).as_posix()
    for path in Path(__file__).parent.rglob("[!_]*.py")
    if not path.name.startswith("test_")
    and path.parent.name != "gray"
    and path.stem
    not in ("compiled", "data", "poison_entries", "growth", "replacement", "runs", "upgrades")
)


def build(folder: Path) -> None:
    """Clone the project into the folder, or update the clone, and compile the changed modules."""
    if not folder.exists():
        subprocess.run(["git", "clone", "-q", ROOT, folder], check=True)
    os.chdir(folder)
    subprocess.run(["git", "update-index", "--no-assume-unchanged", *NOT_CONSTANT], check=True)
    subprocess.run(["git", "fetch", "-q", "origin", "HEAD"], check=True)
    subprocess.run(["git", "reset", "-q", "--hard", "FETCH_HEAD"], check=True)
    for name, limit in NOT_CONSTANT.items():
        path = Path(name)
        path.write_text(path.read_text().replace(f"\n{limit}: Final =", f"\n{limit} ="))
    subprocess.run(["git", "update-index", "--assume-unchanged", *NOT_CONSTANT], check=True)
    for extension in [*Path("respkv").rglob("*.so"), *Path("tests").rglob("*.so")]:
        extension.unlink()  # its module may not be compiled any more
    hot: list[str] = runpy.run_path("respkv/_build/hot_modules.py")["hot_modules"]()
    modules = [name for name in hot if not name.startswith(INTERPRETED)]
    shutil.rmtree(".mypy_cache", ignore_errors=True)  # mypyc fails on cached class definitions
    options = ["--config-file=", "--ignore-missing-imports"]
    extensions = mypycify(
        [*options, *modules, *ALSO_HOT, *SIMULATOR_MODULES], opt_level="1", separate=True
    )
    command = Distribution({"ext_modules": extensions}).get_command_obj("build_ext")
    command.inplace, command.parallel = True, os.cpu_count()
    command.ensure_finalized()
    command.run()


if __name__ == "__main__":
    build(Path(sys.argv[1]).resolve())
