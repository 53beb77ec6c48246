"""Loads the optional accelerator, `_accelerator.c`, and attaches it to Lua states."""

import logging
from collections.abc import Callable
from functools import cache
from importlib import import_module
from importlib.util import find_spec
from types import ModuleType
from typing import Any, Final

from respkv.base.compiled import ACCELERATOR, wants_accelerator

logger = logging.getLogger(__name__)

_HAS_DOUBLES: Final = b"2 ^ 53 - 1 ~= 2 ^ 53 and 2 ^ 53 + 1 == 2 ^ 53"


class Accelerator:
    """The C module, once it has found the functions of lupa's Lua."""

    def __init__(self, module: ModuleType) -> None:
        """Raise ImportError unless that Lua is what the module was written for."""
        from lupa import lua51

        if not lua51.LuaRuntime().eval(_HAS_DOUBLES):
            raise ImportError("the numbers of lupa's Lua are not doubles")
        self._bridge_class = module.bind(str(lua51.__file__).encode(errors="surrogateescape"))

    def attach(
        self, runtime: Any, call: Callable[[list[Any]], Any], parse_json: Callable[[list[Any]], Any]
    ) -> tuple[Any, Any]:
        """Return the function that runs a state's scripts, and the C functions for its sandbox."""
        # lupa does not reveal the address of a state, but Lua prints that of a coroutine.
        holder = runtime.eval(b"{coroutine.create(function() end)}")
        name = runtime.eval(b"function(holder) return tostring(holder[1]) end")(holder)
        bridge = self._bridge_class(runtime, int(name.split()[1], 16), call, parse_json)
        return bridge.run, runtime.globals()[b"accelerator"]


@cache
def installed() -> tuple[Accelerator | None, str]:
    """Return the accelerator that this process uses, and the word for that in INFO."""
    if not wants_accelerator():
        return None, "off"
    if find_spec(ACCELERATOR) is None:
        return None, "not_built"
    try:
        return Accelerator(import_module(ACCELERATOR)), "on"
    except ImportError as error:
        logger.warning(
            "scripts run without their accelerator, and are slower: %s. Install lupa's wheel "
            "from PyPI and reinstall respkv, or set RESPKV_LUA_ACCELERATOR=no",
            error,
        )
        return None, "unusable"
