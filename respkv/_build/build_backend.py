"""The build backend: setuptools, plus mypyc for the modules on the request path.

Without a C compiler and Python's headers, or with RESPKV_COMPILE=0, the wheel is pure Python. With
RESPKV_COMPILE=1 a failed compilation is an error. The backend has its own folder so that the
project's top level needs no setup.py.
"""

import os
import shutil
import sys
import sysconfig

from setuptools import build_meta
from setuptools.build_meta import *  # noqa: F403  (PEP 517 hooks)

COMPILE_SETTING = os.environ.get("RESPKV_COMPILE", "")
HEADER = os.path.join(sysconfig.get_path("include"), "Python.h")


def _compiles():  # type: ignore[no-untyped-def]
    compiler = os.environ.get("CC", "cc").split()[0]
    return COMPILE_SETTING != "0" and (
        COMPILE_SETTING == "1" or bool(shutil.which(compiler) and os.path.exists(HEADER))
    )


def get_requires_for_build_wheel(config_settings=None):  # type: ignore[no-untyped-def]
    """Require mypy only for a compiled build. `library.py` relies on the C files of this mypyc."""
    return ["mypy>=2.5,<2.6"] if _compiles() else []


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):  # type: ignore[no-untyped-def]
    """Build a wheel, compiled if possible."""

    def build():  # type: ignore[no-untyped-def]
        shutil.rmtree("build", ignore_errors=True)  # stale output would restore deleted modules
        return build_meta.build_wheel(wheel_directory, config_settings, metadata_directory)

    if not _compiles():
        return build()
    from library import with_library

    try:
        return with_library(build)
    except (Exception, SystemExit) as error:
        if COMPILE_SETTING == "1":
            raise
        print(f"not compiled, so respkv will be slower: {error}", file=sys.stderr)
        return build()
