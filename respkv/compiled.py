"""Loads the modules that the build has compiled, from the one library that holds them.

It lies beside this file where respkv was installed with a C compiler at hand, and so does the source
that it was made of. RESPKV_COMPILED=no runs the source instead.
"""

import os
import sys
from collections.abc import Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, ModuleSpec, PathFinder
from types import ModuleType
from typing import Final

LIBRARY: Final = "respkv__mypyc"  # mypyc's name for it


class CompiledModules:
    """Finds the library's modules for `import`, and loads them."""

    def __init__(self, library: ModuleType) -> None:
        self._library = library

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return where a module comes from, None for one that is not compiled."""
        if not hasattr(self._library, _starter(name)):
            return None
        return ModuleSpec(name, self, origin=self._library.__file__)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Run the module's top level, by the address that the library has for it."""
        from ctypes import PYFUNCTYPE, c_char_p, c_void_p, py_object, pythonapi

        address = pythonapi.PyCapsule_GetPointer
        address.argtypes, address.restype = [py_object, c_char_p], c_void_p
        starter = _starter(spec.name)
        found = address(getattr(self._library, starter), f"{LIBRARY}.{starter}".encode())
        module: ModuleType = PYFUNCTYPE(py_object)(found)()
        return module

    def exec_module(self, module: ModuleType) -> None:
        """It has run."""


class SourceModules:
    """Finds the package's other modules before pytest does.

    That would rewrite all of them, as they come with a plugin: seconds, wherever it has no cache.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return where a module comes from, None for one of another package."""
        return PathFinder.find_spec(name, path) if name.startswith("respkv.") else None


def _starter(name: str) -> str:
    return "init_" + name.replace(".", "___")


def use_source() -> None:
    """Have `import` take the source from now on: compiled classes refuse simulated parts.

    Raises:
        RuntimeError: a compiled module is in use already.
    """
    for finder in [each for each in sys.meta_path if isinstance(each, CompiledModules)]:
        loaded = [name for name in sys.modules if finder.find_spec(name)]
        if loaded:
            raise RuntimeError(
                f"{loaded[0]} is internal, and was imported as compiled code, which cannot be "
                "simulated: do not import it, or set RESPKV_COMPILED=no"
            )
        sys.meta_path.remove(finder)


def use_compiled_modules() -> bool:
    """Have `import` take what is compiled; return whether there is anything."""
    sys.meta_path.insert(0, SourceModules())
    path = os.path.join(os.path.dirname(__file__), LIBRARY + EXTENSION_SUFFIXES[0])
    if os.environ.get("RESPKV_COMPILED") == "no" or not os.path.exists(path):
        return False
    loader = ExtensionFileLoader(LIBRARY, path)
    library = loader.create_module(ModuleSpec(LIBRARY, loader, origin=path))
    library.__file__ = path
    sys.modules[LIBRARY] = library
    loader.exec_module(library)
    sys.meta_path.insert(0, CompiledModules(library))
    return True
