"""Sends every command to an interpreted and a compiled server, and compares their replies.

`python -m tests.compare_calls` replays the calls that tests send to redis-server. It fails if
replies differ, or if a command has only ever returned errors.
"""

# ruff: noqa: E402
from tests.tiers.compiled import import_source

import_source()  # the modules with the cases import the simulator

import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Final

import hiredis

import respkv.server.daemon.commands  # noqa: F401  (declares the commands of connections as well)
from respkv.base.errors import CommandError
from respkv.data.commands.table import INTERNAL, TABLE, resolve
from tests.data.commands.cases import command_cases, session_scripts
from tests.data.commands.comparison import comparable
from tests.data.commands.reference import Argv, Server, split
from tests.data.commands.sessions import replies
from tests.harness.client import BytesClient
from tests.harness.local_cluster import LocalCluster, LocalNode
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.server.node.clients.test_long_scripts import FOR_EVER, begin
from tests.server.node.sessions import SCRIPTS, play

Compared = Iterator[tuple[Argv, object, object]]  # a call, and the reply of each build

OPTIONS: Final = """
appendfsync no
busy-reply-threshold 100
enable-debug-command yes
"""

# Commands that the replayed tests omit, or call only with invalid arguments.
OTHER_CALLS: Final = """
    ACL CAT
    ACL LOAD
    ACL LOG 0
    ACL SAVE
    FAILOVER
    FUNCTION KILL
    FUNCTION STATS
    HOTKEYS HELP
    HOTKEYS START METRICS 2 CPU NET
    GET hot
    HOTKEYS STOP
    HOTKEYS GET
    HOTKEYS RESET
    LATENCY DOCTOR
    LATENCY GRAPH command
    MODULE LIST
    MODULE LOAD x
    MODULE LOADEX x
    MODULE UNLOAD x
    PSYNC ? -1
    REPLCONF x y
    SYNC
    BGSAVE
    CLIENT NO-TOUCH on
    COMMANDLOG HELP
    WAITAOF 1 0 0
    CLIENT SETINFO LIB-NAME x
    COMMAND COUNT
    COMMAND HELP
    CONFIG RESETSTAT
    DEBUG POPULATE 10
    DEBUG DIGEST
    SCRIPT LOAD "return 1"
    SCRIPT EXISTS e0e1f9fabfc9d4800c877a703b823ac0578ff8db
    EVALSHA e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0
    EVALSHA_RO e0e1f9fabfc9d4800c877a703b823ac0578ff8db 0
    SCRIPT DEBUG NO
    SCRIPT HELP
    MEMORY DOCTOR
    MEMORY HELP
    MEMORY MALLOC-STATS
    MEMORY PURGE
    MEMORY STATS
    PFSELFTEST
    LASTSAVE
    ROLE
    TIME
    XADD x 1-1 a 1
    XGROUP CREATE x g 0
    XREADGROUP GROUP g c STREAMS x >
    XINFO CONSUMERS x g
    FT.CREATE h PREFIX 1 h: SCHEMA s TEXT v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2
    HSET h:1 s running v 0000
    FT.HYBRID h SEARCH run VSIM @v $v PARAMS 2 v 1111
    FT.DROPINDEX h DD
"""
MODULE_CALLS: Final = """
    FT.CREATE i ON JSON PREFIX 1 j SCHEMA $.s AS s TEXT $.n AS n NUMERIC
    JSON.SET j $ '{"a":[1,2.5,null],"n":3,"s":"running","b":true}'
    JSON.MSET j $.o {} j2 $ '{"s":"runs","n":1e3}'
    JSON.MERGE j $.o '{"k":18446744073709551615}'
    JSON.ARRAPPEND j $.a 4
    JSON.ARRINSERT j $.a 1 5
    JSON.ARRINDEX j $.a 2.5
    JSON.ARRLEN j $.a
    JSON.ARRPOP j $.a
    JSON.ARRTRIM j $.a 1 2
    JSON.NUMINCRBY j $.n 1
    JSON.NUMMULTBY j $.n 1.5
    JSON.NUMPOWBY j $.n 2
    JSON.OBJKEYS j
    JSON.OBJLEN j
    JSON.STRAPPEND j $.s '" shoes"'
    JSON.STRLEN j $.s
    JSON.TOGGLE j $.b
    JSON.TYPE j $..*
    JSON.RESP j
    JSON.DEBUG HELP
    JSON.DEBUG MEMORY j
    FT.SEARCH i "run @n:[0 +inf]" WITHSCORES
    JSON.CLEAR j $.a
    JSON.DEL j $.b
    JSON.FORGET j $.n
    JSON.GET j
    JSON.MGET j j2 $.s
    LOLWUT
    BF.RESERVE f 0.001 2 EXPANSION 3
    BF.ADD f a
    BF.MADD f a b c
    BF.INSERT f ITEMS a-longer-item
    BF.EXISTS f a
    BF.MEXISTS f b z
    BF.CARD f
    BF.INFO f
    BF.DEBUG f
    BF.LOADCHUNK f 2 x
    BF.SCANDUMP f 1
    FT.INFO i
    FT.AGGREGATE i * GROUPBY 1 @s REDUCE SUM 1 @n AS sum
    FT.CURSOR READ i 1
    FT.ALTER i SCHEMA ADD $.t AS t TAG
    FT._LIST
    RESPKV.INDEXES
    FT.DROPINDEX i DD
"""
CLUSTER_CALLS: Final = """
    CLUSTER ADDSLOTS 1
    CLUSTER ADDSLOTSRANGE 1 2
    CLUSTER BUMPEPOCH
    CLUSTER COUNT-FAILURE-REPORTS $ID
    CLUSTER COUNTKEYSINSLOT 1
    CLUSTER DELSLOTS 1
    CLUSTER DELSLOTSRANGE 1 2
    CLUSTER FLUSHSLOTS
    CLUSTER FORGET $ID
    CLUSTER GETKEYSINSLOT 1 1
    CLUSTER HELP
    CLUSTER INFO
    CLUSTER KEYSLOT k
    CLUSTER LINKS
    CLUSTER MEET 127.0.0.1 $PORT
    CLUSTER MYID
    CLUSTER MYSHARDID
    CLUSTER SLOT-STATS ORDERBY key-count LIMIT 1
    CLUSTERSCAN 0
    CLUSTER NODES
    CLUSTER REPLICAS $ID
    CLUSTER REPLICATE $ID
    CLUSTER RESET
    CLUSTER SAVECONFIG
    CLUSTER SET-CONFIG-EPOCH 1
    CLUSTER SETSLOT 1 STABLE
    CLUSTER SHARDS
    CLUSTER SLAVES $ID
    CLUSTER SLOTS
    READONLY
    READWRITE
    ASKING
    CLUSTER FAILOVER
"""
NEW_NODE_CALLS: Final = ("CLUSTER ADDSLOTS 1", "CLUSTER ADDSLOTSRANGE 2 3", "CLUSTER RESET")

