"""Legacy entries, which contain a script's source, replay as in the release that wrote them.

That release recorded `released_scripts.json`: each entry's script in log order, and the keyspace
digest after it. The scripts come from the other tests here, plus some that fail midway or reach a
limit.
"""

import json
import subprocess
import sys
from pathlib import Path

import pytest

import respkv.server.daemon.commands  # noqa: F401 - importing it declares the commands
from respkv.base.entry import Entry
from respkv.data.commands.table import lookup
from respkv.data.keyspace.context import WRITING
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.keyspace.snapshots.chunk_format import Digest
from respkv.data.keyspace.snapshots.state import dump_state
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry


def _command(how: str, source: bytes, wrapper: bytes) -> list[bytes]:
    if how.startswith("result"):  # the script is an argument, and its result is stored
        return [b"EVAL", wrapper, b"1", b"result", source]
    name = [b"EVAL"] if how == "EVAL" else [b"RESPKV.EVAL", how.encode()]
    return [*name, source, b"1", b"key", b"one", b"two"]


def _digest_of(keyspace: Keyspace) -> str:
    """Return a prefix of the digest as that release computed it, over the dump's chunks."""
    digest = Digest()
    for chunk in dump_state(keyspace):
        digest.add(chunk)
    return digest.value().hex()[:12]


@pytest.mark.slow
def test_legacy_script_entries_replay_to_the_recorded_digests() -> None:
    recorded = json.loads(Path(__file__).with_name("released_scripts.json").read_text())
    keyspace = Keyspace()
    for index, (how, source, digest) in enumerate(recorded["entries"], 1):
        argv = _command(how, source.encode("latin-1"), recorded["keeps"].encode())
        semantics = 2 if how == "result 2" else 3
        payload = encode_command(argv)
        apply_entry(keyspace, Entry(1, index, 1_700_000_000_000 + index, payload, 0, semantics))
        assert _digest_of(keyspace) == digest, f"entry {index}: {argv}"


@pytest.mark.parametrize(
    ("script", "refusal"),
    [
        (
            "return redis.pcall('BLMPOP', 0, 1, 'list', 'LEFT').err",
            b"ERR BLMPOP command is not allowed with BLOCK option from scripts",
        ),
        (
            "return redis.pcall('SPUBLISH', 'channel', 'message').err",
            b"ERR This Redis command is not allowed from script",
        ),
        (
            "return select(2, pcall(cjson.encode_max_depth, 5))",
            b"cjson's settings cannot be changed here",
        ),
    ],
)
def test_semantics_2_refuses_script_features_that_were_added_later(
    script: str, refusal: bytes
) -> None:
    keyspace = Keyspace(1)
    keyspace.begin_entry(1, 1, 1, semantics=2)
    keyspace.context.enter(WRITING)
    command = lookup(b"EVAL")
    assert command is not None
    assert command.handler(keyspace, [b"EVAL", script.encode(), b"0"]) == refusal


@pytest.mark.parametrize(
    ("script", "reply"),
    [
        *[
            (
                f"return redis.pcall({call}).err",
                b"ERR This Redis command is not allowed from script",
            )
            for call in (
                *[f"'{name}', 'k', 0" for name in ("BLPOP", "BRPOP", "BZPOPMIN", "BZPOPMAX")],
                *(
                    "'BRPOPLPUSH', 'k', 'l', 0",
                    "'BLMOVE', 'k', 'l', 'LEFT', 'LEFT', 0",
                    "'WAIT', 0, 0",
                ),
            )
        ],
        ("return redis.pcall('ZRANGE', 'z', 'no number', 1, 'XX').err", b"ERR syntax error"),
        ("return bit.tobit(2^52 + 6)", 6),
        ("#!lua flags=no-writes,\nreturn 1", 1),
    ],
)
def test_later_answers_do_not_reach_legacy_entries(script: str, reply: object) -> None:
    keyspace = Keyspace(1)
    keyspace.begin_entry(1, 1, 1, semantics=3)
    keyspace.context.enter(WRITING)
    assert lookup(b"EVAL").handler(keyspace, [b"EVAL", script.encode(), b"0"]) == reply


REPLAY_WITH_LITTLE_MEMORY = """
import resource
import sys

from respkv.base.entry import Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.execution.replay import apply_entry
from respkv.data.scripts.legacy.engine import engine
from respkv.data.wire.run import encode_command

payload = encode_command([b"RESPKV.EVAL", b"0", sys.stdin.buffer.read(), b"0"])
keyspace = Keyspace()
engine()
if spare_bytes := int(sys.argv[1]) << 20:
    with open("/proc/self/statm") as sizes:
        used_bytes = int(sizes.read().split()[0]) * resource.getpagesize()
    resource.setrlimit(resource.RLIMIT_AS, (used_bytes + spare_bytes, resource.RLIM_INFINITY))
try:
    apply_entry(keyspace, Entry(1, 1, 0, payload))
except MemoryError:
    print("stops")
else:
    print("written" if keyspace.lookup(b"key") else "not written")
"""
WRITE = "redis.call('SET', 'key', 'value')"


def _filling(mebibytes: int) -> str:
    fill = f"for n = 1, {mebibytes} do all[n] = n .. part end"
    return f"local all, part = {{}}, string.rep('x', 2 ^ 20) {fill} {WRITE}"


LONG_SOURCE = f"local all = {{{'{},' * 1_000_000}}} {WRITE}"


@pytest.mark.system
@pytest.mark.parametrize(
    ("script", "spare_mebibytes", "outcome"),
    [
        pytest.param(_filling(100), 0, "written", id="within the limit"),
        pytest.param(_filling(300), 0, "not written", id="beyond the limit"),
        pytest.param(_filling(100), 40, "stops", id="the machine cannot run it"),
        pytest.param(LONG_SOURCE, 12, "stops", id="the machine cannot compile it"),
    ],
)
def test_only_the_engines_own_memory_limit_fails_a_script(
    script: str, spare_mebibytes: int, outcome: str
) -> None:
    command = [sys.executable, "-c", REPLAY_WITH_LITTLE_MEMORY, str(spare_mebibytes)]
    assert subprocess.check_output(command, input=script, text=True).strip() == outcome
