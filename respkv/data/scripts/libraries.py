"""Changes to function libraries: the leader runs their code and logs the registered functions."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from respkv.base.errors import CommandError
from respkv.data.commands.common.effects import run_logged
from respkv.data.commands.table import Argv
from respkv.data.keyspace.cluster_wide.functions import Library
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


def check_names(libraries: Iterable[Library], added: list[Library]) -> None:
    """Check that function names stay unique when `added` libraries are added or replaced.

    Raises:
        CommandError: two libraries would define the same function.
    """
    replaced = {library.name for library in added}
    taken = {
        function.name.lower()
        for library in libraries
        if library.name not in replaced
        for function in library.functions
    }
    for library in added:
        names = {function.name.lower(): function.name for function in library.functions}
        for name in names.keys() & taken:
            raise CommandError(b"ERR Function %b already exists" % names[name])
        taken |= names.keys()
