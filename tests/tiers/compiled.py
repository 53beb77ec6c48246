"""Puts the compiled library into this checkout, so that every process that a test starts uses it.

python -m tests.tiers.compiled                compiles the checkout
python -m tests.tiers.compiled WHEEL          takes the library from a wheel of the same source
python -m tests.tiers.compiled --accelerator  compiles only the accelerator of scripts
python -m tests.tiers.compiled --remove       goes back to the source

The tests themselves always import the source, because compiled classes reject the simulator's fakes.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import zipfile
from importlib import import_module
from pathlib import Path

from respkv.base.compiled import LIBRARY, use_source

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = ROOT / "respkv"


def libraries() -> list[Path]:
    """Return the checkout's compiled libraries: at most one for each version of Python."""
    return list(PACKAGE.glob(f"{LIBRARY}*"))


def accelerators() -> list[Path]:
    """Return the checkout's compiled accelerators."""
    return list(PACKAGE.glob("data/scripts/_accelerator*.so"))


def import_source() -> None:
    """Have this process import the source, and refuse a library that would hide a later edit."""
    use_source()
    # In source, `i64` is a wrapper of `int` that takes 2 to 4% of the tests' time.
    for name in ("respkv.data.storage.word_array", "respkv.data.keyspace.cache.miss_sample"):
        vars(import_module(name))["i64"] = int
    for library in libraries() + accelerators():
        sources = PACKAGE.rglob("*.py" if library.parent == PACKAGE else "*.c")
        if max(path.stat().st_mtime for path in sources) > library.stat().st_mtime:
            raise SystemExit(
                f"{library} is older than the source: run `python -m tests.tiers.compiled` again, "
                "or with --remove"
            )


def extract_library(wheel: Path) -> None:
    """Copy a wheel's library and accelerator into the package."""
    with zipfile.ZipFile(wheel) as archive:
        names = [name for name in archive.namelist() if name.endswith((".so", ".pyd"))]
        if not names:
            raise SystemExit(f"{wheel} is not compiled")
        archive.extractall(ROOT, names)


def main() -> None:
    """Replace or remove the library."""
    parser = argparse.ArgumentParser(prog="python -m tests.tiers.compiled")
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("wheel", nargs="?", type=Path)
    choice.add_argument("--accelerator", action="store_true")
    choice.add_argument("--remove", action="store_true")
    arguments = parser.parse_args()
    for library in libraries() + accelerators():
        library.unlink()
    if arguments.wheel:
        extract_library(arguments.wheel)
    elif arguments.accelerator:
        from tests.data.accelerator.library import build  # it imports the engine

        build(PACKAGE / "data/scripts", "-O2")
    elif not arguments.remove:
        with tempfile.TemporaryDirectory() as folder:
            pip = [sys.executable, "-m", "pip", "wheel", "-q", "--no-deps", "-w", folder, ROOT]
            subprocess.run(pip, env={"RESPKV_COMPILE": "1", **os.environ}, check=True)
            extract_library(next(Path(folder).glob("*.whl")))


if __name__ == "__main__":
    main()
