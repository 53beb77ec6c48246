"""Compiles the hot modules into one library, from several C files side by side.

mypyc would make a library of each module beside it; `respkv/compiled.py` needs only the first. One
library starts faster, and takes a third of the time to build.
"""

import gc
import os
import re
from concurrent.futures import ThreadPoolExecutor

import setuptools
from hot_modules import EACH_COMMAND, files_of, hot_modules
from mypyc.build import mypycify
from setuptools.command.build_ext import build_ext

# Sums and products of floats are state: none may be fused, as some processors would.
FLAGS = ("-g0", "-w", "-pipe", "-fno-plt", "-ffp-contract=off", "-fvisibility=hidden")
LEVELS = {"command": "-O1", "other": "-Og"}  # -O2 is no faster
FILES = 2  # of each level
RUNTIME = ("bytes_ops.c", "dict_ops.c", "int_ops.c", "list_ops.c")  # mypyc's, used by each command
TOP_LEVEL = re.compile(r"^char CPyDef_\w+___top_level__\(void\)", re.MULTILINE)  # long, and runs once


class BuildLibrary(build_ext):
    """Compiles as many files at once as there are cores."""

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
    """Call `build` while the project has the library as an extension."""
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
    # The build environment has no dependencies; types were checked before, in one that has.
    options = ["--config-file=", "--ignore-missing-imports", "--follow-imports=silent"]
    options.append(f"--cache-dir={os.devnull}")
    gc.disable()  # looking through mypy's objects takes seconds, also at the exit
    made, *_ = mypycify([*options, *hot_modules()], multi_file=True, group_name="respkv")
    gc.freeze()
    made.name = "respkv." + made.name
    made.extra_compile_args = list(FLAGS)
    made.include_dirs.append("build")
    made.sources = _joined(made.sources)
    return made


def _joined(sources):  # type: ignore[no-untyped-def]
    """Write a few files that include the sources, those of one level of about the same length."""
    each_command = {
        f"__native_{file.removesuffix('.py').replace('/', '___')}.c"
        for file in files_of(EACH_COMMAND)
    }.union(RUNTIME)
    files = {f"build/{level}{number}.c": "" for level in LEVELS for number in range(FILES)}
    lengths = dict.fromkeys(files, 0)
    for source in sorted(sources, key=os.path.getsize, reverse=True):
        level = "command" if os.path.basename(source) in each_command else "other"
        shortest = min([file for file in files if level in file], key=lengths.__getitem__)
        with open(source, encoding="utf-8") as code:
            for head in TOP_LEVEL.findall(code.read()):
                files[shortest] += f'__attribute__((optimize("O0"))) {head};\n'
        files[shortest] += f'#include "{os.path.abspath(source)}"\n'
        lengths[shortest] += os.path.getsize(source)
    for path, text in files.items():
        with open(path, "w") as file:
            file.write(text)
    return sorted(files, key=lengths.__getitem__, reverse=True)
