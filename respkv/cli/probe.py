"""`respkv ping`, `wait-ready` and `healthcheck`: one raw socket, no imports worth waiting for."""

import sys
import time

from respkv.admin.client import Refused, RespClient, Unreachable
from respkv.cli.access import TLS_FILES, attribute, defaults, tls_of
from respkv.cli.environment import forget_services

_USAGE = (
    "respkv ping | wait-ready [--timeout S] | healthcheck   [--host H] [--port P] [--password P]\n"
    "       [--user U] [--tls --cacert FILE [--cert FILE --key FILE]]"
)

_WELL = {"ping": "PONG", "wait-ready": "ready"}


class _Options:
    def __init__(self, arguments: list[str]) -> None:
        forget_services()
        self.host, self.port, self.user, self.password = "", 0, "", ""
        self.tls = False
        self.timeout = 30.0
        vars(self).update(defaults())
        names = {"--host", "--port", "--user", "--password", "--timeout", *TLS_FILES}
        at = 0
        while at < len(arguments):
            name = arguments[at]
            if name == "--tls":
                self.tls = True
                at += 1
                continue
            if at + 1 >= len(arguments) or name not in names:
                raise ValueError(f"'{name}' is no option, or its value is missing")
            text = arguments[at + 1]
            if name == "--timeout":
                self.timeout = float(text)
            elif name == "--port":
                self.port = int(text)
            else:
                place = attribute(name) if name in TLS_FILES else name.removeprefix("--")
                setattr(self, place, text)
            at += 2
        self.context = tls_of(self)


def _ask(options: _Options, timeout: float, *argv: str) -> str:
    """Return the answer to a command, or why there is none."""
    try:
        with RespClient(
            options.host, options.port, options.password, timeout, options.context, options.user
        ) as client:
            return client.text(*argv)
    except (Refused, Unreachable) as error:
        return str(error)


def _health(options: _Options) -> str:
    """Return the state of a server that answers; one that only serves reads is healthy enough."""
    told = _ask(options, 2.0, "INFO", "persistence")
    if "aof_last_write_status:ok" in told:
        return "ready"
    if "aof_last_write_status:err" not in told:
        return f"it answers, and does not say whether it takes writes: {told}"
    return (
        "it answers, and refuses writes, as its log has no room: free space on the disk, or see what "
        "the server says"
    )


def probe(verb: str, arguments: list[str]) -> int:
    """Return 0 when the server answers PONG."""
    if "--help" in arguments or "-h" in arguments:
        print(_USAGE)
        return 0
    try:
        options = _Options(arguments)
    except ValueError as error:
        print(f"respkv {verb}: {error}\n{_USAGE}", file=sys.stderr)
        return 2
    deadline = time.monotonic() + options.timeout
    while True:
        answer = _ask(options, min(2.0, options.timeout), "PING")
        if answer == "PONG":
            print(_health(options) if verb == "healthcheck" else _WELL[verb])
            return 0
        if verb == "healthcheck" and answer.startswith(("NOAUTH ", "WRONGPASS ")):
            print(f"it answers, and RESPKV_REQUIREPASS is not its password: {answer}")
            return 0  # that does not make a container unhealthy
        if verb != "wait-ready" or time.monotonic() >= deadline:
            print(f"respkv {verb}: {answer}", file=sys.stderr)
            return 1
        time.sleep(0.02)
