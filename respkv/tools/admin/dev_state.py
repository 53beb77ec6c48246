"""The state file and control socket through which other processes find a dev-cluster.

`dev-cluster.json` in the cluster's directory lists the node processes. Requests go to the
supervisor over a Unix socket named after the first port, so a reused process id is never signalled
and restarted nodes remain children of the supervisor.
"""

import functools
import json
import os
import socket
import stat
from typing import TYPE_CHECKING, Any

from respkv.tools.remote.client import RespClient, Unreachable

if TYPE_CHECKING:
    import ssl

HOST = "127.0.0.1"
_FILE = "dev-cluster.json"
_RESPONSE_TIMEOUT_SECONDS = 30.0
_SOCKET_PATH_BYTES_MAX = 103  # the lowest limit among the supported systems


class DevError(Exception):
    """A dev-cluster operation failed; the message gives the cause and the next step."""


def control_path(port: int) -> str:
    """Return the control socket of the cluster with this first port, in a private directory.

    Raises:
        DevError: the path is too long, or its directory is unusable or not private.
    """
    directory = os.path.join(os.environ.get("TMPDIR", "/tmp"), f"respkv-dev-{os.getuid()}")
    path = os.path.join(directory, f"{port}.sock")
    if len(os.fsencode(path)) > _SOCKET_PATH_BYTES_MAX:
        raise DevError(f"{path} is too long for a Unix socket; set TMPDIR to a shorter path")
    try:
        os.makedirs(directory, mode=0o700, exist_ok=True)
        status = os.lstat(directory)
    except OSError as error:
        raise DevError(f"{directory}: {error.strerror}; set TMPDIR to another directory") from None
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid() or status.st_mode & 0o077:
        raise DevError(
            f"{directory} is not a private directory of this user; remove it, "
            "or set TMPDIR to another directory"
        )
    return path


def read_state(directory: str) -> dict[str, Any] | None:
    """Return the contents of the state file, or None if the file does not exist.

    Raises:
        DevError: the file is unreadable or malformed.
    """
    path = os.path.join(directory, _FILE)
    try:
        with open(path, encoding="utf-8-sig") as file:
            state: dict[str, Any] = json.load(file)
        ports = [node["port"] for node in state["nodes"]]
        if not ports or not isinstance(state["control"], str):
            raise ValueError
    except FileNotFoundError:
        return None
    except OSError as error:
        raise DevError(f"{directory}: {error.strerror}; choose another --dir") from None
    except UnicodeDecodeError:
        raise DevError(f"{path}: invalid UTF-8; save the file as UTF-8") from None
    except ValueError, KeyError, TypeError:
        raise DevError(f"{path} is malformed; remove it, or choose another --dir") from None
    return state


def write_state(directory: str, state: dict[str, Any]) -> None:
    """Replace the state file atomically. An empty one, as after a power loss, would fail a start."""
    path = os.path.join(directory, _FILE)
    with open(path + ".new", "w", encoding="utf-8") as file:
        json.dump(state, file, indent=1)
        file.write("\n")
        file.flush()
        os.fsync(file.fileno())
    os.replace(path + ".new", path)


def connect(node: dict[str, Any], timeout: float = 2.0) -> RespClient:
    """Connect to a node, given its entry in the state file.

    Raises:
        ErrorReply, Unreachable: the connection or the authentication failed.
    """
    tls = _tls_context(node["cacert"]) if "cacert" in node else None
    password = os.environ.get("RESPKV_REQUIREPASS", "")
    return RespClient(HOST, node["port"], password, timeout, tls)


@functools.cache
def _tls_context(ca_file: str) -> ssl.SSLContext:
    from respkv.server.network.tls.client import client_context

    try:
        return client_context(ca_file, "", "", "")
    except OSError as error:
        raise Unreachable(str(error)) from None


def send_request(control: str, action: str, node: str = "") -> dict[str, Any]:
    """Send a request to the supervisor of a running dev-cluster, and return the response.

    Raises:
        DevError: the supervisor refused the request.
        FileNotFoundError, ConnectionError: no supervisor is running.
    """
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(_RESPONSE_TIMEOUT_SECONDS)
        connection.connect(control)
        connection.sendall(json.dumps({"verb": action, "node": node}).encode() + b"\n")
        with connection.makefile("rb") as stream:
            line = stream.readline()
    if not line:
        raise ConnectionResetError("the supervisor exited before it responded")
    response: dict[str, Any] = json.loads(line)
    if "error" in response:
        raise DevError(response["error"])
    return response
