"""`respkv ping`, `wait-ready` and `healthcheck`: one raw socket, no imports worth waiting for."""

import sys
import time

from respkv.admin.client import Refused, RespClient, Unreachable
from respkv.admin.health import Fields, alarms_of, not_ready_reason
from respkv.cli.access import TLS_FILES, attribute, defaults, tls_of
from respkv.cli.environment import forget_services
from respkv.cluster.info_parser import fields_told

_USAGE = """\
respkv ping | wait-ready [--timeout S] | healthcheck [--live | --ready]
       [--host H] [--port P] [--user U] [--password P] [--tls --cacert FILE [--cert FILE --key FILE]]

  ping                  the server has loaded its data, and answers
  wait-ready            wait until it serves: it has a quorum, and has caught up
  healthcheck           the same as ping, and print the server's state
  healthcheck --live    it answers, even while it loads: for liveness probes
  healthcheck --ready   it serves: for readiness probes and load balancers"""


class _Options:
    def __init__(self, verb: str, arguments: list[str]) -> None:
        forget_services()
        self.host, self.port, self.user, self.password = "", 0, "", ""
        self.tls = False
        self.timeout = 30.0
        self.check = ""  # of healthcheck: --live or --ready
        vars(self).update(defaults())
        names = {"--host", "--port", "--user", "--password", "--timeout", *TLS_FILES}
        at = 0
        while at < len(arguments):
            name = arguments[at]
            if name == "--tls":
                self.tls = True
                at += 1
                continue
            if verb == "healthcheck" and name in ("--live", "--ready"):
                if self.check not in ("", name):
                    raise ValueError("--live and --ready exclude each other")
                self.check = name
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


def _ask(options: _Options, *argv: str) -> str:
    """Return the answer to a command, or why there is none."""
    timeout = min(2.0, options.timeout)
    try:
        with RespClient(
            options.host, options.port, options.password, timeout, options.context, options.user
        ) as client:
            return client.text(*argv)
    except (Refused, Unreachable) as error:
        return str(error)


def _info(options: _Options) -> tuple[Fields, str]:
    """Return the fields of INFO that describe health; or no fields, and the answer instead."""
    answer = _ask(options, "INFO", "persistence", "respkv")
    fields = fields_told(answer)
    return (fields, "") if "aof_last_write_status" in fields else ({}, answer)


def _describe(fields: Fields) -> str:
    """Return the state of a server that answers INFO."""
    reason = not_ready_reason(fields)
    if reason:
        return f"alive, but not serving: {reason}"
    if fields["aof_last_write_status"] == "err":
        return (
            "it answers, and refuses writes, as its log has no room: free space on the disk, or see "
            "what the server says"
        )
    return "\n".join(["ready", *[f"alarm {n}: {text}" for n, text in alarms_of(fields).items()]])


def _ping(options: _Options) -> tuple[bool, str]:
    answer = _ask(options, "PING")
    return answer == "PONG", answer


def _ready(options: _Options) -> tuple[bool, str]:
    """The check of `wait-ready`. A user who may not call INFO has only PING to go by."""
    is_loaded, answer = _ping(options)
    if not is_loaded:
        return False, answer
    fields, refusal = _info(options)
    reason = "" if refusal.startswith("NOPERM ") else refusal or not_ready_reason(fields)
    return not reason, reason or "ready"


def _health(options: _Options) -> tuple[bool, str]:
    """The check of `healthcheck`.

    Without an option it must not fail for what a restart cannot cure, such as a missing quorum or a
    full disk: deployments use it as their liveness probe.
    """
    is_loaded, answer = _ping(options)
    if answer.startswith("NOAUTH ") and options.check != "--ready":
        return True, f"it answers, and asks for a password, so its state is unknown: {answer}"
    if not (is_loaded or answer.startswith("LOADING ")):
        return False, answer
    fields, refusal = _info(options)
    if options.check == "--ready":
        passes = is_loaded and bool(fields) and not not_ready_reason(fields)
    else:
        # A member that replays its log already takes part in its cluster.
        passes = is_loaded or options.check == "--live" or fields.get("not_ready") == "replaying"
    if not (is_loaded or passes):
        return False, answer
    return passes, _describe(fields) if fields else f"it answers, and refuses INFO: {refusal}"


_CHECKS = {"ping": _ping, "wait-ready": _ready, "healthcheck": _health}


def probe(verb: str, arguments: list[str]) -> int:
    """Return 0 if the server passes the verb's check, 1 if it does not, 2 for a wrong option."""
    if "--help" in arguments or "-h" in arguments:
        print(_USAGE)
        return 0
    try:
        options = _Options(verb, arguments)
    except ValueError as error:
        print(f"respkv {verb}: {error}\n{_USAGE}", file=sys.stderr)
        return 2
    deadline = time.monotonic() + options.timeout
    while True:
        passes, text = _CHECKS[verb](options)
        if passes:
            print(text)
            return 0
        if verb != "wait-ready" or time.monotonic() >= deadline:
            print(f"respkv {verb}: {text}", file=sys.stderr)
            return 1
        time.sleep(0.02)
