"""The `respkv` command: the server and small tools around it."""

import gc
import signal
import sys

USAGE = """\
respkv: a Redis Cluster you can pip install, that never loses a write it acknowledged

  respkv server [FILE.conf] [--port 6379] [--dir DIR] [--json] [--DIRECTIVE VALUE ...]
  respkv ping | wait-ready [--timeout S] | healthcheck [--live | --ready]
                                      [--host H] [--port P] [--password P]
  respkv dev-cluster [--nodes 3] [--port 6379] [--dir DIR | --ephemeral] [--tls]
  respkv dev-cluster status | kill NODE | kill-leader KEY | pause NODE | resume NODE | start NODE
                     | stop           [--port P | --dir DIR]
  respkv cluster status | check | nodes | owner KEY   [--host H] [--port P] [--password P] [--json]
  respkv cluster replace OLD_NODE_ID [--with NEW_NODE_ID]   for a node whose data is lost for ever
  respkv cluster upgrade              switch on what is new, once all nodes run this release
  respkv http [--port 8080] [--bind ADDRESS] [--node HOST:PORT] [--password P]
  respkv wal dump FILE|DIR            print a log as text
  respkv wal salvage DIR [--accept-loss]
  respkv doctor [--dir DIR] [--port P] [--json]

Verbs that ask a server also take --tls --cacert FILE [--cert FILE --key FILE].
respkv server --help lists the directives.
"""


def main() -> int:
    """Run one of the verbs; Ctrl-C, or a reader like `head` that leaves, ends it without a word."""
    try:
        try:
            return _obey(sys.argv[1:])
        finally:
            if sys.stdout is not None:
                sys.stdout.flush()  # errors at the interpreter's end could not be caught
    except KeyboardInterrupt:
        return _end_by(signal.SIGINT)
    except BrokenPipeError:
        return _end_by(getattr(signal, "SIGPIPE", signal.SIGTERM))


def _end_by(number: int) -> int:
    """End as if the signal had not been caught: a shell's loop stops, and `pipefail` sees it."""
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
    return 128 + number  # only if the signal is blocked


def _obey(arguments: list[str]) -> int:
    """Run a verb; import nothing that it does not need."""
    verb = arguments[0] if arguments else "--help"
    if verb in ("--version", "-V", "version"):
        from respkv import __version__, is_compiled

        print(f"respkv {__version__} ({'compiled' if is_compiled else 'interpreted'})")
        return 0
    if verb in ("--help", "-h", "help"):
        sys.stdout.write(USAGE)
        return 0
    has_no_verb = verb.startswith("--") or verb.endswith(".conf")  # as Redis' image is started
    if has_no_verb or verb in ("server", "redis-server"):
        gc.disable()  # the server collects on purpose, and loads faster without
        from respkv.cli.server import server

        return server(arguments if has_no_verb else arguments[1:])
    if verb in ("ping", "wait-ready", "healthcheck"):
        from respkv.cli.probe import probe

        return probe(verb, arguments[1:])
    if verb == "dev-cluster":
        from respkv.cli.dev_cluster import dev_cluster

        return dev_cluster(arguments[1:])
    if verb == "cluster":
        from respkv.cli.cluster import cluster

        return cluster(arguments[1:])
    if verb == "wal":
        from respkv.cli.wal import wal

        return wal(arguments[1:])
    if verb == "http":
        from respkv.cli.http import http

        return http(arguments[1:])
    if verb == "doctor":
        from respkv.cli.doctor import doctor

        return doctor(arguments[1:])
    print(f"respkv: '{verb}' is none of its verbs:\n\n{USAGE}", end="", file=sys.stderr)
    return 2
