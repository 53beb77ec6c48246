"""Internal RESPKV.* commands, which appear only in log entries; clients cannot call them."""

from typing import Final

from respkv.base.groups import TAKEOVER_VERSIONS
from respkv.data.commands.streams.feed import recheck_waiting_readers
from respkv.data.commands.table import INTERNAL, WRITE, Argv, command
from respkv.data.keyspace.cluster_wide.settings import EDIT, RESET, setting_item
from respkv.data.keyspace.cluster_wide.versioned import ALL, PUT
from respkv.data.keyspace.eviction import evict_keys
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.slots import Layout
from respkv.data.keyspace.snapshots.split import (
    begin_split,
    copy_keys,
    finish_split,
    shard_keyspace,
)
from respkv.data.wire.reply import OK

# Keys in the metadata group's keyspace. They are stored on disk, so they must not change.
VERSION_KEY: Final = b"version"
TOPOLOGY_KEY: Final = b"register"
COMMANDS_PER_COPIED_KEY: Final = 4


@command(name="RESPKV.SWEEP", arity=2, flags=WRITE | INTERNAL, group="internal")
def sweep(keyspace: Keyspace, argv: Argv) -> int:
    """Active expiration: remove at most argv[1] expired keys, hash fields and client records each.

    Logging a DEL for each key would be wrong: the key may hold a newer value when the entry is
    applied.
    """
    if keyspace.imports.is_open():
        return 0
    for _ in range(int(argv[1])):
        if not keyspace.requests.has_expired(keyspace.now_ms):
            break
        keyspace.requests.forget_oldest(keyspace.to_unix_ms(keyspace.now_ms))
    keyspace.sweep_fields((int(argv[1]) + 3) // 4)  # a field takes longer than a key
    return keyspace.sweep(int(argv[1]))


@command(name="RESPKV.EXPIRE", arity=-3, flags=WRITE | INTERNAL, group="internal")
def expire(keyspace: Keyspace, argv: Argv) -> str:
    """Look up keys, which removes those that have expired. Arguments: the database, the keys."""
    db = int(argv[1])
    if db < len(keyspace.databases) and not keyspace.imports.is_open():
        for key in argv[2:]:
            keyspace.contains_in(db, key)
    return OK


@command(name="RESPKV.EVICT", arity=-4, flags=WRITE | INTERNAL, group="internal")
def evict(keyspace: Keyspace, argv: Argv) -> int:
    """Evict keys to free memory, except those modified since the leader chose them.

    Arguments: the database, then each key with the modification counter that the leader saw.
    """
    keyspace.imports.note_eviction()
    count = evict_keys(keyspace, int(argv[1]), argv[2::2], [int(counter) for counter in argv[3::2]])
    keyspace.restore.note_eviction(count)
    return count


@command(name="RESPKV.POPULATE", arity=-4, flags=WRITE | INTERNAL, group="internal")
def populate(keyspace: Keyspace, argv: Argv) -> str:
    """Create string keys for DEBUG POPULATE. Arguments: end, prefix, value size or 0, [start].

    Existing keys are not overwritten.
    """
    prefix, size = argv[2], int(argv[3])
    for number in range(int(argv[4]) if len(argv) > 4 else 0, int(argv[1])):
        keyspace.trim_cache()
        key = b"%b:%d" % (prefix, number)
        if not keyspace.contains(key):
            value = b"value:%d" % number
            keyspace.set(key, value[:size].ljust(size, b"\0") if size else value)
            keyspace.record_change(b"set", key)
    return OK


@command(name="RESPKV.DATABASES", arity=2, flags=WRITE | INTERNAL, group="internal")
def databases(keyspace: Keyspace, argv: Argv) -> str:
    """Set the number of databases for all later entries.

    The number is logged so that replaying COPY, MOVE and SWAPDB does not depend on the `databases`
    directive of a later start.
    """
    keyspace.resize_databases(int(argv[1]))
    return OK


@command(name="RESPKV.SPLIT", arity=-2, flags=WRITE | INTERNAL, group="internal")
def split(keyspace: Keyspace, argv: Argv) -> str:
    """Take a step of a split: BEGIN with the new layout, COPY with a count, ABORT, or FINISH.

    FINISH has the child's voters, after the term whose leader has drained the partition for it.
    SHARD, with that term alone, ends replicated mode.
    """
    step, numbers = argv[1], [int(word) for word in argv[2:]]
    if step == b"BEGIN":
        begin_split(keyspace, Layout(*numbers))
    elif step == b"COPY":
        copy_keys(keyspace, numbers[0])
        keyspace.context.position += COMMANDS_PER_COPIED_KEY * numbers[0]  # bounds a turn's work
    elif step == b"ABORT":
        keyspace.abort_split()
    elif step == b"SHARD" and numbers[0] == keyspace.context.term:
        shard_keyspace(keyspace)
    elif numbers[0] == keyspace.context.term:
        finish_split(keyspace, numbers[1:])
    return OK


@command(name="RESPKV.CLOCK", arity=2, flags=WRITE | INTERNAL, group="internal")
def clock(keyspace: Keyspace, argv: Argv) -> str:
    """Set the clock offset: for later entries, Unix time is log time plus argv[1] milliseconds."""
    keyspace.clock_offset_ms = int(argv[1])
    return OK


@command(name="RESPKV.LOGTIME", arity=2, flags=WRITE | INTERNAL, group="internal")
def log_time(keyspace: Keyspace, argv: Argv) -> str:
    """Set the log time of the next commands, in an entry during whose scripts time has passed.

    Such an entry begins with this command, and its last one has the entry's own time.
    """
    keyspace.now_ms = keyspace.context.leader_ms = int(argv[1])
    keyspace.context.position -= 1  # it takes none: the leader adds the first one afterwards
    return OK


@command(name="RESPKV.LIBRARIES", arity=-3, flags=WRITE | INTERNAL, group="internal")
def libraries(keyspace: Keyspace, argv: Argv) -> str:
    """Apply a change to the function libraries. Arguments: version, operation, its operands.

    See `respkv.data.keyspace.cluster_wide`.
    """
    keyspace.libraries.change(int(argv[1]), argv[2], argv[3:])
    return OK


@command(name="RESPKV.DROPPING", arity=2, flags=WRITE | INTERNAL, group="internal")
def dropping(keyspace: Keyspace, argv: Argv) -> str:
    """Mark where FT.DROPINDEX DD begins to delete, so that a restore can stop before it."""
    return OK


@command(name="RESPKV.SETINDEXES", arity=-3, flags=WRITE | INTERNAL, group="internal")
def set_indexes(keyspace: Keyspace, argv: Argv) -> str:
    """Apply a change to the definitions of search indexes, like RESPKV.LIBRARIES."""
    keyspace.indexes.change(int(argv[1]), argv[2], argv[3:])
    keyspace.indexes.is_copy |= argv[2] == ALL  # only propagation logs that
    return OK


@command(name="RESPKV.USERS", arity=-3, flags=WRITE | INTERNAL, group="internal")
def users(keyspace: Keyspace, argv: Argv) -> str:
    """Apply a change to the ACL users. Arguments: version, operation, its operands.

    See `respkv.data.keyspace.cluster_wide`.
    """
    keyspace.users.change(int(argv[1]), argv[2], argv[3:])
    keyspace.node.services.users_changed()
    if keyspace.has_feed:
        recheck_waiting_readers(keyspace)
    return OK


@command(name="RESPKV.CONFIGURE", arity=-4, flags=WRITE | INTERNAL, group="internal")
def configure(keyspace: Keyspace, argv: Argv) -> str:
    """Change shared options. Arguments: the version that the sender knew, action, its operands.

    RESET takes names; SET and EDIT take names and values. EDIT skips the options that have changed
    since that version, so a retry cannot undo a later SET. The new version exceeds the sender's
    even if a log that was not synced has lost that change, which the nodes still remember.
    """
    state, known, action = keyspace.settings, int(argv[1]), argv[2]
    version = max(state.version, known) + 1
    if action == RESET:
        items = [setting_item(name, version, None) for name in argv[3:]]
    else:
        items = [
            setting_item(name, version, value)
            for name, value in zip(argv[3::2], argv[4::2], strict=True)
            if action != EDIT or state.changed_at.get(name, 0) <= known
        ]
    state.change(version, PUT, items)
    return OK


@command(name="RESPKV.SETTINGS", arity=-3, flags=WRITE | INTERNAL, group="internal")
def settings(keyspace: Keyspace, argv: Argv) -> str:
    """Adopt the shared options of partition 0. Arguments: version, operation, its operands.

    See `respkv.data.keyspace.cluster_wide`.
    """
    keyspace.settings.change(int(argv[1]), argv[2], argv[3:])
    return OK


@command(name="RESPKV.REGISTER", arity=3, flags=WRITE | INTERNAL, group="internal")
def set_topology(keyspace: Keyspace, argv: Argv) -> int:
    """Compare-and-set the cluster topology: store argv[2] as version argv[1].

    Returns 1 if the stored version is argv[1] - 1, or precedes a takeover that argv[1] follows.
    Otherwise changes nothing and returns 0. Only the metadata group logs this command. Version 1 is
    implicit and never stored.
    """
    version, stored = int(argv[1]), topology_version(keyspace)
    if version != stored + 1 and version // TAKEOVER_VERSIONS <= stored // TAKEOVER_VERSIONS:
        return 0
    keyspace.set(VERSION_KEY, argv[1])
    keyspace.set(TOPOLOGY_KEY, argv[2])
    return 1


def topology_version(keyspace: Keyspace) -> int:
    """Return the version of the stored topology, or 1 if none is stored."""
    version = keyspace.peek(VERSION_KEY)
    return int(version) if isinstance(version, bytes) else 1


def serialized_topology(keyspace: Keyspace) -> str:
    """Return the serialized topology, or "" for the implicit version 1."""
    value = keyspace.peek(TOPOLOGY_KEY)
    return value.decode() if isinstance(value, bytes) else ""