REFUSALS: Final = (
    b"Cursor not found",  # its IDs are random, so no fixed call can name one
    *(b" is not supported: ", b"only 2 nodes would remain for a replication factor of 3"),
    b"modules are not supported",
    *(b"FAILOVER requires connected replicas", b"a Redis replica cannot follow this server"),
    *(b"No scripts in execution right now", b"No samples available for event"),
)


class Build:
    """A server of one build, with connections to it."""

    def __init__(self, directory: Path, is_interpreted: bool) -> None:
        directory.mkdir()
        self.path = directory / "respkv.sock"
        file = directory / "respkv.conf"  # CONFIG REWRITE needs one
        users = directory / "users.acl"
        users.touch()
        file.write_text(f"unixsocket {self.path}\naclfile {users}\n{OPTIONS}")
        self.process = ServerProcess(directory / "data", program=("respkv", "server", str(file)))
        self.process.is_interpreted = is_interpreted
        self.process.start()
        self.server = Server(self.path)

    def close(self) -> None:
        """Stop the server, and print its log if it has failed."""
        if self.process.process.poll():
            print(self.process.log.read_text())
        self.server.close()
        self.process.__exit__()

    def is_compiled(self) -> bool:
        """Return whether the running server has loaded compiled modules."""
        return "__mypyc." in Path(f"/proc/{self.process.process.pid}/maps").read_text()


