"""Entry point of the `respkv` command: the server and its administration tools."""

import gc
import signal
import sys

USAGE = """\
respkv: a Redis Cluster you can pip install, that never loses a write it acknowledged

Run a server:
  respkv server [FILE.conf] [--port 6379] [--dir DIR] [--json] [--DIRECTIVE VALUE ...]
  respkv server --cluster-enabled yes --processes N
                                        run N cluster nodes as one service, to use N cores
  respkv http [--port 8080] [--bind ADDRESS] [--node HOST:PORT] [--password P]

Probe a server:
  respkv ping                           check that the server has loaded its data and responds
  respkv wait-ready [--timeout S]       wait until the server is ready to serve
  respkv healthcheck [--live | --ready] print the server's state; for container probes

Run a development cluster on this machine:
  respkv dev-cluster [--nodes 3] [--port 6379] [--dir DIR | --ephemeral] [--http-port P] [--tls]
                     [--replicated | --one-server]   replicated mode instead of cluster mode
  respkv dev-cluster status | kill NODE | kill-leader KEY | pause NODE | resume NODE | start NODE
                     | stop [--port P | --dir DIR]

Administer a cluster (all subcommands accept --json):
  respkv cluster status                 show availability, health and versions
  respkv cluster check                  diagnose problems and suggest remedies
  respkv cluster nodes                  list the nodes
  respkv cluster owner KEY              show a key's slot and leader
  respkv cluster grow                   convert a standalone server to replicated mode
  respkv cluster add NODE ...           add joining or drained nodes
  respkv cluster remove NODE ...        remove nodes permanently
  respkv cluster drain NODE ...         move all replicas off nodes
  respkv cluster replace OLD_NODE_ID [--with NEW_NODE_ID]
                                        replace a node whose data is permanently lost
  respkv cluster replication-factor | copies NUMBER
                                        set the number of replicas of each partition
  respkv cluster move PARTITION --to NODE
                                        move one replica of a partition
  respkv cluster rebalance [--dry-run]  move replicas to their positions on the hash ring
  respkv cluster cancel                 cancel pending replica moves
  respkv cluster upgrade                enable new features once all nodes run this release

Back up and restore (URL is a directory or s3://BUCKET/PREFIX; all accept --json):
  respkv backup create URL              store the current state
  respkv backup follow URL [--keep DURATION]
                                        keep storing every committed write
  respkv backup list | verify URL       show the restorable times; check all checksums
  respkv backup prune URL --keep DURATION
                                        delete what a retention does not need
  respkv backup log URL [--since TIME] [--command NAME] [--match PATTERN]
                                        find writes, and print their IDs
  respkv backup release                 stop keeping the log for an abandoned backup
  respkv restore URL [--at TIME | --before ID] [--match PATTERN] [--dry-run]
                                        write a past state into a running respkv
  respkv restore --from-dir DIR [DIR ...]
                                        the same from stopped nodes, as after a lost quorum

Migrate from and to Redis or Valkey (all accept --json):
  respkv import FILE.rdb | appendonlydir [--dry-run]
                                        load a server's files into a running respkv
  respkv import redis://HOST:PORT [--scan]
                                        follow a running server or cluster, or copy it once
  respkv import --finish | --abort      cut over, or give up
  respkv export FILE.rdb [--for redis|valkey] [--from-backup URL]
                                        write one moment as a file that they load
  respkv export --follow redis://HOST:PORT
                                        keep a running one up to date from the change feed
  respkv compare URL URL                list the differences between two servers

Record every change in a stream (all accept --json):
  respkv feed on [--prefix P ...] [--keep N]
                                        turn the change feed on
  respkv feed off | status | tail       discard it; list its streams; print its events

Inspect and repair:
  respkv wal dump FILE|DIR              print the write-ahead log (WAL) as text
  respkv wal salvage DIR [--accept-loss]
                                        preview or perform a lossy repair of the WAL
  respkv doctor [--dir DIR] [--port P] [--json]
                                        check the disk, limits, clock and port
  respkv version                        print the version

The probes, respkv cluster, backup, restore, import, export and feed connect with:
  [--host H] [--port P] [--user U] [--password P] [--tls --cacert FILE [--cert FILE --key FILE]]

Run respkv COMMAND --help for details; respkv server --help lists the directives.
"""

_PROBES = ("ping", "wait-ready", "healthcheck")
COMMANDS = (
    "server",
    "http",
    *_PROBES,
    "dev-cluster",
    "cluster",
    "backup",
    "restore",
    "import",
    "export",
    "compare",
    "feed",
    "wal",
    "doctor",
    "version",
    "help",
)


def main() -> int:
    """Run a command. Ctrl-C, or a closed pipe as after `| head`, terminates it silently."""
    try:
        try:
            return _dispatch(sys.argv[1:])
        finally:
            if sys.stdout is not None:
                sys.stdout.flush()  # an error during interpreter shutdown could not be caught
    except KeyboardInterrupt:
        return _die_from_signal(signal.SIGINT)
    except BrokenPipeError:
        return _die_from_signal(getattr(signal, "SIGPIPE", signal.SIGTERM))


def _die_from_signal(number: int) -> int:
    """Die from the signal as if it were uncaught, so that shell loops and `pipefail` notice."""
    signal.signal(number, signal.SIG_DFL)
    signal.raise_signal(number)
    return 128 + number  # only if the signal is blocked


def _dispatch(arguments: list[str]) -> int:
    """Run the command that `arguments` names, importing only the modules it needs."""
    command = arguments[0] if arguments else "--help"
    if command in ("--version", "-V", "-v", "version"):
        from respkv.cli.version import print_version

        print_version()
        return 0
    if command in ("--help", "-h", "help"):
        sys.stdout.write(USAGE)
        return 0
    # Redis' container image starts the server with options only.
    implies_server = command.startswith("-") or command.endswith(".conf")
    if implies_server or command in ("server", "redis-server"):
        gc.disable()  # the server schedules its own collections, and loads faster this way
        from respkv.cli.server import server

        return server(arguments if implies_server else arguments[1:])
    if command in _PROBES:
        from respkv.cli.probe import probe

        return probe(command, arguments[1:])
    if command == "dev-cluster":
        from respkv.cli.dev_cluster import dev_cluster

        return dev_cluster(arguments[1:])
    if command == "cluster":
        from respkv.cli.cluster import cluster

        return cluster(arguments[1:])
    if command == "backup":
        from respkv.cli.backup.backup import backup

        return backup(arguments[1:])
    if command == "restore":
        from respkv.cli.backup.restore import restore

        return restore(arguments[1:])
    if command == "import":
        from respkv.cli.migration.import_ import import_

        return import_(arguments[1:])
    if command == "export":
        from respkv.cli.migration.export import export

        return export(arguments[1:])
    if command == "compare":
        from respkv.cli.migration.compare import compare

        return compare(arguments[1:])
    if command == "feed":
        from respkv.cli.feed import feed

        return feed(arguments[1:])
    if command == "wal":
        from respkv.cli.wal import wal

        return wal(arguments[1:])
    if command == "http":
        from respkv.cli.http import http

        return http(arguments[1:])
    if command == "doctor":
        from respkv.cli.doctor import doctor

        return doctor(arguments[1:])
    from respkv.cli.suggestions import unknown_command

    print(f"respkv: {unknown_command(command, COMMANDS, 'respkv')}", file=sys.stderr)
    return 2
