"""The idioms, with one module for each subject.

Each follows the pattern of a library or of Redis' manual, in our own code and reduced to the
commands that matter, so it does not test that library. Counts bound an idiom, and no invariant depends on the machine's speed.
"""

import importlib
import pkgutil

from tests.idioms.application import Idiom

IDIOMS = [
    value
    for module in pkgutil.iter_modules(__path__, f"{__name__}.")
    for value in vars(importlib.import_module(module.name)).values()
    if isinstance(value, Idiom)
]
