"""The legacy script engine is frozen, and a tool imports it only when an old log needs it.

Replaying a log of release 0.1.0 must reproduce its original state. Lua error messages include line
numbers and function names, and a script can catch and store them, so even a moved line in one of
these files can change the result. Do not update a hash.
"""

import subprocess
import sys
from hashlib import sha256
from importlib.resources import files

import pytest

SHA256 = {
    "legacy/sandbox.lua": "764faf1656a1d6c33744b9ce6701a2ad907d9b347e17b9a20febe558a6311f1e",
    "legacy/pattern_items.lua": "a1a91507d475fb831fa55b89d780f06003fbf06781e78495f2f776061daf91da",
    "legacy/pattern_search.lua": "1f98a0a0953d5aff6a4dc34cd833b4bcd5e5afc71b567c405a44800ce95a36ab",
    "legacy/patterns.lua": "4e5cbbd552ed8cda98886443306853c4e4f874c20faf9cada5afeab0d3911f17",
}

REPLAY_IN_NEW_PROCESS = """
import sys

import respkv.server.daemon.serve
from respkv.base.entry import Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.replication.replica.execution.replay import apply_entry
from respkv.data.wire.run import encode_command

assert "respkv.data.scripts.legacy" not in sys.modules
keyspace = Keyspace()
argv = [b"RESPKV.EVAL", b"0", b"redis.call('SET', 'key', 'value')", b"0"]
apply_entry(keyspace, Entry(1, 1, 0, encode_command(argv)))
assert keyspace.lookup(b"key") == b"value"
assert "respkv.data.scripts.legacy" in sys.modules
"""


@pytest.mark.parametrize("path", SHA256)
def test_lua_files_of_the_legacy_engine_are_unchanged(path: str) -> None:
    content = files("respkv.data.scripts").joinpath(path).read_bytes()
    assert sha256(content).hexdigest() == SHA256[path]


@pytest.mark.slow
def test_legacy_engine_is_imported_on_first_use() -> None:
    subprocess.run([sys.executable, "-c", REPLAY_IN_NEW_PROCESS], check=True, timeout=120)
