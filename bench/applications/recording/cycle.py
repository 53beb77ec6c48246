"""Turns a program's round trips into a cycle of units that one connection can repeat forever.

The cycle ends by deleting the keys that the program left. So each repetition starts without keys,
as the program did, and has the same effects.
"""

from dataclasses import dataclass
from hashlib import sha1
from typing import Any

import redis

from bench.applications.recording.proxy import BLOCKING
from bench.applications.workloads import Unit
from respkv.data.wire.run import Argv

PREFIX = b"PREFIX00"  # the programs begin all keys with it
_CONNECTION_SETUP = {b"HELLO", b"AUTH", b"SELECT", b"CLIENT", b"INFO", b"CONFIG", b"PING", b"QUIT"}


@dataclass(frozen=True)
class Recording:
    """The traffic of one program."""

    source: str  # the library and its version
    server_setup: Unit
    client_setup: Unit
    units: list[Unit]

    def summary(self) -> str:
        """Return a line for reports."""
        commands = sum(map(len, self.units))
        return f"recording of {self.source}: {len(self.units)} units with {commands} commands"


def as_cycle(source: str, round_trips: list[Unit], port: int) -> Recording:
    """Return the cycle, after trying it on the server at `port`, which is flushed.

    Raises:
        RuntimeError: the traffic cannot be repeated under another prefix.
    """
    commands = [argv for unit in round_trips for argv in unit]
    scripts = _scripts_called_by_digest(commands)
    if any(PREFIX in script for script in scripts.values()):
        raise RuntimeError(f"{source}: a script contains the key prefix")
    server_setup = [[b"SCRIPT", b"LOAD", script] for script in scripts.values()]
    uses_resp3 = any(argv[0].upper() == b"HELLO" and argv[1:2] == [b"3"] for argv in commands)
    units = [
        [_by_digest(argv, scripts) for argv in unit if not _is_setup(argv)] for unit in round_trips
    ]
    connection: Any = redis.Connection(host="127.0.0.1", port=port, protocol=2)  # type: ignore[no-untyped-call]
    try:
        _call(connection, [b"FLUSHALL"])
        units = _without_waiting(connection, units)
        keys = sorted(_call(connection, [b"KEYS", b"*"]))
        if strays := [key for key in keys if not key.startswith(PREFIX)]:
            raise RuntimeError(f"{source}: keys without the prefix: {strays}")
        if keys:
            _call(connection, [b"DEL", *keys])
            units.append([[b"DEL", *keys]])
        if _without_waiting(connection, units) != units or _call(connection, [b"DBSIZE"]):
            raise RuntimeError(f"{source}: a repetition has other effects")
    except redis.ResponseError as error:
        raise RuntimeError(f"{source}: the replay failed: {error}") from error
    finally:
        connection.disconnect()
    return Recording(source, server_setup, [[b"HELLO", b"3"]] if uses_resp3 else [], units)


def _is_load(argv: Argv) -> bool:
    return [word.upper() for word in argv[:2]] == [b"SCRIPT", b"LOAD"]


def _is_setup(argv: Argv) -> bool:
    return argv[0].upper() in _CONNECTION_SETUP or _is_load(argv)


def _digest(script: bytes) -> bytes:
    return sha1(script).hexdigest().encode()


def _scripts_called_by_digest(commands: list[Argv]) -> dict[bytes, bytes]:
    called = {argv[1] for argv in commands if argv[0].upper() == b"EVALSHA"}
    scripts = [argv[1] for argv in commands if argv[0].upper() == b"EVAL"]
    scripts += [argv[2] for argv in commands if _is_load(argv)]
    return {_digest(script): script for script in scripts if _digest(script) in called}


def _by_digest(argv: Argv, scripts: dict[bytes, bytes]) -> Argv:
    """Replace the EVAL with which a client loads a script that it then calls with EVALSHA."""
    if argv[0].upper() == b"EVAL" and _digest(argv[1]) in scripts:
        return [b"EVALSHA", _digest(argv[1]), *argv[2:]]
    return argv


def _without_waiting(connection: redis.Connection, units: list[Unit]) -> list[Unit]:
    """Run the units, and return them without the blocking commands that found nothing.

    The others lose their timeout: should one ever block, the run fails instead of being slow.
    """
    kept = []
    for unit in units:
        commands = []
        for argv in unit:
            if argv[0].upper() not in BLOCKING:
                if _call(connection, argv) is None and argv[0].upper() == b"EXEC":
                    raise redis.ResponseError("WATCH aborted a transaction")
                commands.append(argv)
            elif _call(connection, [*argv[:-1], b"0.01"]) is not None:
                commands.append([*argv[:-1], b"0"])
        if commands:
            kept.append(commands)
    return kept


def _call(connection: Any, argv: Argv) -> Any:
    connection.send_command(*argv)
    return connection.read_response()
