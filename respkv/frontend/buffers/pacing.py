"""Divides a pipeline whose replies are large, so that they are produced as fast as they are read.

A read that has been submitted cannot be taken back, and may be answered turns later. So the size of
its reply is estimated beforehand, from the cache and the index. The estimate decides only when a
command runs, and never its result.
"""

from typing import Final

from respkv.commands.table import MAY_STORE, READONLY, SCRIPT, WRITE, lookup
from respkv.keyspace.database import Database
from respkv.keyspace.slots import slot_of
from respkv.keyspace.types.hash import Hash
from respkv.node.routing.router import ClusterRouter
from respkv.replica.pipeline import COMMANDS_MAX
from respkv.replica.replica import Replica
from respkv.wire.run import Argv, Run

PART_BYTES: Final = 2 << 20  # estimated replies to a client's commands in flight
UNREAD_BYTES_MAX: Final = 4 << 20  # with more unsent output, further reads wait
LARGE_REPLY_BYTES: Final = 4 << 10
SAMPLE_INTERVAL: Final = 11  # commands; a prime, so that it meets each one of a repeated group
DISCOUNT_STEP: Final = 16
DISCOUNT_MAX: Final = 1 << 24

_EFFECTS: Final = READONLY | WRITE | MAY_STORE | SCRIPT
_WHOLE: Final = 1  # the reply is the value of the first argument
_EACH: Final = 2  # of every argument
_SOME: Final = 3  # an unknown share of the first argument's value
_SCRIPT: Final = 4  # likewise, of a script's first key
_FIELDS: Final = 5  # like `_SOME`, with one element of a hash for each further argument
_KINDS: Final[dict[bytes, int]] = {
    **dict.fromkeys(b"DUMP GET GETDEL GETEX GETSET HGETALL HVALS SMEMBERS".split(), _WHOLE),
    **dict.fromkeys(b"JSON.MGET MGET SUNION".split(), _EACH),
    **dict.fromkeys(b"HGET HMGET".split(), _FIELDS),
    **dict.fromkeys(
        b"GETRANGE HKEYS HRANDFIELD HSCAN JSON.GET LINDEX LPOP LRANGE RPOP SDIFF SINTER "
        b"SORT SORT_RO SRANDMEMBER SSCAN SUBSTR XRANGE XREVRANGE ZRANDMEMBER ZRANGE ZRANGEBYLEX "
        b"ZRANGEBYSCORE ZREVRANGE ZREVRANGEBYLEX ZREVRANGEBYSCORE ZSCAN".split(),
        _SOME,
    ),
    **dict.fromkeys(b"EVAL EVALSHA EVALSHA_RO EVAL_RO FCALL FCALL_RO".split(), _SCRIPT),
}


