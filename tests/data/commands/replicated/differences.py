"""The differences that the comparison accepts. Each names its entry in docs/differences.md."""

import re
from fnmatch import fnmatchcase
from typing import Final

from tests.data.commands.reference import Argv

# Rows that `Group` and the functions below make up for, by a command in their first column.
ADJUSTED: Final = (
    *("PUBLISH", "CLIENT TRACKING", "CONFIG", "INFO", "MEMORY STATS"),
    *("WAIT", "READONLY", "REPLICAOF", "FAILOVER"),
)
# Tests whose connections must share a node; they all go to one follower.
ON_ONE_NODE: Final = {
    "*tracking: redirection*": "CLIENT TRACKING",
    "*tracking: the redirect target has disconnected*": "CLIENT TRACKING",
}
# Tests whose whole subject differs; they are left out.
LEFT_OUT: Final = {
    "*WAIT where there are no replicas*": "WAIT",
    "*a client in WAIT is blocked*": "WAIT",
    "test_pushes_are_those_of_redis?to itself?": "PUBLISH",
}
# Fields of COMMAND INFO in which respkv has the value of neither reference, with the reason.
OWN_COMMAND_INFO: Final = {
    "CLUSTER|* flags": "a node answers LOADING until it knows the leaders",
    **dict.fromkeys(
        ("MOVE arity", "SISMEMBER arity", "EXEC arity", "EXEC flags", "EXEC specs"),
        "as in Valkey 9.2",
    ),
}


def is_among(test_id: str, patterns: dict[str, str]) -> bool:
    """Return whether a test matches one of the patterns."""
    return any(fnmatchcase(test_id, pattern) for pattern in patterns)


def for_three_nodes(argv: Argv) -> Argv:
    """Return the command that means on three nodes what `argv` means on one."""
    if argv[:2] == [b"WAIT", b"1"]:  # one replica more than there are, which lets time pass
        return [b"WAIT", b"3", *argv[2:]]
    if argv in ([b"READONLY"], [b"READWRITE"]):  # Redis refuses these as it does ASKING
        return [b"ASKING"]
    return argv


def as_standalone(argv: Argv, reply: bytes) -> bytes:
    """Return a reply without the details in which a node may differ from one server."""
    if argv[:1] == [b"WAIT"] and reply in (b":1\r\n", b":2\r\n"):
        return b":0\r\n"
    reply = re.sub(rb"; for a cluster client, run [^\r]*", b"", reply)
    if reply.startswith(b"-ERR the nodes elect their leader"):
        if argv == [b"FAILOVER"]:
            return b"-ERR FAILOVER requires connected replicas.\r\n"
        if argv[0] in (b"REPLICAOF", b"SLAVEOF"):
            return b"+OK\r\n"
    return reply
