"""For each reason to wait, how a client comes to wait for it. Every such wait ends by itself.

A scenario prepares the node, and returns any commands for the middle of the client's pipeline.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import permutations

from respkv.replication.replica.execution.undo import traits_of
from tests.harness.client import Client, Command
from tests.server.node.frontend.placements import PLACEMENTS
from tests.server.node.waiting.stage import KEY, Stage, server_end

REPLICATED = ("leader", "lease", "follower")
SHARDED = ("cluster", "cluster-lease")
UNSHARDED = ("standalone", *REPLICATED)
WITH_PEERS = (*REPLICATED, *SHARDED)
SECONDS = 0.2  # of a wait whose length a scenario chooses
LATE = ("--late-write-ms", "100")


@dataclass
class Scenario:
    reason: str
    placements: Sequence[str]
    prepare: Callable[[Stage, Client], list[Command] | None]
    options: Sequence[str]


SCENARIOS: dict[str, Scenario] = {}


def scenario(reason, placements=PLACEMENTS, options=()):
    def register(prepare):
        SCENARIOS[prepare.__name__] = Scenario(reason, placements, prepare, options)
        return prepare

    return register


def hang_disks(stage, seconds=SECONDS):
    for node in stage.cluster.nodes:
        node.hang_disk(seconds)


def stop_reading(stage, client, unread_bytes):
    """Act as a transport whose buffer is full; the simulated network has no backpressure."""
    end = server_end(client)

    def drain():
        del end.get_write_buffer_size
        if not end.is_closing():
            end._protocol.resume_writing()

    end.get_write_buffer_size = lambda: unread_bytes
    end._protocol.pause_writing()
    stage.after(SECONDS, drain)


def documents(count):
    return [f"HSET {{t}}doc:{number} text word{number}" for number in range(count)]


def create_index(stage):
    stage.operator.call(*"FT.CREATE docs PREFIX 1 {t}doc: SCHEMA text TEXT".split())
    stage.run("FT.SEARCH docs word")


@scenario("read-ahead", WITH_PEERS, LATE)
def full_socket_after_a_freeze(stage, client):
    stage.node.pause()
    stage.world.after(300_000, stage.node.resume)
    return [["ECHO", "x" * 17_000]]


@scenario("admission")
def full_round(stage, client):
    hang_disks(stage)
    stage.send_aside(*["INCR {t}busy"] * 40)
    stage.after(0, stage.machine.node.admission.note_behind)


@scenario("disk-read", options=("--cache-memory", "0"))
def cold_values(stage, client):
    """A quarter of the reads miss the simulated page cache."""
    groups = [[f"{{t}}{group}{number}" for number in range(70)] for group in "abc"]
    stage.run(*[f"MSETNX {' x '.join(keys)} x" for keys in groups], "SAVE")
    stage.cluster.advance(SECONDS)
    return [["MGET", *keys] for keys in groups]


@scenario("earlier-replies")
def command_after_replies(stage, client):
    return ["HELLO 2"]


@scenario("acl", ("leader", "follower", "cluster"))  # a lease confirms the ACL at once
def restricted_user(stage, client):
    stage.run("ACL SETUSER app on nopass ~{t}* +@all")
    assert client.call("AUTH", "app", "") == b"OK"
    return ["CONFIG GET port"]


@scenario("peers", REPLICATED)
def broadcast(stage, client):
    return ["SCRIPT EXISTS " + "0" * 40]


@scenario("index-backlog", UNSHARDED)
def lagging_index(stage, client):
    create_index(stage)
    stage.send_aside(*documents(12))
    stage.until(lambda: stage.machine.node.throttles_indexed)


@scenario("slow-reader")
def unread_replies(stage, client):
    stage.run("SET {t}large " + "x" * 5000)
    stop_reading(stage, client, 8 << 20)
    return ["GET {t}large"]


@scenario("maintenance")
def last_save(stage, client):
    """Begin the pause as SHUTDOWN SAVE does, which itself needs a real process."""
    pause_ms = round(1000 * SECONDS)
    stage.after(0, lambda: stage.machine.node.pauses.stop.begin(pause_ms, everything=False))


@scenario("client-pause", options=LATE)
def paused_writes(stage, client):
    stage.run("CLIENT PAUSE 300 WRITE")


@scenario("undone-script", options=LATE)
def script_after_an_undo(stage, client):
    call = "EVAL return(1) 1 {t}key"
    stage.machine.node.undo_pause.add(70, traits_of(call.encode().split()))
    return [call]


@scenario("room")
def large_writes_in_flight(stage, client):
    hang_disks(stage)
    stage.machine.storage.pending_bytes_max = 4000
    for _ in range(2):
        stage.send_aside("SET {t}large " + "x" * 3950)


@scenario("long-reply")
def streamed_reply(stage, client):
    stage.run("SADD {t}set item")
    stop_reading(stage, client, 1 << 20)
    client.send_all("SRANDMEMBER {t}set -30000")
    stage.cluster.advance(0.05)


@scenario("blocked")
def empty_list(stage, client):
    return [f"BLPOP {{t}}empty {SECONDS}"]


@scenario("replication", WITH_PEERS)
def lagging_replica(stage, client):
    others = stage.cluster.nodes if stage.cluster.is_sharded else stage.cluster.followers()
    next(node for node in others if node is not stage.node).hang_disk(SECONDS)
    return ["WAIT 2 0"]


@scenario("messages", ("leader", "follower"), ("--notify-keyspace-events", "KEA"))
def last_subscription(stage, client):
    client.pipeline("HELLO 3", "SUBSCRIBE news", "SUBSCRIBE __keyevent@0__:del")
    # A leader waits only for entries that a follower may commit first; a lease rules those out.
    for follower in stage.cluster.followers():
        stage.cluster.delay(stage.cluster.leader(), follower, 0.03)
    write = partial(follower.call, "HINCRBY", KEY, "other", "1")
    stage.world.after(15_000, lambda: stage.cluster.spawn(write))
    return ["UNSUBSCRIBE news"]


@scenario("search", UNSHARDED)
def new_index(stage, client):
    stage.operator.call("FT.DROPINDEX", "docs")
    stage.run(*documents(30), "FT.CREATE docs PREFIX 1 {t}doc: SCHEMA text TEXT")
    return ["FT.SEARCH docs word"]


@scenario("command")
def save(stage, client):
    return ["SAVE"]


@scenario("long-write", UNSHARDED)
def dropped_documents(stage, client):
    stage.run(*[f"HSET old:{number} text word" for number in range(20)])
    stage.run("FT.CREATE old PREFIX 1 old: SCHEMA text TEXT", "FT.SEARCH old word")
    return ["FT.DROPINDEX old DD"]


@scenario("transaction")
def transaction_that_runs_alone(stage, client):
    return ["MULTI", "HELLO 2", "INCR {t}other", "EXEC"]


@scenario(
    "leader",
    SHARDED,
    ("--cluster-partitions", "1", "--cluster-hold-ms", "5000", "--late-write-ms", "0"),
)
def election(stage, client):
    """Only the node can win: it has the longest log, and its peers do not hear each other."""
    cluster = stage.cluster
    for link in permutations([node for node in cluster.nodes if node is not stage.node]):
        cluster.stall(*link, 1000)
    cluster.cut(stage.node)
    stage.send_aside("INCR {t}other")
    stage.until(lambda: not stage.machine.led)
    cluster.heal(settle=False)


@scenario("all-partitions", SHARDED)
def count_of_keys(stage, client):
    return ["DBSIZE"]


@scenario("script", SHARDED)
def slow_script_without_keys(stage, client):
    return [["EVAL", "for i = 1, 2000000 do end", "0"]]