class Pacer:
    """One connection's estimates. Until a sampled reply is large, it examines only samples."""

    def __init__(self) -> None:
        self.is_active = False  # every request is examined
        self.is_dividing = False  # the next requests are the rest of a long pipeline
        self._until_sample = 0
        self._expected_bytes = 0  # since the client was last idle
        self._sent_before = 0  # its output until then
        self._written_bytes = 0  # a large write that may be in flight, and so is not visible yet
        self._discount = 1  # divides a value's size where the reply is only a share of it

    def sample(self, router: Replica | ClusterRouter, db: int, runs: list[Run]) -> bool:
        """Return whether these requests must go through `first_excess`."""
        if self.is_active:
            return True
        at = self._until_sample
        for argvs, raw in runs:
            if len(raw) >= LARGE_REPLY_BYTES * len(argvs):
                self._written_bytes = len(raw) // len(argvs)
            elif len(argvs[0]) == 2 and len(argvs[0][0]) == 6:
                db = _selected(argvs[-1], db)
            while at < len(argvs):
                if self._reply_bytes(router, db, argvs[at]) >= LARGE_REPLY_BYTES:
                    return True
                at += SAMPLE_INTERVAL
            at -= len(argvs)
        self._until_sample = at
        return False

    def note_answered(self, sent_bytes: int) -> None:
        """Correct the estimates by the output so far; call it while nothing is in flight."""
        actual = sent_bytes - self._sent_before
        if self._expected_bytes > max(DISCOUNT_STEP * actual, PART_BYTES // 2):
            self._discount = min(self._discount * DISCOUNT_STEP, DISCOUNT_MAX)
        elif actual > 2 * max(PART_BYTES, self._expected_bytes):
            self._discount = 1
        self._expected_bytes, self._written_bytes, self._sent_before = 0, 0, sent_bytes

    def first_excess(
        self, router: Replica | ClusterRouter, db: int, runs: list[Run], is_full: bool
    ) -> int:
        """Return the position of the first call that must wait, or -1. A short pipeline stays whole.

        `is_full`: the client has too much unread output. A request still runs if it takes more
        memory than its reply, so a client that only writes need never read.
        """
        is_whole = not self.is_dividing and sum([len(run[0]) for run in runs]) <= COMMANDS_MAX
        before = self._expected_bytes
        self.is_active = False
        position = -1
        for argvs, raw in runs:
            db, request_bytes = _selected(argvs[-1], db), len(raw) // len(argvs)
            if request_bytes >= LARGE_REPLY_BYTES:
                self._written_bytes = request_bytes
            for argv in argvs:
                position += 1
                size = self._reply_bytes(router, db, argv)
                if size <= request_bytes:
                    continue
                if is_full or (before if is_whole else self._expected_bytes) >= PART_BYTES:
                    self.is_active, self.is_dividing = True, not is_whole
                    return 0 if is_whole else position
                self._expected_bytes += size
                self.is_active |= size >= LARGE_REPLY_BYTES
        self.is_dividing = False
        return -1

    def _reply_bytes(self, router: Replica | ClusterRouter, db: int, argv: Argv) -> int:
        command = lookup(argv[0])
        kind = 0 if command is None or len(argv) < 2 else _KINDS.get(command.name, 0)
        if kind == _WHOLE:
            return _value_bytes(router, db, argv[1]) or self._written_bytes
        if kind == _EACH:
            return sum([_value_bytes(router, db, key) for key in argv[1:]])
        if kind == _SOME or (kind == _SCRIPT and len(argv) > 3):
            return _value_bytes(router, db, argv[1 if kind == _SOME else 3]) // self._discount
        return self._fields_bytes(_database(router, db, argv[1]), argv) if kind == _FIELDS else 0

    def _fields_bytes(self, database: Database | None, argv: Argv) -> int:
        if database is None:
            return 0
        value = database.get_cached(argv[1])
        if isinstance(value, Hash):
            bound = max(value.peak_item_bytes, self._written_bytes) * (len(argv) - 2)
            if bound < LARGE_REPLY_BYTES:
                return bound
        return database.likely_bytes(argv[1]) // self._discount


def without_reads(runs: list[Run]) -> list[Run]:
    """Return the requests that still matter when no reply can be sent. Not for use inside MULTI."""
    kept: list[Run] = []
    is_queued = False  # a refused read would abort the transaction
    for run in runs:
        command = lookup(run[0][0][0])
        is_queued |= command is not None and command.name == b"MULTI"
        if is_queued or command is None or command.flags & _EFFECTS != READONLY:
            kept.append(run)
    return kept


def _value_bytes(router: Replica | ClusterRouter, db: int, key: bytes) -> int:
    database = _database(router, db, key)
    return 0 if database is None else database.likely_bytes(key)


def _database(router: Replica | ClusterRouter, db: int, key: bytes) -> Database | None:
    replica = router.replica_of(slot_of(key)) if isinstance(router, ClusterRouter) else router
    if replica is None or replica.refusals.busy or db >= len(replica.keyspace.databases):
        return None
    return replica.keyspace.databases[db]


def _selected(argv: Argv, db: int) -> int:
    is_number = len(argv) == 2 and len(argv[1]) < 10 and argv[1].isdigit()
    return int(argv[1]) if is_number and argv[0].upper() == b"SELECT" else db
