"""Builds respkv into virtual environments, and tells what was built."""

import argparse
import os
import shutil
import subprocess
import sys
import venv
from pathlib import Path

from bench.harness.processes import server_environment
from tests.harness.releases import ROOT


def install(folder: Path, compilation: str, source: Path = ROOT) -> str:
    """Install a tree in `folder`, with this RESPKV_COMPILE; return the path of `respkv`."""
    program = folder / "bin" / "respkv"
    if not program.exists():
        print(f"building with RESPKV_COMPILE={compilation} in {folder.name}", file=sys.stderr)
        venv.create(folder, with_pip=True)
        command = [str(folder / "bin" / "pip"), "install", "-q", f"{source}[bench]"]
        variables = server_environment() | {"RESPKV_COMPILE": compilation}
        if subprocess.call(command, env=variables, stdout=sys.stderr):
            raise SystemExit(f"pip could not install {source}")
    return str(program)


def installed_program(text: str) -> str:
    """Return the absolute path of a program that an option names."""
    if not (path := shutil.which(text)):
        raise argparse.ArgumentTypeError(f"{text!r} is not a program; pass PATH/bin/respkv")
    return os.path.abspath(path)


def output_of(*command: str) -> str:
    """Return what a command prints, such as a program's version."""
    found = subprocess.run(
        command, capture_output=True, text=True, check=False, cwd=ROOT, env=server_environment()
    )
    return found.stdout.rstrip()


def uncommitted_changes() -> str:
    """Return git's lines for the changed source files. Results and pages do not count."""
    sources = "respkv", "bench", "tests", "pyproject.toml", ":!bench/results", ":!*.md"
    return output_of("git", "status", "--porcelain", *sources)
