"""Scripts of several connections, which are played on redis-server and on respkv."""

import contextlib
import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis

from tests.data.commands.prose import without_prose
from tests.data.commands.reference import split
from tests.harness.client import BytesClient

Sockets = tuple[Path, Path | int]
# Each reference lists one built-in module in HELLO.
# A proxy answers a command that crosses the notice of a kill, and then closes as a server does.
_KILLED_MEANWHILE = b"-ERR the outcome of the command is unknown: KILLED"
_OWN_MODULE = re.compile(rb"(\$7\r\nmodules\r\n)\*1\r\n.*?\$4\r\nargs\r\n", re.S)
SCRIPTS = [
    script
    for name in ("node_scripts.txt", "users_scripts.txt")
    for script in (Path(__file__).parent / name).read_text().split("\n\n")
]


def redis_at(target: Path | int, **options: Any) -> redis.Redis:
    """Return a redis-py client of one of `Sockets`."""
    place = {"port": target} if isinstance(target, int) else {"unix_socket_path": str(target)}
    return redis.Redis(**place, **options)


def play(open_one: Callable[[], BytesClient], script: str, resp: int) -> list[tuple[str, bytes]]:
    """Run each `connection> command` line and return the replies; lines with # are comments.

    PUSHES returns the messages pushed to the connection. $ID is the id of the first connection, and
    $FREE is an unused id.
    """
    replies: list[tuple[str, bytes]] = []
    with contextlib.ExitStack() as stack:
        connections: dict[str, BytesClient] = {}

        def connect(name: str) -> BytesClient:
            connection = connections[name] = open_one()
            stack.callback(connection.close)
            if resp == 3:
                connection.call([b"HELLO", b"3"])
            return connection

        first = connect("1")
        first.call([b"FLUSHALL"])
        number = int(first.call([b"CLIENT", b"ID"])[1:])
        for line in script.strip().splitlines():
            if line.startswith("#"):
                continue
            name, _, text = line.partition("> ")
            connection = connections.get(name.strip()) or connect(name.strip())
            argv = split(text.replace("$ID", str(number)).replace("$FREE", str(number + 1000)))
            if text == "PUSHES":
                reply = b""
                answer = connection.call([b"PING"])
                while answer != b"+PONG\r\n":
                    reply += answer
                    answer = connection.reply()
            else:
                reply = _OWN_MODULE.sub(rb"\1", without_prose(connection.call(argv)))
            if reply.startswith(_KILLED_MEANWHILE):
                reply = connection.reply()
            if "CLIENT" in script:
                reply = re.sub(rb"(?<![$*~>])\b%d\b" % number, b"<ID>", reply)
            replies.append((line, reply))
    return replies
