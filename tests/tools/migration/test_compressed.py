"""RDB files and AOF bases that Valkey 9.2 has compressed. They are built from its documented format."""

import os
import resource
import subprocess
import sys
import time
from compression import zstd
from random import Random

import cramjam
import pytest

from tests.harness.process import ServerProcess
from tests.tools.backup.tools import fail, succeed
from tests.tools.migration.first_start.test_unreadable_files import Unprivileged
from tests.tools.migration.test_first_start import AOF, refusal, value

pytestmark = [pytest.mark.system, pytest.mark.parametrize("codec", ["lz4", "zstd"])]

SET_B = b"*3\r\n$3\r\nSET\r\n$1\r\nb\r\n$1\r\n2\r\n"


def compressed(codec, strings, saved_at=2**31 - 1):
    """Valkey leaves the RDB checksum at zero, and relies on that of the frame."""
    parts = [
        b"VALKEY081\xfa\x0avalkey-ver\x059.2.2\xfa\x05ctime\xc2",
        saved_at.to_bytes(4, "little"),
    ]
    for key, text in strings.items():
        parts += [b"\0%c%s\x80" % (len(key), key), len(text).to_bytes(4), text]
    plain = b"".join([*parts, b"\xff", bytes(8)])
    if codec == "zstd":
        return b"VCS\1\2\0\1" + zstd.compress(
            plain, options={zstd.CompressionParameter.checksum_flag: 1}
        )
    frame = cramjam.lz4.Compressor(level=0, content_checksum=True, block_linked=True)
    frame.compress(plain)
    return b"VCS\1\1\0\1" + bytes(frame.finish())


@pytest.fixture
def dump(tmp_path):
    (tmp_path / "volume").mkdir()
    return tmp_path / "volume/dump.rdb"


def write_aof(volume, codec):
    (parts := volume / "appendonlydir").mkdir()
    (parts / "base.rdb").write_bytes(compressed(codec, {b"a": b"1"}))
    (parts / "incr.aof").write_bytes(SET_B)
    listed = "file base.rdb seq 1 type b\nfile incr.aof seq 1 type i\n"
    (parts / "appendonly.aof.manifest").write_text(listed)
    for path in parts.iterdir():
        os.utime(path, (time.time() - 60,) * 2)
    return parts


def test_a_file_of_many_blocks_is_imported(codec, dump, target):
    strings = {b"%d" % number: Random(number).randbytes(500) * 9 for number in range(600)}
    dump.write_bytes(compressed(codec, strings))
    succeed("import", dump, "--port", target.port)
    assert target.call("MGET", *strings) == list(strings.values())


def test_the_commands_after_a_base_are_imported(codec, dump, target):
    succeed("import", write_aof(dump.parent, codec), "--port", target.port)
    assert target.call("MGET", "a", "b") == [b"1", b"2"]


def test_damage_anywhere_is_refused_before_any_write(codec, dump, target):
    whole = compressed(codec, {b"a": b"1" * 99, b"b": b"2"})
    for at in range(3, len(whole)):
        for data in whole[:at], whole[:at] + bytes([whole[at] ^ 0x40]) + whole[at + 1 :]:
            dump.write_bytes(data)
            message = fail("import", dump, "--port", target.port)
            assert f"{dump} is corrupt" in message or f"{dump} is truncated" in message
    dump.write_bytes(whole + SET_B)
    assert "is corrupt" in fail("import", dump, "--port", target.port)
    assert not target.all_keys()
    dump.write_bytes(whole[:-1])
    assert "corrupt or truncated" in refusal(dump.parent)


def test_a_first_start_needs_only_to_read_the_file_and_saves_replace_it(codec, dump):
    dump.write_bytes(
        original := compressed(codec, {b"a": b"1", b"b": Random(0).randbytes(6 << 20)})
    )
    dump.chmod(0o444)
    with Unprivileged(dump.parent) as server:
        assert server.ask(b"GET a") == b"$1\r\n1\r\n"
        server.ask(b"HSETEX hash EX 1000 FIELDS 1 field value")
        assert server.ask(b"SAVE") == b"+OK\r\n"
    assert dump.read_bytes().startswith(b"VALKEY080")
    assert dump.with_name("dump.rdb.from-redis").read_bytes() == original
    assert not list(dump.parent.glob("tmp*"))


def test_a_first_start_compares_a_later_file_with_the_aof(codec, dump):
    write_aof(dump.parent, codec)
    dump.write_bytes(compressed(codec, {b"a": b"1", b"b": b"later"}))
    assert "the key 'b' differs" in refusal(dump.parent, *AOF)
    dump.write_bytes(compressed(codec, {b"a": b"1", b"b": b"2"}))
    assert value(dump.parent, "b", *AOF) == b"2"


def test_a_fresh_copy_of_an_older_file_does_not_hide_the_aof(codec, dump):
    write_aof(dump.parent, codec)
    dump.write_bytes(compressed(codec, {b"a": b"old"}, saved_at=1_700_000_000))
    assert "is newer than" in refusal(dump.parent)
    with ServerProcess(dump.parent, *AOF) as server:
        assert server.ask(b"GET a") == b"$1\r\n1\r\n"


@pytest.mark.parametrize(
    ("limit", "expected"),
    [(resource.RLIMIT_DATA, "would import 300 keys"), (resource.RLIMIT_FSIZE, "set TMPDIR")],
    ids=["memory", "disk"],
)
def test_large_contents_need_disk_space_and_no_memory(codec, dump, target, limit, expected):
    dump.write_bytes(
        compressed(codec, dict.fromkeys(map(b"%d".__mod__, range(300)), bytes(1 << 20)))
    )
    done = subprocess.run(
        [sys.executable, "-m", "respkv", "import", dump, "--port", str(target.port), "--dry-run"],
        preexec_fn=lambda: resource.setrlimit(limit, (200 << 20,) * 2),
        capture_output=True,
        text=True,
    )
    assert expected in done.stdout + done.stderr
