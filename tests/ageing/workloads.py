"""Rounds of client work, each of which leaves as much live data as the last one."""

import contextlib
import itertools
import json
import socket
import struct

from respkv.base.clock import SeededRng
from respkv.data.commands.table import BLOCKING
from tests.ageing.site import Site
from tests.data.commands.generated_calls import COMMANDS, JSON_COMMANDS, CallGenerator
from tests.harness.client import Client
from tests.harness.local_cluster import LocalNode, reset
from tests.harness.ports import listening_port
from tests.harness.wait import wait_until

_numbers = itertools.count(1)
LIMITED = "HELLO 3 AUTH limited secret"
TRACKS = "HELLO 3;CLIENT TRACKING ON"
SCRIPT = "EVAL return(redis.call('SET',KEYS[1],1)) 1 {k}a"
ACTIVITIES = (  # semicolons separate commands, and # is a new number
    "PING",
    "CLIENT SETNAME name#;SET {k}a 1;GET {k}a;INCR {k}a",
    "WATCH {k}w#;MULTI;SET {k}a 1",
    "WATCH {k}w#;MULTI;SET {k}a 1;PUBLISH c# m;INFO server;EXEC",
    "SUBSCRIBE c#;PSUBSCRIBE p#*;SSUBSCRIBE {k}s#",
    "MONITOR",
    SCRIPT,
    f"{TRACKS};GET {{k}}a;{SCRIPT}",
    f"{TRACKS} BCAST PREFIX p#",
    f"{LIMITED};{SCRIPT};GET other",
    f"{LIMITED};BZPOPMIN {{k}}q# 100",
    "BLPOP {k}q# 0",
    "BLPOP {k}q# 0.01",
    "BLMOVE {k}q# {k}a LEFT LEFT 1000;PING",
    "SET {k}a 1;XREAD BLOCK 0 STREAMS {k}q# $",
    "SET {k}a 1;WAIT 9 0;GET {k}a",
    "SET {k}a 1;WAITAOF 1 9 0",
    "DBSIZE;KEYS nothing*;SCAN 0",
    "CLIENT REPLY OFF;SET {k}a 1",
    "SET {k}a 1;QUIT",
)
LONG_REPLIES = (
    "LRANGE {k}long 0 -1;SET {k}a 1",
    "GET {k}large;" * 20 + "PING",
    "JSON.GET {k}document $..[?(@.n>0)].n",
)
ENDINGS = ("at once", "close", "reset", "half-close", "protocol error", "KILL ID", "UNBLOCK")
LONG_LOOP = "for i = 1, 5e5 do end return cjson.decode('[' .. ('1,'):rep(99) .. '1]')[1]"


def begin(client: Client, activity: str) -> Client:
    client.send_all(*activity.replace("#", str(next(_numbers))).split(";"))
    return client


def connections(site: Site, node: LocalNode, activities: tuple[str, ...] = ACTIVITIES) -> None:
    """End each activity in each way. Every second connection uses TLS."""
    node.call(*"ACL SETUSER limited on >secret ~{k}* &* +@all".split())
    for turn, ending in enumerate(ENDINGS):
        clients = {}
        for position, activity in enumerate(activities, turn):
            client = site.tls_client(node) if position % 2 else node.raw_client()
            clients[client] = client.call("CLIENT", "ID")
            begin(client, activity)
            if ending == "at once":
                client.close()
        assert node.call("SET", "{k}a", "1") == b"OK"
        for client, number in clients.items():
            with client, contextlib.suppress(OSError):
                if ending == "reset":
                    reset(client.socket)
                elif ending == "half-close":
                    client.socket.shutdown(socket.SHUT_WR)
                elif ending == "protocol error":
                    client.send_bytes(b"*1\r\n!\r\n")
                elif ending.isupper():
                    node.pipeline(f"CLIENT {ending} {number}")


def long_replies(site: Site, node: LocalNode) -> None:
    node.pipeline(
        ["RPUSH", "{k}long", *["element"] * 17_000],
        ["SET", "{k}large", bytes(100_000)],
        ["JSON.SET", "{k}document", "$", json.dumps([{"n": n} for n in range(20_000)])],
    )
    connections(site, node, LONG_REPLIES)
    node.pipeline("SORT {k}long ALPHA", "DUMP {k}long", "DEL {k}long {k}large {k}document")


def other_ports(site: Site, node: LocalNode) -> None:
    """Connect as health checks, misconfigured clients and Sentinel clients do."""
    for port in (node.port, node.bus_port, *site.ports[node].values()):
        for data in (b"", b"\x16\x03\x01", b"\x16\x03\x01\x00\x04none", b"*2\r\n$3\r\nGE"):
            with Client(port) as client:
                client.send_bytes(data)
    if port := site.ports[node].get("sentinel"):
        for client in (Client(port), site.tls_client(node, "sentinel")):
            with client:
                client.pipeline("SENTINEL MASTERS", "GET a", "AUTH a b", "SUBSCRIBE +switch-master")


def commands(site: Site, node: LocalNode) -> None:
    """Call every data command, also wrongly: alone, in a transaction, and from a script."""
    generator = CallGenerator(SeededRng(next(_numbers)), b"{k}g", json=True)
    script = ["EVAL", "return redis.call(unpack(ARGV))", "1", "{k}a"]
    with node.raw_client() as client:
        client.pipeline(*generator.setup())
        for command in (*COMMANDS, *JSON_COMMANDS):
            first, second, *others = [generator.generate(command) for _ in range(5)]
            alone = [] if command.flags & BLOCKING else others
            assert "closed" not in client.pipeline("MULTI", first, "EXEC", script + second, *alone)
        client.call("FLUSHALL")