def data_calls(one: Server, other: Server) -> Compared:
    """Replay the cases of the data command tests, alternating between RESP2 and RESP3."""
    for number, (_, lines) in enumerate([*command_cases(), *[("", MODULE_CALLS)] * 2]):
        resp = 2 + number % 2
        one.clear()
        other.clear()
        for line in lines.strip().splitlines():
            argv = split(line)
            reply, others = one.call(argv, resp), other.call(argv, resp)
            if reply == others:
                yield argv, reply, others
            else:  # the difference may be only an unspecified order
                yield argv, comparable(argv, reply, resp), comparable(argv, others, resp)


def sessions(one: Server, other: Server) -> Compared:
    """Replay the scripts that interleave several connections."""
    for number, (_, script) in enumerate(session_scripts()):
        one.clear()
        other.clear()
        for line, (reply, others) in replies(script, 2 + number % 2, one, other):
            yield split(line[2:]) if line[1] == ":" else [line.encode()], reply, others


def node_scripts(one: Path, other: Path) -> Compared:
    """Replay the scripts for the node's own commands."""
    for number, script in enumerate(SCRIPTS):
        played = [play(partial(BytesClient, path), script, 2 + number % 2) for path in (one, other)]
        for (line, reply), (_, others) in zip(*played, strict=True):
            yield split(line.partition("> ")[2]), reply, others


def other_calls(one: Build, other: Build) -> Compared:
    """Send the remaining commands; the last one shuts both servers down."""
    for line in OTHER_CALLS.strip().splitlines():
        argv = split(line)
        yield argv, normalized(one.server.call(argv)), normalized(other.server.call(argv))
    password = [b"ACL", b"GENPASS"]
    yield password, len(one.server.call(password)), len(other.server.call(password))
    yield [b"BGREWRITEAOF"], rewrite(one), rewrite(other)
    yield [b"MONITOR"], monitor(one), monitor(other)
    yield [b"MIGRATE", *[b""] * 5], migrate(one, other), migrate(other, one)
    yield [b"SCRIPT", b"KILL"], kill_script(one), kill_script(other)
    yield [b"SHUTDOWN"], shut_down(one), shut_down(other)


def rewrite(build: Build) -> bytes:
    """Return the reply to BGREWRITEAOF; whether it has to wait for a checkpoint is chance."""
    while b"in progress" in (reply := build.server.call([b"BGREWRITEAOF"])):
        time.sleep(0.05)
    return reply.replace(b"scheduled", b"started")


def monitor(build: Build) -> bytes:
    """Return the reply to MONITOR, on a separate connection."""
    with BytesClient(build.path) as connection:
        return connection.call([b"MONITOR"])


def migrate(source: Build, target: Build) -> bytes:
    """Return the reply to MIGRATE, followed by the migrated value."""
    source.server.call([b"SET", b"k", b"v"])
    port = b"%d" % target.process.port
    reply = source.server.call([b"MIGRATE", b"127.0.0.1", port, b"k", b"0", b"5000"])
    return reply + target.server.call([b"GETDEL", b"k"])


def kill_script(build: Build) -> bytes:
    """Return the reply to SCRIPT KILL, followed by the killed script's reply."""
    with closing(begin(build.server, FOR_EVER)) as script:
        return build.server.call([b"SCRIPT", b"KILL"]) + script.reply()


def shut_down(build: Build) -> bytes:
    """Return the (empty) reply to SHUTDOWN, followed by the exit code."""
    return build.server.call([b"SHUTDOWN"]) + b"%d" % build.process.process.wait(
        WAIT_TIMEOUT_SECONDS
    )


