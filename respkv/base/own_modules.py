"""Builds the command line for child processes that run a respkv module."""

import os
import sys


def interpreter() -> str:
    """Return this environment's Python. A host such as uWSGI puts itself into `sys.executable`."""
    if "python" not in os.path.basename(sys.executable or "").lower():
        for name in (f"bin/python3.{sys.version_info.minor}", "bin/python3", "python.exe"):
            if os.access(path := os.path.join(sys.exec_prefix, name), os.X_OK):
                return path
    return sys.executable


def run_module(name: str) -> list[str]:
    """Return the command that runs the module `name` with this interpreter.

    The current directory is excluded from `sys.path`, so that a user's `redis.py` cannot shadow a
    real module, unless respkv itself was imported from there.
    """
    top = os.path.abspath(os.path.join(__file__, "../../.."))
    try:
        is_here = os.path.samefile(top, ".")
    except OSError:  # the current directory has been removed
        is_here = False
    return [interpreter(), *([] if is_here else ["-P"]), "-m", name]
