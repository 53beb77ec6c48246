"""Compiles the hot modules into one shared library, building several C files in parallel.

mypyc would also build a shim library for each module; `respkv/base/compiled.py` needs only the shared
one. A single library loads faster, and takes a third of the time to build. The accelerator of scripts
is a second library, from one C file.
"""

import gc
import os
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from importlib.metadata import version
from pathlib import Path

import setuptools
from hot_modules import hot_modules
from library_cache import build_cached
from optimization import read_functions, write_unity_files
from setuptools.command.build_ext import build_ext

FLAGS = (
    *("-g0", "-pipe", "-DNDEBUG", "-fwrapv", "-fno-plt", "-fvisibility=hidden"),
    "-fno-strict-aliasing",  # mypyc accesses an object through the structs of its base classes too
    # Float results are replicated state, and fused multiply-add would make them differ between
    # processors.
    "-ffp-contract=off",
    # gcc 14 rejects these, so a build with an older compiler must fail too.
    *("-Werror=int-conversion", "-Werror=incompatible-pointer-types"),
    "-Werror=implicit-function-declaration",
)
# Without a profile: the code layout and inlining of -O2, but not the slowest passes of -O1.
GCC_FLAGS = (
    *("-O1", "-finline-small-functions", "-foptimize-sibling-calls", "-freorder-functions"),
    *("-freorder-blocks-algorithm=stc", "-freorder-blocks-and-partition", "-fpeephole2"),
    *("-fno-tree-pta", "-fno-dse", "-fno-ipa-modref"),
    # These only save compile time.
    *("-Wno-all", "-Wno-stringop-overflow", "-ftrack-macro-expansion=0"),
    *("-fno-asynchronous-unwind-tables", "--param=ggc-min-heapsize=262144"),
)
CLANG_FLAGS = ("-w", "-O1")
GENERATE_PROFILE = (
    *("-w", "-O2", "-fprofile-generate"),
    # These slow passes run after the counters are placed, so the profile fits without them.
    *("-fno-gcse", "-fno-schedule-insns2", "-fno-tree-vectorize", "-fno-tree-pre"),
    *("-fno-code-hoisting", "-fno-tree-dominator-opts", "-fno-dse"),
)
USE_PROFILE = (
    *("-O2", "-fprofile-use", "-fprofile-correction", "-Werror=missing-profile", "-Wno-unused"),
    # Without these, code that the training ran rarely or never would be optimized for size.
    *("-fprofile-partial-training", "--param=hot-bb-count-fraction=1000000"),
)


ACCELERATOR = setuptools.Extension(
    "respkv.data.scripts._accelerator",
    sources=["respkv/data/scripts/_accelerator.c"],
    extra_compile_args=["-std=gnu23", "-O2", "-g0", "-fno-plt"],
    libraries=["dl"] if sys.platform == "linux" else [],  # glibc has needed that before 2.34
)
HAS_ACCELERATOR = os.name == "posix" and "t" not in sys.abiflags  # it needs dlsym, and the GIL


class BuildLibrary(build_ext):
    """Builds the accelerator, and then the library, unless that is cached."""

    def build_extension(self, extension):
        """Build one of the two."""
        if extension is ACCELERATOR:
            super().build_extension(extension)
            return
        target = Path(self.get_ext_fullpath(extension.name))
        target.parent.mkdir(parents=True, exist_ok=True)
        self._build(target)

    def _build(self, target):
        tools = [version("mypy"), self._compiler_version(), *self.compiler.compiler_so]
        tools += self.compiler.linker_so
        flags = CLANG_FLAGS if "clang" in self._compiler_version() else GCC_FLAGS
        build_cached(target, tools, lambda: self._compile(_generate(), target, *flags))

    def _compiler_version(self):
        return subprocess.check_output([*self.compiler.compiler_so, "--version"], text=True)

    def _compile(self, extension, target, *flags):
        def compile_one(source):
            return self.compiler.compile(
                [source], include_dirs=extension.include_dirs, extra_postargs=[*FLAGS, *flags]
            )[0]

        with ThreadPoolExecutor(os.cpu_count()) as pool:
            objects = list(pool.map(compile_one, extension.sources))
        self.compiler.link_shared_object(
            objects, str(target), libraries=self.get_libraries(extension), extra_postargs=[*flags]
        )


class BuildWithProfile(BuildLibrary):
    """Builds the library with gcc's profile-guided optimization."""

    def _build(self, target):
        if "clang" in self._compiler_version():
            sys.exit("RESPKV_COMPILE=pgo needs gcc: set CC=gcc, or RESPKV_COMPILE=1")
        if not os.path.isdir("bench/training"):
            sys.exit("RESPKV_COMPILE=pgo needs the workloads in bench/: build from a clone")
        extension = _generate(with_profile=True)
        with tempfile.TemporaryDirectory() as copy:
            for package in ("respkv", "bench", "tests/harness"):
                shutil.copytree(package, Path(copy, package))
            Path(copy, "tests/__init__.py").touch()
            if HAS_ACCELERATOR:
                shutil.copy(
                    self.get_ext_fullpath(ACCELERATOR.name), Path(copy, "respkv/data/scripts")
                )
            self._compile(extension, Path(copy, "respkv", target.name), *GENERATE_PROFILE)
            subprocess.run([sys.executable, "-m", "bench.training"], cwd=copy, check=True)
        self._compile(extension, target, *USE_PROFILE)


def with_library(build, with_profile):
    """Call `build` with the library registered as an extension module."""
    plain_setup = setuptools.setup

    def setup(**arguments):
        library = setuptools.Extension("respkv.respkv__mypyc", sources=[])
        commands = {"build_ext": BuildWithProfile if with_profile else BuildLibrary}
        extensions = [ACCELERATOR, library] if HAS_ACCELERATOR else [library]
        return plain_setup(**arguments, ext_modules=extensions, cmdclass=commands)

    # Without a setup.py setuptools runs `import setuptools; setuptools.setup()`.
    setuptools.setup = setup
    try:
        return build()
    finally:
        setuptools.setup = plain_setup


def generate_c(modules):
    """Run mypyc; return an extension with the C files and their include directories."""
    gc.disable()  # collecting mypy's objects takes seconds, also at exit
    from mypyc.build import mypycify

    # The library must not depend on what is installed. Types are checked separately, with the
    # dependencies.
    options = ["--config-file=", "--no-site-packages", "--ignore-missing-imports"]
    options += ["--follow-imports=silent", f"--cache-dir={os.devnull}"]
    extension, *_ = mypycify([*options, *modules], multi_file=True, group_name="respkv")
    gc.freeze()
    return extension


def _generate(with_profile=False):
    extension = generate_c(hot_modules())
    extension.sources = write_unity_files(extension.sources, read_functions(with_profile))
    return extension
