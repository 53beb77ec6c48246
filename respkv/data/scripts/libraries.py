"""Changes to function libraries: the leader runs their code and logs the registered functions."""

from contextlib import suppress
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.table import Argv
from respkv.data.keyspace.cluster_wide.functions import Function, Libraries, Library
from respkv.data.keyspace.cluster_wide.versioned import PUT
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.rdb.functions import load_libraries
from respkv.data.scripts.engine import engine
from respkv.data.scripts.shebang import library_name_of

CLUSTER_BYTES_MAX: Final = 32 << 20  # all libraries must fit in one log entry of each partition


def change(keyspace: Keyspace, action: bytes, items: list[bytes]) -> None:
    """Log a change to the libraries and apply it; see `keyspace/cluster_wide/versioned.py`.

    Raises:
        CommandError: the libraries would be too large.
    """
    size = sum(map(len, items)) + (keyspace.libraries.bytes if action == PUT else 0)
    if keyspace.node.in_cluster and size > CLUSTER_BYTES_MAX:
        raise CommandError(b"ERR function libraries are limited to 32 MiB in total in a cluster")
    version = b"%d" % (keyspace.libraries.version + 1)
    run_logged(keyspace, [b"RESPKV.LIBRARIES", version, action, *items])


def sources_of(argv: Argv) -> dict[bytes, bytes]:
    """Return the sources in a FUNCTION LOAD or RESTORE by library name, up to the first error."""
    sources: dict[bytes, bytes] = {}
    with suppress(CommandError):
        for code in load_libraries(argv[2]) if argv[1].upper() == b"RESTORE" else [argv[-1]]:
            sources[library_name_of(code)] = code
    return sources


def names_changed(argv: Argv) -> list[bytes]:
    """Return the libraries that a command names; none for FUNCTION FLUSH."""
    subcommand = argv[1].upper()
    if subcommand == b"DELETE":
        return [argv[2]]
    return [] if subcommand == b"FLUSH" else list(sources_of(argv))


def load(keyspace: Keyspace, name: bytes, code: bytes) -> Library:
    """Run a library's code, and return the library with the functions that it registered.

    Raises:
        CommandError: the code does not compile, fails, or registers nothing.
    """
    library = Library(name, code, engine().load(code, keyspace))
    if not library.functions:
        raise CommandError(b"ERR No functions registered")
    return library


def check_names(libraries: Libraries, added: list[Library]) -> None:
    """Check that function names stay unique when `added` libraries are added or replaced.

    Raises:
        CommandError: two libraries would define the same function.
    """
    replaced = [libraries.by_name[each.name] for each in added if each.name in libraries.by_name]
    freed = {function.name.lower() for library in replaced for function in library.functions}
    for library in added:
        for function in library.functions:
            name = function.name.lower()
            if name in libraries.functions and name not in freed:
                raise _name_taken(function)


def claim_names(taken: set[bytes], library: Library) -> None:
    """Add a library's function names to those of the other libraries of one payload.

    Raises:
        CommandError: one of them has the same function.
    """
    for function in library.functions:
        if function.name.lower() in taken:
            raise _name_taken(function)
    taken.update([function.name.lower() for function in library.functions])


def _name_taken(function: Function) -> CommandError:
    return CommandError(b"ERR Function %b already exists" % function.name)
