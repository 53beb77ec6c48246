"""Import hooks that load the mypyc-compiled modules from their single shared library.

If a C compiler was available at install time, the library is in this directory, alongside the
source it was built from. RESPKV_COMPILED=no runs the source instead.
"""

import os
import sys
from collections.abc import Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, ModuleSpec, PathFinder
from types import ModuleType
from typing import Final

LIBRARY: Final = "respkv__mypyc"  # mypyc's name for it
NEVER_COMPILED: Final = ("respkv.testing", "respkv.compiled")


class CompiledModules:
    """A finder and loader for the modules in the compiled library.

    The library is loaded on first use. A pytest run that only loads the plugin therefore neither
    waits for it, nor fails if it was built for another machine.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._loaded: ModuleType | None = None

    @property
    def _library(self) -> ModuleType:
        if self._loaded is None:
            loader = ExtensionFileLoader(LIBRARY, self._path)
            library = loader.create_module(ModuleSpec(LIBRARY, loader, origin=self._path))
            library.__file__ = self._path
            sys.modules[LIBRARY] = library
            loader.exec_module(library)
            self._loaded = library
        return self._loaded

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a compiled module, or None if the module is not compiled."""
        if not name.startswith("respkv.") or name.startswith(NEVER_COMPILED):
            return None
        if not hasattr(self._library, _init_name(name)):
            return None
        return ModuleSpec(name, self, origin=self._path)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Create the module by calling the init function that the library exports for it."""
        from ctypes import PYFUNCTYPE, c_char_p, c_void_p, py_object, pythonapi

        address = pythonapi.PyCapsule_GetPointer
        address.argtypes, address.restype = [py_object, c_char_p], c_void_p
        init_name = _init_name(spec.name)
        found = address(getattr(self._library, init_name), f"{LIBRARY}.{init_name}".encode())
        module: ModuleType = PYFUNCTYPE(py_object)(found)()
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Do nothing: `create_module` has already run the module's top level."""


class SourceModules:
    """A finder that claims respkv's source modules before pytest's assertion rewriter does.

    pytest would rewrite all of them because the package ships a plugin, which takes seconds without
    a cache.
    """

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a respkv module, or None for a module of another package."""
        return PathFinder.find_spec(name, path) if name.startswith("respkv.") else None


def _init_name(name: str) -> str:
    return "init_" + name.replace(".", "___")


def use_source() -> None:
    """Import source modules from now on: compiled classes reject the simulator's fakes.

    Raises:
        RuntimeError: a compiled module has already been imported.
    """
    for finder in [each for each in sys.meta_path if isinstance(each, CompiledModules)]:
        loaded = [name for name in sys.modules if finder.find_spec(name)]
        if loaded:
            raise RuntimeError(
                f"{loaded[0]} is internal and was imported as compiled code, which cannot be "
                "simulated: do not import it, or set RESPKV_COMPILED=no"
            )
        sys.meta_path.remove(finder)


def use_compiled_modules() -> bool:
    """Install the import hooks; return whether the compiled library is in use."""
    sys.meta_path.insert(0, SourceModules())
    path = os.path.join(os.path.dirname(__file__), LIBRARY + EXTENSION_SUFFIXES[0])
    if os.environ.get("RESPKV_COMPILED") == "no" or not os.path.exists(path):
        return False
    sys.meta_path.insert(0, CompiledModules(path))
    return True
