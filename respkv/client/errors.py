"""Distinguishes a server's refusal from a command's result, which may have the same text.

An error is a result if it is inside an array, as in the reply to EXEC, or if the server has marked
it as a script's. redis-py acts on an error's class, so a result must not get a class that makes it
reconnect, redirect or send the command again.
"""

import re
import ssl
from collections.abc import Callable
from typing import Any, Final

from redis import exceptions

MARKED_ID_SUFFIX: Final = "!mark"  # asks the server for `SCRIPT_MARK`
SCRIPT_MARK: Final = " (from script)"

NO_LEADER: Final = ("CLUSTERDOWN ", "MASTERDOWN ", "TRYAGAIN ")
_REDIRECTS: Final = ("ASK ", "MOVED ")
# These precede the search for a stored reply, so they say nothing of an earlier attempt.
_REFUSALS: Final = (
    *("BUSY ", "MISCONF ", "NOPERM ", "NOREPLICAS ", "OOM ", "READONLY "),
    "EXECABORT Transaction discarded because of: ",
)
_CLIENT_DENIED: Final = re.compile(r"'client\|\S+' command$")  # as in redis-py's handshake
_TRANSIENT: Final = (
    *(exceptions.ConnectionError, exceptions.TimeoutError, exceptions.ClusterError),
    *(exceptions.SlotNotCoveredError, exceptions.AskError),
)
_NO_SLOT_MAP: Final = ("All slots are not covered", "Redis Cluster cannot be connected")


class ExpiredError(exceptions.ResponseError):
    """The server's own ONCEEXPIRED."""


class PoolTimeoutError(exceptions.MaxConnectionsError):
    """A caller has waited for a connection in vain."""


class InDoubtError(exceptions.ConnectionError):
    """A blocking call has lost its connection, and may have taken an element."""


_PERMANENT: Final = (exceptions.AuthenticationError, PoolTimeoutError, InDoubtError)


def as_result(line: str, parse: Callable[[str], Any], is_cluster: bool) -> Any:
    """Return the exception for an error reply that is final. Its `line` is the reply's text."""
    text = line.removesuffix(SCRIPT_MARK)
    code = text.partition(" ")[0] + " "
    is_misleading = (
        code in _REDIRECTS
        or (is_cluster and code in (*NO_LEADER, "READONLY ", "UNBLOCKED "))
        or (code == "NOSCRIPT " and text != line)
    )
    error: Any = None if is_misleading else parse(text)
    if not isinstance(error, exceptions.ResponseError):
        error = exceptions.ResponseError(text)
    error.line = line
    return error


def hides_outcome(line: str) -> bool:
    """Return whether a refusal leaves open what an earlier attempt has done."""
    return line.startswith(_REFUSALS) and not _CLIENT_DENIED.search(line)


def needs_cluster_client(line: str) -> bool:
    """Return whether this is a refusal that a plain client gets after `respkv cluster shard`."""
    return line.startswith(("MOVED ", "CROSSSLOT ")) or "has no key to select a partition" in line


def unknown_outcome(line: str) -> Exception:
    """Return the exception for a refusal that counts as a lost connection."""
    return exceptions.ConnectionError(f"An earlier attempt may have run. The last one got: {line}")


def add_server_advice(error: BaseException) -> None:
    """redis-py replaces the server's refusal of CLUSTER SLOTS, which names the option to set."""
    if isinstance(error, exceptions.RedisClusterException):
        cause = error.__cause__ or error.__context__
        while isinstance(cause, exceptions.RedisClusterException):
            cause = cause.__cause__ or cause.__context__
        if "report-cluster" in str(cause or ""):
            error.args = (str(cause),)


def is_transient(error: object) -> bool:
    """Return whether an error may pass with a failover or a restart."""
    if isinstance(error, exceptions.RedisClusterException) and error.__cause__ is not None:
        return is_transient(error.__cause__)
    if isinstance(error, exceptions.RedisClusterException) and str(error).startswith(_NO_SLOT_MAP):
        return True
    return (
        isinstance(error, _TRANSIENT)
        and not isinstance(error, _PERMANENT)
        and not isinstance(error.__context__, ssl.SSLCertVerificationError)
        and not hasattr(error, "line")
    )
