"""Builds the command line for child processes that run a respkv module."""

import os
import sys


def run_module(name: str) -> list[str]:
    """Return the command that runs the module `name` with this interpreter.

    The current directory is excluded from `sys.path`, so that a user's `redis.py` cannot shadow a
    real module, unless respkv itself was imported from there.
    """
    top = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    try:
        is_here = os.path.samefile(top, ".")
    except OSError:  # the current directory has been removed
        is_here = False
    return [sys.executable, *([] if is_here else ["-P"]), "-m", name]
