"""The declared size of every data command is close to what a call really returns and stores."""

import json

import hiredis
import pytest

from bench.cliffs.case import Case, expand
from bench.cliffs.commands import COMMANDS, fixture_commands, fixtures_of
from respkv.data.commands.sizes.rules import MEASURED
from respkv.data.commands.sizes.values import STRING_BYTES, Sizes, size_of
from respkv.data.commands.table import (
    CONNECTION,
    INTERNAL,
    READONLY,
    TABLE,
    command,
    keys_of,
    resolve,
)
from respkv.data.keyspace.types.streams.stream import Stream
from tests.data.commands.reference import Ours
from tests.data.storage.stored_keyspace import StoredKeyspace

FACTOR_MAX = 4  # in either direction
SLACK_BYTES = 4_000
REQUEST_FACTOR = 3  # a reply that the request bounds, as that of GEOPOS

DOCUMENT = "JSON.SET doc $ {document}"
OTHER_CASES = [
    *[
        Case(f"JSON.{line}", (DOCUMENT,))
        for line in (
            "GET doc|GET doc $.list|MGET doc doc $|RESP doc|TYPE doc|STRLEN doc $.text|OBJLEN doc|"
            "OBJKEYS doc $.map|ARRLEN doc $.list|ARRINDEX doc $.list 1|DEBUG MEMORY doc|DEL doc|"
            "FORGET doc $.map|CLEAR doc|SET doc $.n 2|MSET doc $.n 2|MERGE doc $.n 2|"
            "NUMINCRBY doc $.n 1|NUMMULTBY doc $.n 1|NUMPOWBY doc $.n 1|TOGGLE doc $.flag|"
            "STRAPPEND doc $.text '\"x\"'|ARRAPPEND doc $.list 1|ARRINSERT doc $.list 0 1|"
            "ARRPOP doc $.list|ARRTRIM doc $.list 0 1"
        ).split("|")
    ],
    *[
        Case(f"BF.{line}", ("BF.INSERT filter CAPACITY 1 EXPANSION 90000 ITEMS a",))
        for line in (
            "RESERVE new 0.01 90000|ADD filter b|MADD filter b c|INSERT new CAPACITY 90000 ITEMS a|"
            "EXISTS filter a|MEXISTS filter a b|CARD filter|INFO filter|DEBUG filter|"
            "LOADCHUNK filter 2 x"
        ).split("|")
    ],
    Case("BF.SCANDUMP filter 1", ("BF.RESERVE filter 0.01 90000",)),
    Case("SET string x GET"),
    Case("HSCAN hash 0 COUNT 2"),
    Case("SSCAN intset 0"),
    Case("HSCAN hash 0 MATCH m:1 COUNT {n} NOVALUES"),
    Case("ZRANGEBYSCORE zset 1 3"),
    Case("ZREVRANGEBYLEX lex [m:11 [m:1 LIMIT 0 2"),
    Case("XRANGE stream 2 3"),
    Case("XREAD STREAMS stream {n}"),
    Case("LRANGE list 3 4"),
    Case("SINTER set intset"),
    Case("SDIFF set set"),
    Case("ZPOPMIN zset 2"),
]
# Their replies are measured, and they store nothing that their requests do not bound.
WITHOUT_CASE = (b"EVAL", b"FCALL", b"FUNCTION", b"FT.", b"RESPKV.", b"CLUSTERSCAN", b"PFSELFTEST")
# Only the command itself can tell how much smaller its reply is.
BOUNDS = ("SUNION {sets}",)
CASES = [case for case in [*COMMANDS, *OTHER_CASES] if case.sizes]


class Subject:
    """A keyspace with the keys of one case. Each member has `width` further bytes."""

    def __init__(self, case, form, size, width):
        self.ours, self._size, self._width = Ours(proves=False), size, width
        if form == "paged":
            self.ours.keyspace = StoredKeyspace(0, 1 << 30, (64, 1_024)).keyspace
        for name in fixtures_of(case):
            for argv in fixture_commands(name, size):
                self.ours.call(self._widened(argv))
        for line in case.before:
            self.ours.call(self.argv(line))

    def argv(self, line):
        argv = self._widened(expand(line, self._size))
        if argv[-1].startswith(b"{dump:"):
            argv[-1] = decoded(self.ours.call([b"DUMP", argv[-1][6:-1]]))
        if argv[-1] == b"{document}":
            members = [f"m:{at}" + "x" * self._width for at in range(self._size)]
            document = {"list": members, "map": dict.fromkeys(members, 1), "text": "".join(members)}
            argv[-1] = json.dumps(document | {"n": 1, "flag": True}).encode()
        return argv

    def _widened(self, argv):
        is_member = [word.startswith((b"m:", b"value:", b"resize", b"[m:")) for word in argv]
        return [word + b"x" * self._width * is_member[at] for at, word in enumerate(argv)]


