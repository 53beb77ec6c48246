"""The replies of COMMAND, encoded once: clients ask for them when they connect.

A script needs the replies of `describe` instead, because it converts them to Lua's values.
"""

from collections.abc import Callable
from functools import cache, partial

from respkv.data.commands.introspection import describe
from respkv.data.commands.table import Command
from respkv.data.wire.reply import EncodedReply, Reply, encode


def info_reply(names: list[bytes]) -> Reply:
    """Like `describe.info_reply`."""
    if names:
        return describe.info_reply(names, partial(_of_one, describe.info_of))
    return _of_all(describe.info_reply)


def docs_reply(names: list[bytes]) -> Reply:
    """Like `describe.docs_reply`."""
    if names:
        return describe.docs_reply(names, partial(_of_one, describe.docs_of))
    return _of_all(describe.docs_reply)


@cache
def _of_one(build: Callable[[Command], Reply], command: Command) -> EncodedReply:
    return _encoded(build(command))


@cache
def _of_all(build: Callable[[list[bytes]], Reply]) -> EncodedReply:
    return _encoded(build([]))


def _encoded(reply: Reply) -> EncodedReply:
    return EncodedReply(encode(reply, 2), encode(reply, 3))
