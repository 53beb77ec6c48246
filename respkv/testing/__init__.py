"""Test support for applications that use respkv: `simulate`, and the pytest fixtures."""

from importlib import import_module
from typing import TYPE_CHECKING

from respkv.base.compiled import use_source

__all__ = ["Simulation", "SimulationFailed", "simulate"]

if TYPE_CHECKING:
    from respkv.testing.scenario import Simulation
    from respkv.testing.seeds import SimulationFailed, simulate
else:

    def __getattr__(name: str) -> object:
        """Import a public name lazily, because every pytest run imports this module."""
        if name not in __all__:
            raise AttributeError(f"module 'respkv.testing' has no attribute {name!r}")
        use_source()
        return getattr(import_module("respkv.testing.seeds"), name)