def scripts(site: Site, node: LocalNode) -> None:
    number = next(_numbers)
    library = f"""#!lua name=library
        redis.register_function{{function_name='long', flags={{'no-writes'}},
            callback=function() local version = {number} {LONG_LOOP} end}}"""
    with node.raw_client() as client:
        assert client.call("FUNCTION", "LOAD", "REPLACE", library) == b"library"
        for keys in (["0"], ["1", "{k}a"]):
            assert client.call("FCALL_RO", "long", *keys) == 1
            for name in ("EVAL", "EVAL_RO"):
                assert client.call(name, LONG_LOOP, *keys) == 1
                for body in ("return +", "error('no')", "redis.call('NO')", "return {1, {'a'}}"):
                    client.call(name, f"{body} -- {number}", *keys)
        client.call("SET", "{k}lease", "1", "PX", "10")
        while client.call("EVAL_RO", "return redis.call('EXISTS', KEYS[1])", "1", "{k}lease") == 1:
            pass


def stopped_scripts(site: Site, node: LocalNode) -> None:
    leader = site.leader()
    for keys in (["0"], ["1", "{k}a"]):
        node.call("EVAL", "return ('x'):rep(2^30)", *keys)
        with leader.raw_client() as client:
            client.send("EVAL", "while true do end", *keys)
            wait_until(lambda: leader.call("SCRIPT", "KILL") == b"OK")
            assert "killed" in str(client.reply())
    node.call("FUNCTION", "LOAD", "#!lua name=endless\nwhile true do end")


def errors(site: Site, node: LocalNode) -> None:
    lines = (
        "UNKNOWN;CLIENT UNKNOWN;GET;SET {k}text x;INCR {k}text;LLEN {k}text;AUTH nobody wrong;"
        "EVALSHA 0 0;MULTI;SET;EXEC;EXEC;JSON.GET {k}text $[?(;SELECT 99;HELLO 9;MGET a b;GET b;"
        "CONFIG SET maxclients x;CONFIG SET hz;ACL SETUSER a ?;RESTORE {k}r 0 x;FCALL none 0;"
        "FUNCTION LOAD x;FUNCTION RESTORE x;SCRIPT LOAD +;RESPKV.ONCE a x INCR {k}text;"
        "RESPKV.ONCE a 1 INCR {k}text;RESPKV.MEMBERS DRAIN x;CONFIG REWRITE;ACL LOAD;"
        "CONFIG SET maxmemory 1;SET {k}a 1;MULTI;SET {k}a 1;EXEC;"
        f"{SCRIPT};CONFIG SET maxmemory 0"
    )
    with node.raw_client() as client:
        for line in lines.split(";"):
            assert client.pipeline(line) != ["closed"]


def administration(site: Site, node: LocalNode) -> None:
    other = next(each for each in site.cluster.nodes if each is not node)
    lines = (
        "INFO everything;CLIENT LIST;CONFIG GET *;COMMAND DOCS GET;COMMAND INFO SET;ACL LIST;ACL LOG;"
        "SLOWLOG GET;LATENCY DOCTOR;MEMORY STATS;MEMORY DOCTOR;CLUSTER SHARDS;CLUSTER NODES;ROLE;"
        "RESPKV.MEMBERS LIST;PUBSUB CHANNELS;FUNCTION DUMP;FUNCTION STATS;SCRIPT FLUSH;RANDOMKEY;"
        "RESPKV.FEED ON;CLIENT PAUSE 10 WRITE;SET {k}a 1;RESPKV.FEED OFF;SAVE;CONFIG RESETSTAT;"
        "CONFIG SET tls-auth-clients no;ACL SETUSER passing on;ACL DELUSER passing;"
        f"MIGRATE 127.0.0.1 {site.ports[other]['tls']} {{k}}a 0 1000 COPY;"
        f"MIGRATE 127.0.0.1 {listening_port()} {{k}}a 0 1000;SWAPDB 0 1;FLUSHALL;RESET"
    )
    with node.raw_client() as client:
        for line in lines.split(";"):
            assert client.pipeline(line) != ["closed"]


def search(site: Site, node: LocalNode) -> None:
    schema = "t TEXT g TAG n NUMERIC SORTABLE v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
    vector = struct.pack("f", 1)
    node.pipeline(
        f"FT.CREATE index PREFIX 1 {{k}}doc SCHEMA {schema}",
        *[["HSET", f"{{k}}doc{n}", "t", "tea", "g", "a", "n", n, "v", vector] for n in "123x"],
        ["FT.SEARCH", "index", "(te* | %tee%) @g:{a} -@n:[1 1]", "SORTBY", "n"],
        ["FT.SEARCH", "index", "*=>[KNN 2 @v $v]", "PARAMS", "2", "v", vector, "DIALECT", "2"],
        "FT.AGGREGATE index * APPLY @n+1 AS m GROUPBY 1 @m REDUCE SUM 1 @n",
        "FT.SEARCH index (",
        "FT.INFO index",
    )
    node.pipeline("FT.DROPINDEX index DD")


def busy_clients(site: Site) -> contextlib.ExitStack:
    """Begin every activity on every node, with TLS; return a context that closes the clients."""
    clients = contextlib.ExitStack()
    for node, activity in itertools.product(site.cluster.running(), ACTIVITIES):
        if activity != "MONITOR":  # its unread output would grow
            clients.enter_context(begin(site.tls_client(node), activity))
    return clients
