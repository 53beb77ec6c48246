"""Compiles the C programs of the benchmarks."""

import shutil
import subprocess
from pathlib import Path


def compiled_program(source: Path, scratch: Path, *flags: str) -> str:
    """Compile a program into `scratch`, unless it is there already; return its path."""
    program = scratch / source.stem
    if program.exists():
        return str(program)
    compiler = shutil.which("cc")
    if compiler is None:
        raise SystemExit(f"no C compiler (cc) found; install one to build {source.name}")
    subprocess.run(
        [compiler, "-std=gnu23", "-O2", "-o", str(program), str(source), "-lm", *flags], check=True
    )
    return str(program)
