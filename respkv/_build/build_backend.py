"""The build backend: setuptools, plus mypyc for the modules on the request path.

Without a C compiler and Python's headers, or with RESPKV_COMPILE=0, the wheel is pure Python. With
RESPKV_COMPILE=1 a failed compilation is an error. RESPKV_COMPILE=pgo also adds profile-guided
optimization. The backend has its own folder so that the project's top level needs no setup.py.
"""

import os
import shutil
import sys
import sysconfig
import tomllib
from contextlib import suppress
from pathlib import Path

from library_cache import CACHE
from setuptools import build_meta
from setuptools.build_meta import *  # noqa: F403  (PEP 517 hooks)

COMPILE_SETTING = os.environ.get("RESPKV_COMPILE", "")
MUST_COMPILE = COMPILE_SETTING in ("1", "pgo")
HEADER = os.path.join(sysconfig.get_path("include"), "Python.h")


def _compiles():  # type: ignore[no-untyped-def]
    compiler = os.environ.get("CC", "cc").split()[0]
    return COMPILE_SETTING != "0" and (
        MUST_COMPILE or bool(shutil.which(compiler) and os.path.exists(HEADER))
    )


def get_requires_for_build_wheel(config_settings=None):  # type: ignore[no-untyped-def]
    """Require mypy only for a compiled build. `optimization.py` relies on this mypyc's C files."""
    required = ["mypy>=2.5,<2.6"] if _compiles() else []
    if COMPILE_SETTING == "pgo":  # the training runs servers
        with open("pyproject.toml", "rb") as file:
            required += tomllib.load(file)["project"]["dependencies"]
    return required


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):  # type: ignore[no-untyped-def]
    """Build a wheel, compiled if possible."""

    def build():  # type: ignore[no-untyped-def]
        _remove_output()
        return build_meta.build_wheel(wheel_directory, config_settings, metadata_directory)

    if not _compiles():
        return build()
    from library import with_library

    _print_notice("compiling respkv, which takes a few minutes. RESPKV_COMPILE=0 skips this")
    try:
        return with_library(build, with_profile=COMPILE_SETTING == "pgo")
    except (Exception, SystemExit) as error:
        if MUST_COMPILE:
            raise
        _print_notice(f"not compiled, so respkv will be slower: {error}")
        return build()


def _print_notice(message: str) -> None:
    """Print a message, also on the terminal: installers hide the output of a successful build."""
    print(message, file=sys.stderr)
    if not sys.stderr.isatty():
        with suppress(OSError), open(os.open("/dev/tty", os.O_WRONLY), "w") as terminal:
            print(f"\n{message}", file=terminal)


def _remove_output() -> None:
    """Empty `build`, except for the cache: stale output would restore deleted modules."""
    for path in Path("build").glob("*"):
        if not path.is_dir():
            path.unlink()
        elif path != CACHE:
            shutil.rmtree(path, ignore_errors=True)
