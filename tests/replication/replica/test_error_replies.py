"""An error reply keeps nothing else alive: the server never collects old reference cycles."""

import weakref

from respkv.data.commands.zsets.algebra import zinterstore
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.execution.call import execute


class OtherReply:
    """Stands for a long reply in the same transaction, which holds record files."""


def test_an_error_raised_while_handling_another_does_not_keep_other_replies() -> None:
    def run():
        other = OtherReply()
        argv = b"ZINTERSTORE out 1 in WEIGHTS heavy".split()
        return execute(zinterstore, Keyspace(1), argv), weakref.ref(other)

    error, other = run()
    assert error.text == b"ERR weight value is not a float"
    assert other() is None
