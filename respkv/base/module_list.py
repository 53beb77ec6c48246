"""The data types that Redis has as modules. Each is one folder of `respkv/data/modules`, and a row here.

Every layer imports only its own part of a folder, so the tools need not load the commands:

    value.py        the `Container`
    declaration.py  `TYPE`, a subclass of `ModuleType`
    commands.py     declares the commands when it is imported
    docs.py         `TEXTS`, for COMMAND DOCS
"""

from importlib import import_module
from types import ModuleType
from typing import Final, Literal, NamedTuple

from respkv.base.semantics import BLOOM_SEMANTICS, JSON_SEMANTICS


class Module(NamedTuple):
    """What the layers know about a module without importing it."""

    since: int  # the semantics that added its type, its commands and its ACL category
    name: bytes  # in MODULE LIST, where clients look for it
    version: int  # of Redis' module, whose replies it follows


# By the name of the folder, which is also the command group and the ACL category.
MODULES: Final[dict[str, Module]] = {
    "json": Module(JSON_SEMANTICS, b"ReJSON", 20800),
    "bloom": Module(BLOOM_SEMANTICS, b"bf", 20802),
}


def load(part: Literal["declaration", "commands", "docs"]) -> dict[str, ModuleType]:
    """Import one part of every module."""
    return {group: import_module(f"respkv.data.modules.{group}.{part}") for group in MODULES}