def decoded(data):
    reader = hiredis.Reader()
    reader.feed(data)
    return reader.gets()


def object_bytes(reply):
    if isinstance(reply, list):
        return sum(map(object_bytes, reply))
    return STRING_BYTES + len(reply) if isinstance(reply, bytes) else 32


def is_close(estimate, measured):
    return max(estimate, measured) <= FACTOR_MAX * min(estimate, measured) + SLACK_BYTES


def mistakes(case, form, size, width):
    subject = Subject(case, form, size, width)
    keyspace, argv = subject.ours.keyspace, subject.argv(case.line)
    found = resolve(argv)
    rule, keys = found.size.of(argv), keys_of(found, argv)
    is_estimated = rule.reply is not None and (
        len(argv) >= rule.words_min or not rule.flags & MEASURED
    )
    expected = rule.reply(Sizes(keyspace, 0, {}), keys, argv).total_bytes if is_estimated else 0
    work = None if rule.work is None else rule.work(Sizes(keyspace, 0, {}), keys, argv)
    before = sum(size_of(keyspace.databases[0].peek(key)).total_bytes for key in set(keys))
    reply = decoded(subject.ours.call(argv))
    assert not isinstance(reply, Exception), (case.line, reply)
    returned, requested = object_bytes(reply), REQUEST_FACTOR * object_bytes(argv)
    after = sum(size_of(keyspace.databases[0].peek(key)).total_bytes for key in set(keys))
    is_bound = case.line in BOUNDS or (form == "paged" and " MATCH " in case.line)
    if is_estimated and expected > FACTOR_MAX * returned + SLACK_BYTES and not is_bound:
        yield f"it returns only {returned} bytes, not {expected}"
    is_predicted = is_estimated or not rule.flags & MEASURED
    if is_predicted and returned > FACTOR_MAX * expected + requested + SLACK_BYTES:
        yield f"it returns {returned} bytes, not {expected}"
    if work is not None and work.key is not None and found.name != b"MOVE":
        value = keyspace.databases[0].peek(work.key)
        stored = size_of(value).total_bytes
        if isinstance(value, Stream) and found.name == b"RESTORE":  # its entries stay packed
            stored = value.nodes.memory_bytes()
        if not is_close(work.result.total_bytes, stored):
            yield f"it stores {stored} bytes, not {work.result.total_bytes}"
    elif work is None and after - before > requested + 16_000:  # a HyperLogLog has a fixed size
        yield f"it stores {after - before} bytes, and declares none"


@pytest.mark.parametrize(
    ("form", "size", "width"),
    [
        ("in memory", 10, 0),
        pytest.param("in memory", 500, 0, marks=pytest.mark.slow),
        pytest.param("in memory", 12, 20_000, marks=pytest.mark.slow),
        pytest.param("paged", 300, 500, marks=pytest.mark.slow),
    ],
)
def test_the_declared_size_is_close_to_the_measured_one(form, size, width):
    found = [f"{case.line}: {each}" for case in CASES for each in mistakes(case, form, size, width)]
    assert not found, "\n".join(found)


def test_every_data_command_has_a_case():
    tried = {resolve(expand(case.line, 1)).name for case in CASES}
    names = {
        each.name
        for found in TABLE.values()
        for each in found.subcommands.values() or [found]
        if not each.flags & (CONNECTION | INTERNAL) and not each.name.endswith(b"|HELP")
    }
    assert {name for name in names - tried if not name.startswith(WITHOUT_CASE)} == set()


def test_a_data_command_without_a_size_fails_at_import():
    with pytest.raises(TypeError, match="SIZELESS declares no size"):
        command(name="SIZELESS", arity=2, flags=READONLY, group="string")(lambda *_: None)
    assert b"SIZELESS" not in TABLE