def cluster_calls(local_cluster: LocalCluster) -> Compared:
    """Send cluster commands to two nodes, retrying while they disagree on the leaders."""
    one, other = map(scan_own_slot, local_cluster.nodes[:2])
    yield [b"CLUSTERSCAN", b"0"], one, other
    third = local_cluster.nodes[2].call("CLUSTER", "MYID").decode()
    for line in CLUSTER_CALLS.strip().splitlines():
        argv = split(line.replace("$ID", third).replace("$PORT", f"{local_cluster.nodes[2].port}"))
        for _ in range(int(WAIT_TIMEOUT_SECONDS / 0.1)):
            reply, others = [normalized(node.call(*argv)) for node in local_cluster.nodes[:2]]
            if reply == others:
                break
            time.sleep(0.1)
        yield argv, reply, others


def new_node_calls(directory: Path) -> Compared:
    """Send the commands that only a node without a cluster accepts."""
    one, other = [ServerProcess(directory / name, "--cluster-enabled", "yes") for name in "ab"]
    one.is_interpreted = True
    with one, other, BytesClient(one.port) as first, BytesClient(other.port) as second:
        for argv in map(split, NEW_NODE_CALLS):
            yield argv, first.call(argv), second.call(argv)


def scan_own_slot(node: LocalNode) -> object:
    """Return the reply to a CLUSTERSCAN of a slot that the node leads."""
    [[slot, _]] = node.call("CLUSTER", "SLOT-STATS", "ORDERBY", "key-count", "LIMIT", "1")
    cursor, _ = node.call("CLUSTERSCAN", "0", "SLOT", str(slot))
    return node.call("CLUSTERSCAN", cursor, "SLOT", str(slot))


def normalized(reply: object) -> object:
    """Return a reply's sorted words without numbers, node ids and "myself"; errors stay as is."""
    if isinstance(reply, hiredis.ReplyError):
        return b"-" + str(reply).encode()
    if isinstance(reply, bytes) and reply.startswith(b"-"):
        return reply
    text = re.sub(r"\b[0-9a-f]{40}\b", "ID", str(reply)).replace("myself,", "")
    return sorted(re.sub(r"[0-9]+(\.[0-9]+)?", "N", text).split())


def is_answer(reply: object) -> bool:
    """Return whether a command succeeded, or gave one of the refusals that are expected of it."""
    if not isinstance(reply, bytes) or any(text in reply for text in REFUSALS):
        return True
    return not reply.startswith((b"-", b"+QUEUED"))


def commands() -> set[bytes]:
    """Return the names of all commands and subcommands that clients may call."""
    declared = [part for one in TABLE.values() for part in one.subcommands.values() or [one]]
    return {one.name for one in declared if not one.flags & INTERNAL}


class Findings:
    """The commands that both builds have answered, and the number of differing replies."""

    def __init__(self) -> None:
        self.answered: set[bytes] = set()
        self.calls = self.different = 0

    def record(self, compared: Compared) -> None:
        """Compare replies, and print those that differ."""
        for argv, reply, others in compared:
            self.calls += 1
            if reply != others:
                self.different += 1
                print(f"{argv}\n    {reply!r:.500}\n    {others!r:.500}")
            elif is_answer(reply):
                with suppress(CommandError):
                    self.answered.add(resolve(argv).name)


def main() -> int:
    """Print differing replies and unanswered commands; return 1 if there are any."""
    began = time.monotonic()
    findings = Findings()
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        with (
            closing(Build(directory / "one", is_interpreted=True)) as one,
            closing(Build(directory / "other", is_interpreted=False)) as other,
        ):
            if one.is_compiled() == other.is_compiled():
                raise SystemExit("nothing is compiled here: run python -m tests.tiers.compiled")
            findings.record(data_calls(one.server, other.server))
            findings.record(sessions(one.server, other.server))
            findings.record(node_scripts(one.path, other.path))
            findings.record(other_calls(one, other))
        findings.record(new_node_calls(directory))
        local_cluster = LocalCluster(directory)
        local_cluster.nodes[0].is_interpreted = True
        with local_cluster:
            findings.record(cluster_calls(local_cluster))
    missing = commands() - findings.answered
    print(
        f"{findings.calls} calls of {len(commands())} commands in {time.monotonic() - began:.0f} s"
    )
    print(f"{findings.different} replies differ; never answered: {sorted(missing)}")
    return 1 if findings.different or missing else 0


if __name__ == "__main__":
    sys.exit(main())
