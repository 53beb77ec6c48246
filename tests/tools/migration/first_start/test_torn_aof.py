"""A first start takes an AOF that ends inside a command, as Redis does by default."""

import pytest

from respkv.tools.remote.client import pack_command
from tests.harness.process import ServerProcess
from tests.tools.backup.deployment import Deployment
from tests.tools.migration.first_start_rounds import digests
from tests.tools.migration.test_first_start import AOF, refusal

pytestmark = pytest.mark.system


def packed(*lines):
    return b"".join([pack_command(tuple(line.encode().split())) for line in lines])


WHOLE = packed("SELECT 0", "MULTI", "SET a 1", "EXEC")
PREAMBLE = b"REDIS0009\xfe\x00\x00\x01a\x010\xff" + bytes(8)


def volume_with(tmp_path, *contents):
    (parts := tmp_path / "volume" / "appendonlydir").mkdir(parents=True)
    with (parts / "appendonly.aof.manifest").open("w") as manifest:
        for number, content in enumerate(contents, 1):
            (parts / f"appendonly.aof.{number}.incr.aof").write_bytes(content)
            print(f"file appendonly.aof.{number}.incr.aof seq {number} type i", file=manifest)
    return parts.parent


@pytest.mark.parametrize(
    ("tail", "kind"),
    [
        (b"*", "command"),
        (packed("SET b 2")[:-1], "command"),
        (packed("MULTI", "SET b 2", "DEL a"), "transaction"),
        (packed("MULTI", "SET b 2", "EXEC")[:-3], "transaction"),
    ],
)
def test_the_torn_tail_is_dropped_and_logged(tmp_path, tail, kind):
    volume = volume_with(tmp_path, packed("SET a 0"), WHOLE + tail)
    before = digests(volume)
    with ServerProcess(volume, *AOF) as server:
        assert Deployment(server).call("MGET", "a", "b") == [b"1", None]
        assert f"2.incr.aof is truncated: the {kind} at offset {len(WHOLE)} " in server.log_text()
        assert f"dropped its last {len(tail)} bytes" in server.log_text()
    assert digests(volume).items() >= before.items()  # the stop has added dump.rdb


def test_a_single_file_with_a_preamble_may_be_torn(tmp_path):
    (volume := tmp_path / "volume").mkdir()
    (volume / "appendonly.aof").write_bytes(PREAMBLE + WHOLE + packed("SET a 2")[:-4])
    with ServerProcess(volume, *AOF) as server:
        assert Deployment(server).call("GET", "a") == b"1"


def test_aof_load_truncated_no_refuses_it(tmp_path):
    volume = volume_with(tmp_path, WHOLE[:-1])
    assert "is truncated" in refusal(volume, *AOF, "--aof-load-truncated", "no")


def test_only_the_last_file_may_be_torn(tmp_path):
    assert "1.incr.aof is truncated" in refusal(volume_with(tmp_path, WHOLE[:-1], b""), *AOF)


def test_a_tail_that_begins_no_command_is_corrupt(tmp_path):
    assert "is corrupt" in refusal(volume_with(tmp_path, WHOLE + bytes(100)), *AOF)
