"""Compiles the accelerator by itself, which takes a second, and runs scripts with it."""

import subprocess
import sysconfig
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path

from respkv.base.compiled import ACCELERATOR
from respkv.data.scripts import engine
from respkv.data.scripts.accelerator import Accelerator

SOURCE = Path(engine.__file__).with_name("_accelerator.c")


def build(folder: Path, *flags: str) -> Path:
    """Return the library, compiled into `folder`. Every warning is an error."""
    library = folder / (SOURCE.stem + EXTENSION_SUFFIXES[0])
    command = ["cc", "-shared", "-fPIC", "-Wall", "-Werror", f"-I{sysconfig.get_path('include')}"]
    subprocess.run([*command, *flags, "-o", library, SOURCE, "-ldl"], check=True)
    return library


def load(library: Path) -> Accelerator:
    """Return the accelerator in a library. Imports do not find it."""
    spec = spec_from_file_location(ACCELERATOR, library)
    assert spec is not None
    return Accelerator(module_from_spec(spec))


@contextmanager
def using(own: engine.Engine) -> Iterator[None]:
    """Run this process's scripts on an engine."""
    outer, engine._engine = engine._engine, own
    try:
        yield
    finally:
        engine._engine = outer
