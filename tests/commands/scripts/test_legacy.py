"""Entries that hold a script itself give the state that the version which wrote them gave them.

`released_scripts.json` was recorded by that version: each entry's script, in the order of the log, and
the digest of the keyspace after it. The scripts are those of the other tests here, and some that fail
half-way, or reach a limit.
"""

import json
from pathlib import Path

import pytest

import respkv.node.commands  # noqa: F401 - that scripts may ask for
from respkv.commands.table import lookup
from respkv.entry import Entry
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.snapshot_format import Digest
from respkv.replica.apply.replay import apply_entry
from respkv.wire.run import encode_command


def _command(how: str, text: bytes, keeps: bytes) -> list[bytes]:
    if how.startswith("result"):  # the script is an argument, and what it returns is stored
        return [b"EVAL", keeps, b"1", b"result", text]
    name = [b"EVAL"] if how == "EVAL" else [b"RESPKV.EVAL", how.encode()]
    return [*name, text, b"1", b"key", b"one", b"two"]


def _digest_of(keyspace: Keyspace) -> str:
    """Return the beginning of the digest as that version made it, of the dump's chunks."""
    digest = Digest()
    for chunk in keyspace.dump():
        digest.add(chunk)
    return digest.value().hex()[:12]


def test_entries_with_scripts_do_what_they_did() -> None:
    recorded = json.loads(Path(__file__).with_name("released_scripts.json").read_text())
    keyspace = Keyspace()
    for index, (how, text, digest) in enumerate(recorded["entries"], 1):
        argv = _command(how, text.encode("latin-1"), recorded["keeps"].encode())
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
def test_by_semantics_2_scripts_are_refused_what_they_may_do_now(
    script: str, refusal: bytes
) -> None:
    keyspace = Keyspace(1)
    keyspace.begin_entry(1, 1, 1, semantics=2)
    keyspace.applying = True
    command = lookup(b"EVAL")
    assert command is not None
    assert command.handler(keyspace, [b"EVAL", script.encode(), b"0"]) == refusal
