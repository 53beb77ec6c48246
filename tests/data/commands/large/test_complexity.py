"""A short answer never walks its collection. Work is counted at two sizes, and never timed."""

import sys
import tracemalloc
from collections import Counter
from collections.abc import Iterator

import pytest

from respkv.data.commands import table
from respkv.data.commands.estimates import estimate_elements
from respkv.data.storage.records import RecordFile
from respkv.replication.replica.prefetch import CommandProbe
from tests.data.commands.large.complexity_table import ALGEBRA, LINEAR, NEEDS_LFU, TABLE
from tests.data.commands.reference import Argv, Ours, split
from tests.data.storage.pair import NOW_MS
from tests.data.storage.stored_keyspace import StoredKeyspace
from tests.harness.long_threshold import lowered_threshold

SMALL, LARGE = 520, 8_320  # the last nodes of two streams are equally full
GROWTH_MAX = 3  # for 16 times the size: the trees get deeper, and have more pages to read ahead
SLACK = {"lines": 400, "bytes read": 6_000, "bytes allocated": 16_000}  # about one more page
GROUPS = ("list", "hash", "set", "sorted-set", "geo", "stream", "bitmap", "generic")


class Subject:
    """A keyspace with the change feed on, and a value of one shape."""

    def __init__(self, form: str, fill: str, size: int) -> None:
        self._ours, self._form, self._size = Ours(proves=False), form, size
        if form != "in memory":
            stored = StoredKeyspace(0, 1 << 30, (256, 1_024))
            self._ours.keyspace = stored.keyspace
        self._ours.set_log_time(NOW_MS)
        if fill.startswith("XADD"):
            self._call(split("XGROUP CREATE k g 0 MKSTREAM"))
            self._call(split("XCFGSET k IDMP-MAXSIZE 10000"))
        head, is_one_call, tail = fill.rpartition(" + ")
        parts = [each.format(i=i + 1) for each in tail.split(";") if each for i in range(size)]
        for line in [" ".join([head, *parts])] if is_one_call else parts:
            self._call(split(line))
        self._call(split("RESPKV.FEED ON __feed__ 1000"))
        if form == "cold pages":
            stored.budget.limit_bytes = 0

    def work_of(self, line: str) -> Counter[str]:
        """Run a line of the table, with what a node does before it."""
        half, keyspace = self._size // 2, self._ours.keyspace
        argv = split(line.lstrip("~*").format(n=self._size, h=half, t=half + 9))
        if argv[0] == b"SLEEP":
            self._ours.set_log_time(NOW_MS + int(argv[1]))
        elif line[0] == "~":
            self._call(argv)
        else:
            keyspace.used_bytes()
            keyspace.trim_cache()
            # In the other forms a view copies all that is dirty, which only the cache bounds.
            with lowered_threshold(line[0] == "*" and self._form == "cold pages"):
                return counted(lambda: self._probe_and_call(argv))
        return Counter()

    def _probe_and_call(self, argv: Argv) -> None:
        CommandProbe(self._ours.keyspace.databases, 0).add_runs([([argv], b"")])
        estimate_elements(self._ours.keyspace, 0, table.resolve(argv), argv)
        self._call(argv)

    def _call(self, argv: Argv) -> None:
        reply = self._ours.call(argv)
        assert not reply.startswith(b"-"), (argv[:9], reply)


def counted(call) -> Counter[str]:
    """Lines show loops in Python, and the peak of the allocations shows copies in C."""
    work: Counter[str] = Counter()
    reads = (RecordFile.read_unverified.__code__, RecordFile.read_cached.__code__)

    def trace(frame, event, _):
        work["lines"] += 1
        if event == "call" and frame.f_code in reads:
            work["bytes read"] += frame.f_locals["size"]
        return trace

    previous = sys.gettrace()
    tracemalloc.start()
    sys.settrace(trace)
    try:
        call()
    finally:
        sys.settrace(previous)
        work["bytes allocated"] = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
    return work


def lines_of(shape: str) -> Iterator[str]:
    return map(str.strip, TABLE[shape][1].split(";"))


@pytest.mark.slow
@pytest.mark.parametrize("form", ["in memory", "warm pages", "cold pages"])
@pytest.mark.parametrize("shape", TABLE)
def test_work_does_not_grow_with_the_collection(shape: str, form: str) -> None:
    subjects = [Subject(form, TABLE[shape][0], size) for size in (SMALL, LARGE)]
    growing = []
    for line in lines_of(shape):
        small, large = (subject.work_of(line) for subject in subjects)
        growing += [
            f"{line}: {small[unit]} {unit}, then {large[unit]}"
            for unit, slack in SLACK.items()
            if large[unit] > GROWTH_MAX * small[unit] + slack
        ]
    assert not growing, "\n".join(growing)


@pytest.mark.slow
def test_hdel_on_a_few_long_fields_reads_no_other_field() -> None:
    subject = Subject("cold pages", "HSET k + {i} " + "v" * 50_000, 100)
    assert subject.work_of("HDEL k 1")["bytes read"] < 100_000


def test_counting_the_memory_after_a_write_does_not_visit_each_group() -> None:
    def lines_with(groups: int) -> int:
        ours = Ours(proves=False)
        keyspace, lines = ours.keyspace, 0
        for number in range(groups):
            ours.call(split(f"XGROUP CREATE k g{number} 0 MKSTREAM"))
        for _ in range(40):
            ours.call(split("XADD k * f v"))
            lines += counted(keyspace.used_bytes)["lines"]
            lines += counted(lambda: keyspace.database.likely_bytes(b"k"))["lines"]
        before = keyspace.used_bytes()
        assert before > 500 * groups
        ours.call(split("XADD k * f " + "v" * 100_000))
        assert keyspace.used_bytes() > before + 100_000
        return lines

    assert lines_with(512) < GROWTH_MAX * lines_with(32)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("add", "line"),
    [
        ("SADD k", "SDIFFSTORE d k c"),
        ("RPUSH k", "LREM k 0 v"),
        ("ZADD k", "ZREMRANGEBYSCORE k 2 2"),
    ],
)
def test_a_part_has_few_of_the_large_elements_among_small_ones(add: str, line: str) -> None:
    stored, ours = StoredKeyspace(0, 1 << 20, (256, 4_096)), Ours(proves=False)
    ours.keyspace = stored.keyspace
    low, high = ("1", "2") if add.startswith("Z") else ("", "")
    ours.call(split(add + "".join(f" {low} {number}" for number in range(10_000))))
    for number in range(100):
        ours.call([*split(f"{add} {high}"), b"%05d" % number * 80_000])  # 40 MB in all
    ours.call(split("COPY k c"))
    stored.save_all()
    stored.restart()
    ours.keyspace = stored.keyspace
    tracemalloc.start()
    reply = ours.call(split(line))
    peak_bytes = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert reply.startswith(b":")
    assert peak_bytes < 22 << 20


def test_the_table_has_every_command_on_collections() -> None:
    measured = [line.lstrip("*") for shape in TABLE for line in lines_of(shape) if line[0] != "~"]
    covered = {table.resolve(split(line)).name for line in measured}
    declared = {
        command.name
        for each in table.TABLE.values()
        for command in (each.subcommands.values() if each.subcommands else [each])
        if command.group in GROUPS and command.specs and not command.flags & table.CONNECTION
    }
    assert declared - covered == set(split(f"{LINEAR} {ALGEBRA} {NEEDS_LFU}"))
