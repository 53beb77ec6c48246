"""Keeps the last compiled library, so that installing the same source again does not compile."""

import hashlib
import os
import shutil
import sys
from collections.abc import Callable, Iterable
from pathlib import Path

CACHE = Path("build/cache")
# Variables that the compiler, the linker and mypy read themselves, by prefix.
VARIABLES = (
    *("CPATH", "C_INCLUDE_PATH", "LIBRARY_PATH", "LD_RUN_PATH", "COMPILER_PATH", "GCC_"),
    *("SDKROOT", "MACOSX_", "MYPY"),
)


def build_cached(target: Path, tools: Iterable[str], build: Callable[[], object]) -> None:
    """Copy the cached library to `target`, or call `build` to create it there.

    `tools` has the versions and options of the programs that `build` runs.
    """
    variables = sorted(item for item in os.environ.items() if item[0].startswith(VARIABLES))
    settings = repr([target.name, sys.version, *tools, variables])
    cached = CACHE / _key(settings)
    if cached.exists():
        shutil.copy(cached, target)
        return
    build()
    if _key(settings) != cached.name:
        raise RuntimeError("the source changed during the compilation: install again")
    shutil.rmtree(CACHE, ignore_errors=True)
    CACHE.mkdir(parents=True, exist_ok=True)
    partial = shutil.copy(target, CACHE / f"{os.getpid()}.partial")
    with open(partial, "r+b") as file:
        os.fsync(file.fileno())
    os.replace(partial, cached)


def _key(settings: str) -> str:
    """Hash all modules: mypyc also takes types and constants from those it does not compile."""
    digest = hashlib.sha256(settings.encode())
    for path in sorted(Path("respkv").rglob("*")):
        if path.suffix in (".py", ".pyi", ".txt"):
            digest.update(os.fsencode(path) + hashlib.sha256(path.read_bytes()).digest())
    return digest.hexdigest()
