"""Compiles the hot modules into one shared library, building several C files in parallel.

mypyc would also build a shim library for each module; `respkv/compiled.py` needs only the shared
one. A single library loads faster, and takes a third of the time to build.
"""

import gc
import os
import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import setuptools
from hot_modules import EACH_COMMAND, files_of, hot_modules
from mypyc.build import mypycify
from setuptools.command.build_ext import build_ext

# Float results are replicated state, so fused multiply-add is disabled: it would make them differ
# between processors.
FLAGS = ("-g0", "-w", "-pipe", "-fno-plt", "-ffp-contract=off", "-fvisibility=hidden")
LEVELS = {"command": "-O1", "other": "-Og"}  # -O2 is no faster
FILES = 2  # per optimization level
# mypyc's runtime, used by every command
RUNTIME = ("bytearray_extra_ops.c", "bytes_ops.c", "dict_ops.c", "int_ops.c", "list_ops.c")
TOP_LEVEL = re.compile(
    r"^char CPyDef_\w+___top_level__\(void\)", re.MULTILINE
)  # long, and runs once
# The runtime's functions for one byte of a bytearray, whose calls cost more than their work
BYTE_ACCESS = re.compile(r"^\w+ CPyByteArray_[GS]etItem\(.*\)", re.MULTILINE)


class BuildLibrary(build_ext):
    """A `build_ext` that compiles one file per core in parallel."""

    def build_extensions(self):  # type: ignore[no-untyped-def]
        """Build the only extension."""
        compile_some = self.compiler.compile

        def compile_all(sources, extra_postargs, **options):  # type: ignore[no-untyped-def]
            def compile_one(source):  # type: ignore[no-untyped-def]
                level = LEVELS[os.path.basename(source).rstrip("0123456789.c")]
                return compile_some([source], extra_postargs=[*extra_postargs, level], **options)

            with ThreadPoolExecutor(os.cpu_count()) as pool:
                return [made for each in pool.map(compile_one, sources) for made in each]

        self.compiler.compile = compile_all
        super().build_extensions()


def with_library(build):  # type: ignore[no-untyped-def]
    """Call `build` with the library registered as an extension module."""
    plain_setup = setuptools.setup

    def setup(**arguments):  # type: ignore[no-untyped-def]
        commands = {"build_ext": BuildLibrary}
        return plain_setup(**arguments, ext_modules=[_library()], cmdclass=commands)

    # Without a setup.py setuptools runs `import setuptools; setuptools.setup()`.
    setuptools.setup = setup
    try:
        return build()
    finally:
        setuptools.setup = plain_setup


def _library():  # type: ignore[no-untyped-def]
    # The build environment lacks the dependencies; types are checked separately, with them.
    options = ["--config-file=", "--ignore-missing-imports", "--follow-imports=silent"]
    options.append(f"--cache-dir={os.devnull}")
    gc.disable()  # collecting mypy's objects takes seconds, also at exit
    extension, *_ = mypycify([*options, *hot_modules()], multi_file=True, group_name="respkv")
    gc.freeze()
    extension.name = "respkv." + extension.name
    extension.extra_compile_args = list(FLAGS)
    extension.include_dirs.append("build")
    extension.sources = _joined(extension.sources)
    return extension


def _joined(sources):  # type: ignore[no-untyped-def]
    """Group the C sources into a few unity build files of similar size per optimization level."""
    each_command = {
        f"__native_{file.removesuffix('.py').replace('/', '___')}.c"
        for file in files_of(EACH_COMMAND)
    }.union(RUNTIME)
    files = {f"build/{level}{number}.c": "" for level in LEVELS for number in range(FILES)}
    lengths = dict.fromkeys(files, 0)
    codes = {source: Path(source).read_text(encoding="utf-8") for source in sources}
    # A function can be inlined only within its own file.
    together = {
        source
        for source in sources
        if os.path.basename(source) in each_command and "CPyByteArray_SetItem" in codes[source]
    }
    for source in sorted(sources, key=lambda each: (each not in together, -len(codes[each]))):
        level = "command" if os.path.basename(source) in each_command else "other"
        target = min([file for file in files if level in file], key=lengths.__getitem__)
        if source in together:
            target = "build/command0.c"
            for head in BYTE_ACCESS.findall(codes[source]):
                files[target] += f"__attribute__((always_inline)) extern inline {head};\n"
        for head in TOP_LEVEL.findall(codes[source]):
            files[target] += f'__attribute__((optimize("O0"))) {head};\n'
        files[target] += f'#include "{os.path.abspath(source)}"\n'
        lengths[target] += os.path.getsize(source)
    for path, text in files.items():
        with open(path, "w") as file:
            file.write(text)
    return sorted(files, key=lengths.__getitem__, reverse=True)
