"""A client of a deployment in any mode, which reads everything that a restore must bring back."""

from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass

from hiredis import ReplyError

from respkv.data.keyspace.slots import slot_of
from tests.harness.client import Client
from tests.harness.wait import wait_until

_READS = {
    b"string": ("GET",),
    b"hash": ("HGETALL",),
    b"list": ("LRANGE", "0", "-1"),
    b"set": ("SMEMBERS",),
    b"zset": ("ZRANGE", "0", "-1", "WITHSCORES"),
}


@dataclass
class State:
    """What clients see. Times are Unix milliseconds."""

    keys: dict  # (database, key): (type, value, deadline or None)
    functions: list
    users: list


class Deployment:
    """Talks to `servers`, one or more `ServerProcess`. Each request uses new connections."""

    def __init__(self, *servers):
        self.servers = servers
        self.login = ()  # the arguments of AUTH

    @property
    def ports(self):
        """The ports of the running nodes."""
        return [each.port for each in self.servers if each.process.poll() is None]

    @property
    def port(self):
        """The port of a running node."""
        return self.ports[0]

    def connect(self, port=None, db=0):
        """Return a connection to a node."""
        client = Client(port or self.port)
        if self.login:
            assert client.call("AUTH", *self.login) == b"OK"
        if db:
            assert client.call("SELECT", str(db)) == b"OK"
        return client

    def call(self, *argv, port=None):
        """Run a command without keys, which must succeed."""
        with self.connect(port) as client:
            return _checked([client.call(*argv)])[0]

    def info(self, field, port=None):
        """Return a field of INFO."""
        lines = self.call("INFO", port=port).decode().splitlines()
        return next(line.partition(":")[2] for line in lines if line.startswith(f"{field}:"))

    def router(self):
        """Return a function that gives the port of a key's leader."""
        with self.connect() as client:
            ranges, port = client.call("CLUSTER", "SLOTS"), self.port
        if isinstance(ranges, ReplyError):
            return lambda _: port

        def port_of(key):
            slot = slot_of(key.encode() if isinstance(key, str) else key)
            return next((at[1] for first, last, at, *_ in ranges if first <= slot <= last), port)

        return port_of

    def run(self, *commands, db=0, key_at=1):
        """Pipeline commands, which must succeed, to their leaders; a string is split at spaces."""
        argvs = [each.split() if isinstance(each, str) else each for each in commands]
        port_of, numbers, replies = self.router(), defaultdict(list), {}
        for number, argv in enumerate(argvs):
            numbers[port_of(argv[key_at])].append(number)
        for port, own in numbers.items():
            with self.connect(port, db) as client:
                replies.update(zip(own, client.pipeline(*[argvs[at] for at in own]), strict=True))
        return _checked([replies[number] for number in range(len(argvs))])

    def clear(self):
        """Delete all keys, functions and added users."""
        self.call("FLUSHALL")
        self.call("FUNCTION", "FLUSH")
        users = [name for name in self.call("ACL", "USERS") if name != b"default"]
        if users:
            self.call("ACL", "DELUSER", *users)

    def all_keys(self):
        """Return the (database, key) of all keys."""
        found = set()
        for port in self.ports:
            lines = self.call("INFO", "keyspace", port=port).decode().splitlines()
            listed = [int(line[2:].partition(":")[0]) for line in lines if line.startswith("db")]
            for db in {0, *listed}:  # INFO omits a share of KEYS that another node leads
                with self.connect(port, db) as client:
                    found |= {(db, key) for key in _checked([client.call("KEYS", "*")])[0]}
        return found

    def state(self, shift_ms=0):
        """Read everything, with `shift_ms` subtracted from all times. Waits out a failover."""
        found, errors = [], []

        def is_read():
            try:
                found.append(self._state(shift_ms))
            except ReplyError as error:
                errors.append(error)
            return found

        wait_until(is_read, lambda: str(errors[-1]))
        return found[0]

    def _state(self, shift_ms):
        by_db, keys = defaultdict(list), {}
        for db, key in self.all_keys():
            by_db[db].append(key)
        for db, names in by_db.items():
            types = self.run(*[("TYPE", key) for key in names], db=db)
            typed = [pair for pair in zip(names, types, strict=True) if pair[1] != b"none"]
            values = {}
            for key, kind in typed:
                if kind == b"stream":
                    with suppress(_Expired):
                        values[key] = self._stream(db, key, shift_ms)
            plain = [(key, *_READS[kind]) for key, kind in typed if kind != b"stream"]
            replies = self.run(*[(name, key, *more) for key, name, *more in plain], db=db)
            values.update(zip([each[0] for each in plain], replies, strict=True))
            deadlines = self.run(*[("PEXPIRETIME", key) for key, _ in typed], db=db)
            for (key, kind), deadline in zip(typed, deadlines, strict=True):
                if deadline != -2:
                    deadline = None if deadline == -1 else deadline - shift_ms
                    keys[db, key] = kind, _unordered(kind, values[key]), deadline
        libraries = map(_pairs, self.call("FUNCTION", "LIST", "WITHCODE"))
        functions = sorted([each[b"library_code"] for each in libraries])
        return State(keys, functions, sorted(self.call("ACL", "LIST")))

    def _stream(self, db, key, shift_ms):
        try:
            (reply,) = self.run(("XINFO", "STREAM", key, "FULL", "COUNT", "0"), db=db, key_at=2)
        except ReplyError as error:
            raise _Expired if "no such key" in str(error) else error from None
        stream = {name: each for name, each in _pairs(reply).items() if b"radix" not in name}
        stream[b"groups"] = list(map(_pairs, stream[b"groups"]))
        for group in stream[b"groups"]:
            group[b"consumers"] = list(map(_pairs, group[b"consumers"]))
            for holder in (group, *group[b"consumers"]):
                for pending in holder[b"pending"]:
                    pending[-2] -= shift_ms if pending[-2] else 0  # 0: released by XNACK
            for consumer in group[b"consumers"]:
                consumer[b"seen-time"] -= shift_ms
                if consumer[b"active-time"] != -1:
                    consumer[b"active-time"] -= shift_ms
        return stream


class _Expired(Exception):
    """A key has expired since its type was read."""


def _checked(replies):
    for reply in replies:
        if isinstance(reply, ReplyError):
            raise reply
    return replies


def _pairs(items):
    return dict(zip(items[::2], items[1::2], strict=True))


def _unordered(kind, value):
    """Drop the order of a hash or a set, which Redis does not promise."""
    return _pairs(value) if kind == b"hash" else set(value) if kind == b"set" else value
