"""Changes libraries of functions: only the leader runs their code, and the log has what it found."""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from respkv.commands.common.effects import run_logged
from respkv.commands.table import Argv
from respkv.errors import CommandError
from respkv.keyspace.cluster_wide.functions import Library
from respkv.keyspace.cluster_wide.versioned import PUT
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.rdb.functions import load_libraries
from respkv.scripts.engine import engine
from respkv.scripts.shebang import library_name_of

CLUSTER_BYTES_MAX: Final = 32 << 20  # one entry of each partition takes them all
SEMANTICS: Final = 4  # older releases know no functions
NEED_UPGRADE: Final = (
    b"ERR nodes of the release before know no functions: run 'respkv cluster upgrade' once all nodes "
    b"have this one"
)


def change(keyspace: Keyspace, action: bytes, items: list[bytes]) -> None:
    """Have the log, and this keyspace, make a change; see `respkv.keyspace.cluster_wide.versioned`.

    Raises:
        CommandError: other nodes might not know functions, or there would be too many.
    """
    if keyspace.semantics < SEMANTICS:
        raise CommandError(NEED_UPGRADE)
    size = sum(map(len, items)) + (keyspace.libraries.bytes if action == PUT else 0)
    if keyspace.limits.in_cluster and size > CLUSTER_BYTES_MAX:
        raise CommandError(b"ERR the libraries of a cluster may have 32 MiB together")
    version = b"%d" % (keyspace.libraries.version + 1)
    run_logged(keyspace, [b"RESPKV.LIBRARIES", version, action, *items])


def texts_of(argv: Argv) -> dict[bytes, bytes]:
    """Return the code in a FUNCTION LOAD or RESTORE by the libraries' names; none if it is wrong."""
    texts: dict[bytes, bytes] = {}
    with suppress(CommandError):
        for code in load_libraries(argv[2]) if argv[1].upper() == b"RESTORE" else [argv[-1]]:
            texts[library_name_of(code)] = code
    return texts


def names_changed(argv: Argv) -> list[bytes]:
    """Return the libraries that a command names; none for FUNCTION FLUSH."""
    verb = argv[1].upper()
    if verb == b"DELETE":
        return [argv[2]]
    return [] if verb == b"FLUSH" else list(texts_of(argv))


def load(keyspace: Keyspace, name: bytes, code: bytes) -> Library:
    """Run a library's code, and return the library with the functions it has registered.

    Raises:
        CommandError: it does not compile, fails, or registers nothing.
    """
    library = Library(name, code, engine().load(code, keyspace))
    if not library.functions:
        raise CommandError(b"ERR No functions registered")
    return library


def check_names(libraries: Iterable[Library], added: list[Library]) -> None:
    """Check that no function has the name of one in another library, or in one that stays.

    Raises:
        CommandError: one has.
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
