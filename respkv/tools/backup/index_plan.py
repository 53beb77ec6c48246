"""Decides which search indexes a restore creates. It never drops one of the target."""

from respkv.data.commands.common.glob import Matcher
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.search.schema import parse_schema
from respkv.tools.admin.formatting import shown
from respkv.tools.backup.errors import BackupError
from respkv.tools.remote.indexes import (
    Definitions,
    creating_command,
    is_same_index,
    read_indexes,
)
from respkv.tools.remote.router import Router


def plan_indexes(
    definitions: Definitions, keyspace: Keyspace, matches: Matcher | None, router: Router
) -> tuple[Definitions, list[str]]:
    """Return the indexes to restore with one partition's keys, and warnings about the others.

    With `matches`, these are the indexes that the target lacks, if a matching key has their prefix.

    Raises:
        BackupError: the restore is full, and the target cannot take an index.
    """
    planned, warnings = {}, []
    own = read_indexes(router.call) if definitions else {}
    for name, arguments in definitions.items():
        if matches is not None:
            prefixes, keys = parse_schema(arguments).prefixes, keyspace.databases[0].iter_keys()
            if not any(key.startswith(prefixes) and matches(key) for key in keys):
                continue
        if own is None:
            problem = "the user needs the permission +@search"
        elif name in own and not is_same_index(arguments, own[name]):
            problem = "the target has a different index of that name, which FT.DROPINDEX removes"
        else:
            if matches is None or name not in own:
                planned[name] = arguments
            continue
        message = f"search index {shown(name)} cannot be restored: {problem}"
        if matches is None:
            raise BackupError(f"the {message}. To restore all but the indexes, add --no-indexes")
        warnings.append(f"The {message}. It was: {creating_command(name, arguments)}")
    return planned, warnings
