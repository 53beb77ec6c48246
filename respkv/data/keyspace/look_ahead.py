"""Speeds up the lookups of several keys or elements, by `KeyMap.look_ahead`.

It only guesses which arguments those are. A wrong guess changes nothing.
"""

from typing import Final

from respkv.data.keyspace.cache.key_map import KeyMap
from respkv.data.keyspace.cache.subtables import Subtable
from respkv.data.keyspace.database import Database
from respkv.data.keyspace.types.collection import IndexedContainer
from respkv.data.keyspace.types.hash import Hash

NAMES_MIN: Final = 4


def look_ahead_in_run(database: Database, argvs: list[list[bytes]]) -> None:
    """Prepare for the keys of a run of commands; if they share one, for its elements."""
    if len(argvs) < NAMES_MIN or len(argvs[0]) < 2 or len(argvs[-1]) < 2:
        return
    key, keys = argvs[0][1], database.cache.by_key
    if key != argvs[-1][1]:
        _look_at_column(keys, argvs, 1)
    elif len(argvs[0]) > 2 and (cached := keys.get(key)) is not None:
        value = cached.value
        if isinstance(value, IndexedContainer) and value.is_paged():
            elements: Subtable = value.subtables()[0]
            column = 2 if isinstance(value, Hash) else len(argvs[0]) - 1
            _look_at_column(elements.by_key, argvs, column)


def _look_at_column(keys: KeyMap, argvs: list[list[bytes]], column: int) -> None:
    if keys.is_large():
        keys.look_ahead([argv[column] for argv in argvs if column < len(argv)])


def look_ahead_in_command(database: Database, argv: list[bytes], step: int) -> None:
    """Prepare for a command that has a key at every `step` arguments."""
    keys = database.cache.by_key
    if len(argv) > NAMES_MIN * step and keys.is_large():
        keys.look_ahead(argv[1::step])
