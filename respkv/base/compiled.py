"""Import hooks that load the mypyc-compiled modules from their single shared library.

If a C compiler was available at install time, the library is in `respkv`, alongside the
source it was built from. RESPKV_COMPILED=no runs the source instead.

A compiled module that has failed to initialize cannot be replaced by its source, because other
compiled modules call it directly. So all that the modules need is checked before the first is
imported, and a process runs either all of them or none.
"""

import os
import sys
from collections.abc import Sequence
from importlib.machinery import EXTENSION_SUFFIXES, ExtensionFileLoader, ModuleSpec, PathFinder
from types import ModuleType
from typing import Final

LIBRARY: Final = "respkv__mypyc"  # mypyc's name for it
ACCELERATOR: Final = "respkv.data.scripts._accelerator"  # a separate library, written in C
# Our child processes inherit these, even if they must ignore the variables of a server's options.
BUILD_VARIABLES: Final = ("RESPKV_COMPILED", "RESPKV_LUA_ACCELERATOR")
NEVER_COMPILED: Final = ("respkv.testing", "respkv.base.compiled", "respkv.client")
# For each module of librt, the ABI version that compiled code requires, and the least API version.
# A test compares these with mypyc's headers.
LIBRT_VERSIONS: Final = {"strings": (1, 4), "time": (1, 1), "vecs": (1, 2)}
_INSTALL_LIBRT: Final = "upgrade respkv, or run: pip install 'librt==0.17.*'"
_REINSTALL: Final = "reinstall respkv with this Python, on this machine"


class _Unusable(Exception):
    """The library cannot be used; the arguments are the cause and the next step."""


class CompiledModules:
    """A finder and loader for the modules in the compiled library.

    The library is loaded on first use. A pytest run that only loads the plugin therefore neither
    waits for it, nor fails if it was built for another machine.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._is_loaded = False
        self._library: ModuleType | None = None  # stays None if there is none that can be loaded
        self._is_usable: bool | None = None

    def _loaded(self) -> ModuleType | None:
        if not self._is_loaded:
            try:
                self._library = _load(self._path)
            except Exception as error:
                _warn(error)
            self._is_loaded = True
        return self._library

    def is_usable(self) -> bool:
        """Return whether the modules can be initialized. The probes import none, which saves 8 ms."""
        if self._is_usable is None and self._loaded() is not None:
            try:
                _check_librt()
                self._is_usable = True
            except Exception as error:
                _warn(error)
                self._is_usable = False
        return bool(self._is_usable)

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a compiled module, or None if the module is not compiled."""
        if not name.startswith("respkv.") or name.startswith(NEVER_COMPILED):
            return None
        if not (hasattr(self._loaded(), _init_name(name)) and self.is_usable()):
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
    """A finder that takes respkv's source modules before pytest's assertion rewriter does.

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


def _load(path: str) -> ModuleType | None:
    """Return the library without initializing any of its modules; None for a pure installation."""
    if not os.path.exists(path):
        others = [name for name in os.listdir(os.path.dirname(path)) if name.startswith(LIBRARY)]
        if not others:
            return None
        raise _Unusable(f"{others[0]} was built for another Python or processor", _REINSTALL)
    if "t" in getattr(sys, "abiflags", ""):  # mypyc initializes modules in another way there
        raise _Unusable(
            "its compiled modules do not support free-threaded Python",
            "install respkv for a Python that has the GIL",
        )
    loader = ExtensionFileLoader(LIBRARY, path)
    library = loader.create_module(ModuleSpec(LIBRARY, loader, origin=path))
    library.__file__ = path
    loader.exec_module(library)
    if not any([name.startswith(_init_name("respkv.")) for name in vars(library)]):
        raise _Unusable(f"{path} has no modules that this Python can initialize", _REINSTALL)
    sys.modules[LIBRARY] = library
    return library


def _check_librt() -> None:
    """Make the check that each compiled module makes when it is initialized.

    The C interface of a module of librt is a table, whose first two functions return its versions.
    """
    from ctypes import POINTER, PYFUNCTYPE, c_char_p, c_int, pythonapi

    table_of = PYFUNCTYPE(POINTER(PYFUNCTYPE(c_int)), c_char_p, c_int)(
        ("PyCapsule_Import", pythonapi)
    )
    for name, (abi, api) in LIBRT_VERSIONS.items():
        try:
            __import__(f"librt.{name}")
            table = table_of(f"librt.{name}._C_API".encode(), 0)
        except (ImportError, AttributeError) as error:
            raise _Unusable(f"librt.{name} has no C interface ({error})", _INSTALL_LIBRT) from None
        found_abi, found_api = table[0](), table[1]()
        if found_abi != abi or found_api < api:
            raise _Unusable(
                f"it was compiled for librt.{name} with ABI {abi} and API {api}, but the installed "
                f"one has ABI {found_abi} and API {found_api}",
                _INSTALL_LIBRT,
            )


def _warn(error: Exception) -> None:
    """Report the fallback. It is logged, because `-W error` would make a Python warning fatal."""
    import logging

    unexpected = f"its compiled library cannot be loaded ({error})", _REINSTALL
    cause, next_step = error.args if isinstance(error, _Unusable) else unexpected
    logging.getLogger("respkv").warning(
        "respkv: warning: running interpreted, at about half the speed, because %s. To fix that, %s",
        cause,
        next_step,
    )
    os.environ["RESPKV_COMPILED"] = "no"  # so that child processes do not repeat the warning


def has_compiled_modules() -> bool:
    """Return whether this process imports the compiled modules. This loads the library."""
    return any([each.is_usable() for each in sys.meta_path if isinstance(each, CompiledModules)])


def wants_accelerator() -> bool:
    """Return whether scripts may use their accelerator; a process that runs the source does not."""
    if os.environ.get("RESPKV_LUA_ACCELERATOR") == "no":
        return False
    return any([isinstance(each, CompiledModules) for each in sys.meta_path])


def use_source() -> None:
    """Import source modules from now on: compiled classes reject the simulator's fakes.

    Raises:
        RuntimeError: a compiled module has already been imported.
    """
    for finder in [each for each in sys.meta_path if isinstance(each, CompiledModules)]:
        loaded = [name for name in list(sys.modules) if finder.find_spec(name)]
        if loaded:
            raise RuntimeError(
                f"{loaded[0]} is internal and was imported as compiled code, which cannot be "
                "simulated: do not import it, or set RESPKV_COMPILED=no"
            )
        sys.meta_path.remove(finder)


def use_compiled_modules() -> None:
    """Install the import hooks."""
    sys.meta_path.insert(0, SourceModules())
    folder = os.path.dirname(os.path.dirname(__file__))
    if os.environ.get("RESPKV_COMPILED") != "no" and os.path.isdir(folder):  # not in a zip file
        path = os.path.join(folder, LIBRARY + EXTENSION_SUFFIXES[0])
        sys.meta_path.insert(0, CompiledModules(path))
