"""Refuses newer options of older commands until the upgrade; see base/SEMANTICS.md."""

from respkv.base.errors import NeedsUpgrade
from respkv.base.semantics import ANSWER_SEMANTICS, NEWER_COMMANDS_SEMANTICS
from respkv.data.keyspace.keyspace import Keyspace


def semantics_in_use(keyspace: Keyspace) -> int:
    """Return the semantics of the running command.

    A read goes by the cluster's number: the last entry of a quiet partition may be much older.
    """
    return keyspace.context.semantics if keyspace.context.applying else keyspace.node.semantics


def answers_as_redis_7(keyspace: Keyspace) -> bool:
    """Return whether the running command is from before ANSWER_SEMANTICS.

    Reads ask too: RESPKV.ONCE stores the replies of a transaction, and a legacy script may write them.
    """
    return semantics_in_use(keyspace) < ANSWER_SEMANTICS


def accepts_newer_option(keyspace: Keyspace, since: int = NEWER_COMMANDS_SEMANTICS) -> bool:
    """Return whether a handler may act on an option that came with the semantics `since`.

    Released logs hold calls that failed because of such an option, and they must fail on replay
    too. Call this exactly where the old error arose, since a lookup before it may remove an expired
    key. If it returns False, raise that old error: a script in a log of 0.1.0 may store its text.

    Raises:
        NeedsUpgrade: the option is not enabled yet.
    """
    if keyspace.context.in_legacy_script:
        return False
    if semantics_in_use(keyspace) < since:
        raise NeedsUpgrade
    return True
