"""An installation whose compiled library is unusable runs its source, and says why."""

import os
import re
import subprocess
import sys
import tomllib
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path

import mypyc
import pytest

import respkv
from respkv.base.compiled import LIBRARY, LIBRT_VERSIONS

PACKAGE = Path(respkv.__file__).parent
OWN_LIBRARY = LIBRARY + EXTENSION_SUFFIXES[0]

# Lets any file load as a library that has one module.
LOADS = """
import importlib.machinery, types
class Loader(importlib.machinery.ExtensionFileLoader):
    def create_module(self, spec):
        return types.ModuleType(spec.name)
    def exec_module(self, module):
        module.init_respkv___buffers = None
importlib.machinery.ExtensionFileLoader = Loader
"""
# Gives librt.vecs the C interface of another release.
OTHER_LIBRT = (
    LOADS
    + """
import ctypes, librt.vecs
getter = ctypes.CFUNCTYPE(ctypes.c_int)
table, name = (getter * 2)(getter(lambda: {abi}), getter(lambda: {api})), b"librt.vecs._C_API"
new = ctypes.PYFUNCTYPE(ctypes.py_object, ctypes.c_void_p, ctypes.c_char_p, ctypes.c_void_p)
librt.vecs._C_API = new(("PyCapsule_New", ctypes.pythonapi))(table, name, None)
"""
)
PROGRAM = """
import subprocess, sys, respkv.data.storage.word_array, respkv.base.buffers
assert respkv.base.buffers.__file__.endswith(".py") and not respkv.is_compiled
subprocess.run([sys.executable, "-m", "respkv", "--version"])
"""


def run_with(library: str, before: str, folder: Path) -> str:
    """Run a program and its child on a package with this file; return their error output."""
    (folder / "respkv").mkdir()
    for path in PACKAGE.iterdir():
        if not path.name.startswith(LIBRARY):
            (folder / "respkv" / path.name).symlink_to(path)
    if library:
        (folder / "respkv" / library).write_text("for another machine")
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", before + PROGRAM],
        cwd=folder,
        env=os.environ | {"RESPKV_COMPILED": "yes"},
        capture_output=True,
        text=True,
    )
    assert done.stdout == f"respkv {respkv.__version__} (interpreted)\n", done.stderr
    return done.stderr


@pytest.mark.parametrize(
    ("library", "before", "expected"),
    [
        (OWN_LIBRARY, "", "library cannot be loaded .* reinstall respkv"),
        (f"{LIBRARY}.cpython-39-riscv64-linux-gnu.so", "", "another Python or processor"),
        (OWN_LIBRARY, "import sys; sys.abiflags = 't'", "free-threaded Python.* has the GIL"),
        (OWN_LIBRARY, OTHER_LIBRT.format(abi=99, api=9), "has ABI 99 .* pip install 'librt=="),
        (OWN_LIBRARY, OTHER_LIBRT.format(abi=1, api=0), "has ABI 1 and API 0"),
        (
            OWN_LIBRARY,
            LOADS + "import librt.time; del librt.time._C_API",
            "librt.time has no C interface",
        ),
    ],
    ids=["damaged", "foreign", "free-threaded", "new ABI", "old API", "no interface"],
)
@pytest.mark.system
def test_one_warning_names_the_cause(
    library: str, before: str, expected: str, tmp_path: Path
) -> None:
    (warning,) = run_with(library, before, tmp_path).splitlines()
    assert re.search(expected, warning)


@pytest.mark.system
def test_an_installation_without_a_library_has_no_warning(tmp_path: Path) -> None:
    assert run_with("", "", tmp_path) == ""


def test_the_check_of_librt_is_that_of_mypyc() -> None:
    used = {
        name
        for path in PACKAGE.rglob("*.py")
        for name in re.findall(r"^from librt\.(\w+)", path.read_text(), re.MULTILINE)
    }
    assert used == LIBRT_VERSIONS.keys()
    for name, versions in LIBRT_VERSIONS.items():
        header = Path(mypyc.__file__).with_name("lib-rt") / name / f"librt_{name}.h"
        found = re.findall(r"#define LIBRT_\w+_A[BP]I_VERSION (\d+)", header.read_text())
        assert tuple(map(int, found)) == versions, name


def test_the_advice_installs_the_oldest_librt_that_is_allowed() -> None:
    project = tomllib.loads((PACKAGE.parent / "pyproject.toml").read_text())["project"]
    (oldest,) = re.findall(r"librt>=([\d.]+),<", " ".join(project["dependencies"]))
    assert f"'librt=={oldest}.*'" in (PACKAGE / "base/compiled.py").read_text()
