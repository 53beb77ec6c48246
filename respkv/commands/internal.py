"""Commands that exist only in log entries."""

from typing import Final

from respkv.commands.table import INTERNAL, WRITE, Argv, command
from respkv.keyspace.keyspace import Keyspace
from respkv.wire.reply import OK

VERSION: Final = b"version"
REGISTER: Final = b"register"


@command(name="RESPKV.SWEEP", arity=2, flags=WRITE | INTERNAL, group="internal")
def sweep(keyspace: Keyspace, argv: Argv) -> int:
    """Remove at most argv[1] keys that have expired by the entry's time.

    A DEL by name would not do: it might find a newer value at the key.
    """
    return keyspace.sweep(int(argv[1]))


@command(name="RESPKV.EVICT", arity=-4, flags=WRITE | INTERNAL, group="internal")
def evict(keyspace: Keyspace, argv: Argv) -> int:
    """Remove keys to free memory, unless they have changed since the leader chose them.

    Arguments: the database, then each key with the modification counter that the leader saw.
    """
    return keyspace.evict(int(argv[1]), argv[2::2], [int(counter) for counter in argv[3::2]])


@command(name="RESPKV.POPULATE", arity=4, flags=WRITE | INTERNAL, group="internal")
def populate(keyspace: Keyspace, argv: Argv) -> str:
    """Create string keys for tests: number, prefix, size of each or 0; see DEBUG POPULATE.

    Existing keys stay as they are.
    """
    prefix, size = argv[2], int(argv[3])
    for number in range(int(argv[1])):
        key = b"%b:%d" % (prefix, number)
        if not keyspace.contains(key):
            value = b"value:%d" % number
            keyspace.set(key, value[:size].ljust(size, b"\0") if size else value)
    return OK


@command(name="RESPKV.DATABASES", arity=2, flags=WRITE | INTERNAL, group="internal")
def databases(keyspace: Keyspace, argv: Argv) -> str:
    """Set how many databases there are from here on.

    The log says this because COPY, MOVE and SWAPDB must not depend on an option of a later start.
    """
    keyspace.keep_databases(int(argv[1]))
    return OK


@command(name="RESPKV.CLOCK", arity=2, flags=WRITE | INTERNAL, group="internal")
def clock(keyspace: Keyspace, argv: Argv) -> str:
    """Set the clock offset: from here on, Unix time is log time plus argv[1] milliseconds."""
    keyspace.clock_offset_ms = int(argv[1])
    return OK


@command(name="RESPKV.LIBRARIES", arity=-3, flags=WRITE | INTERNAL, group="internal")
def libraries(keyspace: Keyspace, argv: Argv) -> str:
    """Change the libraries of functions: the change's version, what it does, and to which.

    See `Everywhere.change`.
    """
    keyspace.libraries.change(int(argv[1]), argv[2], argv[3:])
    return OK


@command(name="RESPKV.USERS", arity=-3, flags=WRITE | INTERNAL, group="internal")
def users(keyspace: Keyspace, argv: Argv) -> str:
    """Change the users: the change's version, what it does, and to whom; see `Everywhere.change`."""
    keyspace.users.change(int(argv[1]), argv[2], argv[3:])
    keyspace.usage.users_changed()
    return OK


@command(name="RESPKV.REGISTER", arity=3, flags=WRITE | INTERNAL, group="internal")
def register(keyspace: Keyspace, argv: Argv) -> int:
    """Keep the cluster's register in version argv[1], if the one before it is kept now.

    Only the metadata group's log has this. Before the first, version 1 counts as kept.
    """
    if int(argv[1]) != register_version(keyspace) + 1:
        return 0
    keyspace.set(VERSION, argv[1])
    keyspace.set(REGISTER, argv[2])
    return 1


def register_version(keyspace: Keyspace) -> int:
    """Return the version of the register that is kept."""
    version = keyspace.peek(VERSION)
    return int(version) if isinstance(version, bytes) else 1


def register_text(keyspace: Keyspace) -> str:
    """Return the register that is kept, empty for version 1."""
    text = keyspace.peek(REGISTER)
    return text.decode() if isinstance(text, bytes) else ""
