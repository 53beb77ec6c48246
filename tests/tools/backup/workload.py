"""Writes of every data type: a fixed sample, and random ones for a recorded history."""

import random
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, suppress

from tests.harness.wait import wait_until
from tests.tools.backup.deployment import Deployment

FAR_DEADLINE_MS = 32_503_680_000_000  # the year 3000
TAGS = 8
SCRIPT = """
local member = redis.call('SPOP', KEYS[1]) or 'none'
redis.call('HSET', KEYS[2], member, redis.call('TIME')[2])
return redis.call('HINCRBYFLOAT', KEYS[2], 'sum', math.random())
"""
LIBRARY = """#!lua name=%s
redis.register_function('%s_add', function(keys) return redis.call('INCRBY', keys[1], %d) end)
"""


def write_sample(deployment: Deployment) -> None:
    """Write a few keys of every type, a function and a user."""
    deployment.run(
        "SET string value", f"SET expiring value PXAT {FAR_DEADLINE_MS}", "INCRBY counter 7",
        "SETBIT bitmap 100 1", "PFADD hll a b c", "GEOADD places 13.4 52.5 berlin",
        "HSET hash a 1 b 2", f"PEXPIREAT hash {FAR_DEADLINE_MS}", "RPUSH list a b a",
        "SADD set a b c", "SADD numbers 3 1 2", "ZADD zset -inf low 0.1 middle inf high",
        ("SET", b"", b""), ("SET", b"\0\xff\r\n", b"\xfe\0"),
        "XADD stream 1-1 a 1", "XADD stream 2-1 b 2", "XADD stream 3-1 c 3",
        "XADD emptied 5-5 a 1", "XDEL emptied 5-5",
    )  # fmt: skip
    deployment.run(
        "XGROUP CREATE stream group 0",
        "XGROUP CREATECONSUMER stream group idle",
        "XGROUP CREATE empty group $ MKSTREAM",
        key_at=2,
    )
    deployment.run("XREADGROUP GROUP group reader COUNT 2 STREAMS stream >", key_at=7)
    deployment.run("XDEL stream 1-1")  # it stays pending
    deployment.call("FUNCTION", "LOAD", LIBRARY % ("sample", "sample", 1))
    deployment.call("ACL", "SETUSER", "reader", "on", ">words", "~h*", "+@read", "(~list +lpop)")


class Workload:
    """Random writes to a few hundred keys. Any of them may fail, as when a leader is killed."""

    def __init__(self, deployment: Deployment, rng: random.Random, databases: int) -> None:
        self.commands = 0
        self._deployment = deployment
        self._rng = rng
        self._databases = databases

    def burst(self, meanwhile: Callable[[], object] = lambda: None) -> None:
        """Pipeline writes to all leaders, and call `meanwhile` while they are in flight."""
        rng, port_of, by_port = self._rng, self._deployment.router(), defaultdict(list)
        for _ in range(30):
            tag = f"{{{rng.randrange(TAGS)}}}"
            commands = self._commands(tag)
            if rng.random() < 0.15:
                commands = ["MULTI", *commands, *self._commands(tag), "EXEC"]
            if self._databases > 1:
                commands.insert(0, f"SELECT {rng.randrange(self._databases)}")
            by_port[port_of(tag)] += commands
        with ExitStack() as stack:
            clients = {at: stack.enter_context(self._deployment.connect(at)) for at in by_port}
            for port, client in clients.items():
                client.send_all(*by_port[port])
            meanwhile()
            for port, client in clients.items():
                with suppress(OSError):
                    self.commands += len(client.replies(len(by_port[port])))

    def serve_blocked_call(self) -> None:
        """Block a client on an empty list, and push the element that it then moves."""
        deployment, tag = self._deployment, f"{{{self._rng.randrange(TAGS)}}}"
        port = deployment.router()(tag)
        with deployment.connect(port) as blocked, deployment.connect(port) as pusher:
            blocked.send_all(f"BLMOVE {tag}queue {tag}taken LEFT RIGHT 1")
            with suppress(AssertionError):  # a leader that has just changed redirects the client
                wait_until(lambda: deployment.info("blocked_clients", port) != "0", seconds=1)
            pusher.call("RPUSH", f"{tag}queue", str(self.commands))
            blocked.reply()
        self.commands += 2

    def change_shared_state(self) -> None:
        """Change a function library or a user; rarely, swap or flush databases."""
        rng = self._rng
        name = f"n{rng.randrange(3)}"
        choices = [
            *[("FUNCTION", "LOAD", "REPLACE", LIBRARY % (name, name, rng.randrange(100)))] * 4,
            *[("ACL", "SETUSER", name, "on", f">{rng.randrange(3)}", f"~{name}*", "+get")] * 3,
            ("FUNCTION", "DELETE", name),
            ("ACL", "DELUSER", name),
            ("SWAPDB", "0", "1") if rng.random() < 0.7 else ("FLUSHDB",),
        ]
        with self._deployment.connect() as client:
            client.call(*rng.choice(choices))
        self.commands += 1

    def _commands(self, tag: str) -> list:
        rng = self._rng
        a, b, number = rng.randrange(20), rng.randrange(20), rng.randrange(1000)
        any_key = tag + rng.choice(["text", "count", "bits", "hash", "list", "set", "zset", "log"])
        ttl_ms = rng.choice([1, 20, 400, 3_000, 20_000, 86_400_000])
        read = f"XREADGROUP GROUP g{a % 2} c{b % 3} COUNT 2 STREAMS {tag}log >"
        return rng.choice([
            [f"APPEND {tag}text {number}", f"SETRANGE {tag}text {a} {b}"],
            [f"SET {tag}session{a} {number} PX {ttl_ms}"],
            [f"INCRBY {tag}count {number}", f"INCRBYFLOAT {tag}float 0.{number}"],
            [f"SETBIT {tag}bits {number} 1", f"BITFIELD {tag}bits INCRBY u8 {a} {b}"],
            [f"PFADD {tag}hll {number} {a}"],
            [f"HSET {tag}hash {a} {number}", f"HDEL {tag}hash {b}"],
            [f"RPUSH {tag}list {a} {b} {number}", f"LPOP {tag}list", f"LREM {tag}list 1 {a}"],
            [f"SADD {tag}set {a} m{b} {number}", f"SPOP {tag}set"],
            [f"ZADD {tag}zset {number / 7} {a} -inf {b}", f"ZINCRBY {tag}zset 0.1 {number}"],
            [f"ZPOPMAX {tag}zset", f"SORT {tag}set ALPHA STORE {tag}sorted"],
            [f"XADD {tag}log MAXLEN 6 * n {number}", f"XADD {tag}log * a {a} b {b}"],
            [f"XGROUP CREATE {tag}log g{a % 2} 0 MKSTREAM", read],
            [read, f"XAUTOCLAIM {tag}log g{b % 2} c{a % 3} 0 0 COUNT 1"],
            [("EVAL", SCRIPT, "2", f"{tag}set", f"{tag}scripted")],
            [f"FCALL n{a % 3}_add 1 {tag}count"],
            [rng.choice([f"PEXPIRE {any_key} {ttl_ms}", f"PERSIST {any_key}", f"DEL {any_key}"])],
            [rng.choice([f"COPY {any_key} {tag}copy REPLACE", f"RENAME {any_key} {tag}renamed"])],
        ])  # fmt: skip
