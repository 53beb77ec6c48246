"""In a directory that came from Redis, requested saves and clean stops keep the RDB file current."""

import json
import os
import resource
import shutil
import signal
import socket
import threading
from contextlib import suppress
from itertools import count

import pytest
import redis

from respkv.tools.migration.files.rdb import RdbFile
from respkv.tools.migration.unsupported import Unsupported
from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.tools.backup.tools import fail, succeed
from tests.tools.migration.sources import REDIS_6, REDIS_7, VALKEY, Source
from tests.tools.migration.test_first_start import AOF, refusal, run_redis, value

pytestmark = pytest.mark.system

OF_REDIS = b"REDIS0009\xfe\x00\x00\x06before\x011\xff" + bytes(8)
LEFT_AT = 1_700_000_000


@pytest.fixture
def volume(tmp_path):
    (volume := tmp_path / "volume").mkdir()
    return volume


@pytest.fixture
def dump(volume):
    (dump := volume / "dump.rdb").write_bytes(OF_REDIS)
    os.utime(dump, (LEFT_AT, LEFT_AT))
    return dump


@pytest.fixture
def server(dump):
    with ServerProcess(dump.parent, "--enable-protected-configs", "yes") as server:
        assert server.ask(b"SET after 2") == b"+OK\r\n"
        yield server


def connect(server):
    return redis.Redis(port=server.port, protocol=2, retry=None)


def strings_in(path):
    with path.open("rb") as file:
        records = RdbFile(file, str(path), Unsupported()).records(lambda _: None)
        return {key.decode(): found[1].decode() for _, key, found, _, _ in records}


def status(server):
    """Return the outcome and the time of the last save, once none is running."""
    with connect(server) as client:
        wait_until(lambda: not client.info("persistence")["rdb_bgsave_in_progress"])
        fields = client.info("persistence")
    assert server.ask(b"LASTSAVE") == b":%d\r\n" % fields["rdb_last_save_time"]
    return fields["rdb_last_bgsave_status"], fields["rdb_last_save_time"]


def stop_without_saving(server):
    assert server.ask(b"SHUTDOWN NOSAVE") == b""
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0


def test_a_save_is_not_refused_during_a_compaction(server, dump):
    with connect(server) as client:
        assert all(client.pipeline(transaction=False).bgrewriteaof().bgsave(False).execute())
    assert status(server)[0] == "ok"
    assert strings_in(dump) == {"before": "1", "after": "2"}


@pytest.mark.parametrize(
    ("writer", "header", "with_field_deadlines"),
    [
        (b"\x09redis-ver\x056.2.5", b"REDIS0009", b"REDIS0014"),
        (b"\x09redis-ver\x057.4.1", b"REDIS0010", b"REDIS0012"),
        (b"\x09redis-ver\x068.10.0", b"REDIS0014", b"REDIS0014"),
        (b"\x0avalkey-ver\x058.1.0", b"REDIS0010", b"VALKEY080"),
    ],
)
def test_a_save_suits_the_original_release_if_the_data_allows(
    dump, writer, header, with_field_deadlines
):
    dump.write_bytes(OF_REDIS[:9] + b"\xfa" + writer + OF_REDIS[9:])
    with ServerProcess(dump.parent) as server, connect(server) as client:
        client.xadd("events", {"body": "x" * 16_378})
        client.save()
        assert dump.read_bytes()[:9] == header
        dump.with_name("dump.rdb.from-redis").unlink()
        server.ask(b"HSETEX hash EX 1000 FIELDS 1 field value")
        client.save()
        assert dump.read_bytes()[:9] == with_field_deadlines


@pytest.mark.reference
@pytest.mark.parametrize("appendonly", ["no", "yes"])
def test_redis_6_loads_what_is_saved_in_its_directory(volume, tmp_path, appendonly):
    with Source(REDIS_6, volume, "--appendonly", appendonly) as old:
        old.data.run("SET before 1")
        if appendonly == "no":
            old.saved()
    with ServerProcess(volume, "--appendonly", appendonly) as server, connect(server) as client:
        for line in (
            "RPUSH l a 1", "SADD s a", "ZADD z 1.5 a", "HSET h a 1", "EXPIRE h 1000", "XADD x 1 a b",
            f"XADD x 2 a {'x' * 16_378}", "XADD x 3 c d", "XGROUP CREATE x g 0", "XDEL x 3",
            "XREADGROUP GROUP g c STREAMS x >", "XGROUP CREATE empty g 0 MKSTREAM", "SAVE",
        ):  # fmt: skip
            client.execute_command(*line.split())
        back = Source(REDIS_6, tmp_path / "back")
        shutil.copy(volume / "dump.rdb", back.directory)
        with back:
            succeed("compare", back.url, f"redis://127.0.0.1:{server.port}")
        words = (
            "export",
            tmp_path / "old.rdb",
            "--force",
            "--for",
            "redis-6.2",
            "--port",
            server.port,
        )
        assert succeed(*words)["version"] == 9

        client.function_load("#!lua name=l\nredis.register_function('f', function() end)")
        client.delete("x")
        client.save()
        assert (volume / "dump.rdb").read_bytes()[:9] == b"REDIS0010"
        assert "does not support functions" in fail(*words)


def test_a_failed_save_raises_an_alarm_until_one_succeeds(server, dump):
    dump.write_bytes(b"no RDB file")
    with connect(server) as client:
        assert server.ask(b"SAVE").startswith(b"-ERR")
        assert "move it away" in str(client.info("respkv")["alarm_save_failed"])
        dump.unlink()
        assert client.save()
        assert client.info("respkv")["alarms"] == 0


@pytest.mark.parametrize("command", [b"SAVE", b"BGSAVE", b"BGSAVE SCHEDULE"])
def test_a_requested_save_replaces_the_file_and_keeps_the_original(server, dump, command):
    dump.chmod(0o640)
    assert "a copy without such a requested save is stale" in server.log_text()
    assert server.ask(command).startswith(b"+")
    assert status(server) == ("ok", int(dump.stat().st_mtime))
    assert strings_in(dump) == {"before": "1", "after": "2"}
    assert dump.stat().st_mode & 0o777 == 0o640
    server.ask(b"SET after 3")
    server.kill()
    server.start()
    assert status(server) == ("ok", int(dump.stat().st_mtime))
    assert server.ask(b"SAVE") == b"+OK\r\n"
    assert strings_in(dump)["after"] == "3"
    assert [path.read_bytes() for path in dump.parent.glob("dump.rdb.*")] == [OF_REDIS]


def test_checkpoints_and_restarts_do_not_advance_lastsave(server, dump):
    with connect(server) as client:
        client.bgrewriteaof()
        wait_until(lambda: client.info("persistence")["aof_rewrites"])
        assert client.info("persistence")["rdb_changes_since_last_save"]
    assert status(server) == ("ok", LEFT_AT)
    stop_without_saving(server)
    server.start()
    assert status(server) == ("ok", LEFT_AT)
    assert dump.read_bytes() == OF_REDIS


def test_a_second_save_is_refused_while_one_runs(server):
    with connect(server) as client, client.pipeline(transaction=False) as pipeline:
        for command in ("BGSAVE", "BGSAVE", "BGSAVE SCHEDULE", "SAVE"):
            pipeline.execute_command(*command.split())
        _, *refused = pipeline.execute(raise_on_error=False)
    assert list(map(str, refused)) == ["Background save already in progress"] * 3
    assert status(server)[1] > LEFT_AT


@pytest.mark.parametrize("stop", [b"SHUTDOWN SAVE", b"SHUTDOWN", signal.SIGTERM, signal.SIGINT])
def test_a_clean_stop_saves_every_acknowledged_transaction(server, dump, stop):
    acknowledged = {}

    def write(name):
        with connect(server) as client, suppress(redis.ConnectionError):
            for number in count(1):
                client.pipeline().set(f"a{name}", number).set(f"b{name}", number).execute()
                acknowledged[name] = number

    writers = [threading.Thread(target=write, args=(name,)) for name in range(4)]
    for writer in writers:
        writer.start()
    wait_until(lambda: len(acknowledged) == len(writers))
    server.ask(b"BGSAVE")
    if isinstance(stop, bytes):
        assert server.ask(stop) == b""  # a script may copy the file at once
    else:
        server.process.send_signal(stop)
        server.process.wait(WAIT_TIMEOUT_SECONDS)
    saved = strings_in(dump)
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    assert server.log_text().count(f"saved {dump}") <= 2
    for writer in writers:
        writer.join()
    for name, number in acknowledged.items():
        assert int(saved[f"a{name}"]) == int(saved[f"b{name}"]) >= number


@pytest.mark.parametrize(("second", "is_saved"), [(signal.SIGTERM, True), (signal.SIGINT, False)])
def test_only_sigint_abandons_the_save_of_a_stop(server, dump, second, is_saved):
    server.process.terminate()
    server.wait(lambda: "before the stop" in server.log_text())
    server.process.send_signal(second)
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    assert ("after" in strings_in(dump)) == is_saved
    server.start()
    assert status(server)[0] == ("ok" if is_saved else "err")
    assert server.ask(b"EXISTS after") == b":1\r\n"


def test_an_option_skips_the_save_of_a_stop(server, dump):
    before = dump.read_bytes()
    assert server.ask(b"CONFIG SET shutdown-on-sigterm nosave") == b"+OK\r\n"
    assert server.stop() == 0
    assert dump.read_bytes() == before


def test_systemd_is_asked_to_wait_for_the_save_of_a_stop(dump, monkeypatch):
    address = f"respkv-test-{os.getpid()}"
    monkeypatch.setenv("NOTIFY_SOCKET", "@" + address)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("\0" + address)
        manager.settimeout(WAIT_TIMEOUT_SECONDS)
        with ServerProcess(dump.parent, "--supervised", "systemd") as server:
            while manager.recv(100) != b"READY=1":
                pass
            assert server.stop() == 0
        assert manager.recv(100).startswith(b"EXTEND_TIMEOUT_USEC=")


@pytest.mark.parametrize("cause", ["is not an RDB file", "a script is still running"])
def test_a_failed_save_is_logged_and_does_not_prevent_the_stop(server, dump, cause):
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        if "script" in cause:
            server.ask(b"CONFIG SET busy-reply-threshold 10")
            client.sendall(b'EVAL "while true do end" 0\r\n')
            server.wait(lambda: server.ask(b"PING").startswith(b"-BUSY"))
        else:
            dump.write_bytes(b"mine")
        before = dump.read_bytes()
        assert server.stop() == 0
    assert f"the save failed, so {dump} is stale" in server.log_text()
    assert cause in server.log_text()
    assert dump.read_bytes() == before


@pytest.mark.parametrize("end", [ServerProcess.kill, stop_without_saving])
def test_an_interrupted_save_is_an_error_after_the_restart(server, dump, end):
    server.ask(b"BGSAVE")
    end(server)
    server.start()
    assert status(server) == ("err", LEFT_AT)
    assert dump.read_bytes() == OF_REDIS
    assert server.ask(b"SAVE") == b"+OK\r\n"
    assert status(server)[0] == "ok"


@pytest.mark.parametrize("was_renamed", [False, True])
def test_a_start_accepts_either_file_of_an_interrupted_replacement(server, dump, was_renamed):
    record = dump.with_name("redis-import.json")
    before = json.loads(record.read_text())
    server.ask(b"SAVE")
    server.kill()
    new = json.loads(record.read_text())["dump.rdb"]
    record.write_text(json.dumps(before | {"dump.rdb/next": new}))
    if not was_renamed:
        dump.unlink()
        dump.hardlink_to(dump.with_name("dump.rdb.from-redis"))
    server.start()
    assert server.ask(b"SAVE") == b"+OK\r\n"
    assert [path.read_bytes() for path in dump.parent.glob("dump.rdb.*")] == [OF_REDIS]


def test_a_file_that_does_not_fit_leaves_the_old_one(server, dump):
    with connect(server) as client:
        for number in range(3):
            client.set(number, os.urandom(1 << 20))
        client.save()
    before, (_, saved_at) = dump.read_bytes(), status(server)
    # Without new writes the server has no file to extend, so only the RDB file meets the limit.
    resource.prlimit(server.process.pid, resource.RLIMIT_FSIZE, (2 << 20, resource.RLIM_INFINITY))
    assert server.ask(b"SAVE").startswith(b"-ERR")
    assert status(server) == ("err", saved_at)
    assert dump.read_bytes() == before
    assert not list(dump.parent.glob("*.unfinished"))


def test_a_lost_value_fails_the_save_and_the_shutdown(server, dump):
    server.ask(b"SET key <value>")
    server.ask(b"SAVE")
    before, (_, saved_at) = dump.read_bytes(), status(server)
    stop_without_saving(server)
    for path in dump.parent.glob("records-*"):
        path.write_bytes(path.read_bytes().replace(b"<value>", b"<VALUE>"))
    server.start()
    assert server.ask(b"SHUTDOWN SAVE") == b"-ERR Errors trying to SHUTDOWN. Check logs.\r\n"
    assert status(server) == ("err", saved_at)
    assert server.ask(b"SET other 1") == b"+OK\r\n"
    assert server.ask(b"SHUTDOWN SAVE FORCE") == b""
    assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 0
    assert dump.read_bytes() == before
    assert "Traceback" not in server.log_text()


def test_dbfilename_cannot_name_another_file(server, volume):
    (volume / "notes.rdb").write_text("mine")
    (volume / "older.rdb").write_bytes(OF_REDIS)
    for name in (b"../outside.rdb", b"a/b.rdb"):
        assert server.ask(b"CONFIG SET dbfilename " + name).startswith(b"-ERR")
    assert server.ask(b"CONFIG SET dir " + bytes(volume.parent)).startswith(b"-ERR")
    for name in (b"identity", b"cluster", b"notes.rdb", b"older.rdb", b'""', b".."):
        assert server.ask(b"CONFIG SET dbfilename " + name) == b"+OK\r\n"
        assert server.ask(b"SAVE").startswith(b"-ERR")
    assert (volume / "notes.rdb").read_text() == "mine"
    assert not (volume / "cluster").exists()
    server.ask(b"CONFIG SET dbfilename new.rdb")
    assert server.ask(b"SAVE") == b"+OK\r\n"
    assert strings_in(volume / "new.rdb")["after"] == "2"


def test_the_option_turns_it_off(dump):
    with ServerProcess(dump.parent, "--save-rdb-file", "no") as server:
        assert "is stale, and no save updates it" in server.log_text()
        assert server.ask(b"SAVE") == b"+OK\r\n"
    assert dump.read_bytes() == OF_REDIS


def test_the_option_turns_it_on_in_any_directory(volume):
    with ServerProcess(volume) as server:
        server.ask(b"SET a 1")
        server.ask(b"SAVE")
        assert not (volume / "dump.rdb").exists()
        server.ask(b"CONFIG SET save-rdb-file yes")
        assert status(server) == ("ok", 0)
        server.ask(b"SAVE")
        server.stop()
        server.start()
        assert "is not loaded" not in server.log_text()
        server.ask(b"SET a 2")
        server.ask(b"SAVE")
    assert strings_in(volume / "dump.rdb") == {"a": "2"}


@pytest.fixture
def nodes(tmp_path):
    nodes = [ServerProcess(tmp_path / name) for name in "abc"]
    peers = " ".join([f"127.0.0.1:{node.port}" for node in nodes])
    try:
        for node in nodes:
            node.options = ("--cluster-peers", peers, "--save-rdb-file", "yes")
            node.launch()
        for node in nodes:
            node.wait_ready()
        yield nodes
    finally:
        for node in nodes:
            node.close()


def test_a_follower_saves_the_writes_of_all_nodes(nodes):
    for number, node in enumerate(nodes):
        assert nodes[number - 1].ask(b"SET a %d" % number) == b"+OK\r\n"
        assert node.ask(b"SAVE") == b"+OK\r\n"
        assert strings_in(node.directory / "dump.rdb") == {"a": str(number)}
    nodes[0].kill()
    nodes[1].kill()
    nodes[2].wait(lambda: nodes[2].ask(b"SAVE").startswith(b"-"))


@pytest.mark.parametrize("is_together", [False, True])
def test_each_node_saves_when_the_whole_deployment_stops(nodes, is_together):
    for node in nodes:
        assert node.ask(b"INCR a").startswith(b":")
    for node in nodes:
        assert node.ask(b"STRLEN a") == b":1\r\n"
    for node in nodes if is_together else ():
        node.process.terminate()
    for node in nodes:  # a second signal could reach a process that is already exiting
        assert (node.process.wait(WAIT_TIMEOUT_SECONDS) if is_together else node.stop()) == 0
        assert strings_in(node.directory / "dump.rdb") == {"a": "3"}


def test_a_file_that_another_server_wrote_meanwhile_is_not_replaced(server, dump):
    server.ask(b"SAVE")
    dump.write_bytes(OF_REDIS)
    assert server.ask(b"SAVE").startswith(b"-ERR")
    server.stop()
    assert "has changed since respkv saved it" in refusal(dump.parent)


@pytest.mark.reference
@pytest.mark.parametrize("back", [(), AOF], ids=["from-the-saved-file", "from-the-stale-aof"])
def test_going_back_and_forth_is_refused(volume, tmp_path, back):
    run_redis(volume, "SET a first", options=AOF)
    with ServerProcess(volume, *AOF) as server:
        server.ask(b"SET a ours")
        server.ask(b"SHUTDOWN SAVE")
        server.process.wait(WAIT_TIMEOUT_SECONDS)
    assert value(volume, "a", *AOF) == b"ours"
    (copy := tmp_path / "only the files of Redis").mkdir()
    shutil.copy2(volume / "dump.rdb", copy)
    shutil.copytree(volume / "appendonlydir", copy / "appendonlydir")
    assert "Start with --appendonly no" in refusal(copy, *AOF)
    if back:
        kept = volume / "appendonlydir/appendonly.aof.manifest.from-redis"
        kept.replace(kept.with_suffix(""))
    with Source(REDIS_7, volume, *back) as source:
        assert source.data.call("GET", "a") == (b"first" if back else b"ours")
        source.data.call("SET", "a", "theirs")
        source.data.call("PING" if back else "SAVE")
        assert source.stop() == 0
    assert "may each have writes that the other lacks" in refusal(volume, *AOF)


@pytest.mark.reference
def test_valkey_loads_what_is_saved_in_its_directory(volume):
    run_redis(volume, "HSET h f v", "HEXPIRE h 10000 FIELDS 1 f", "SAVE", kind=VALKEY)
    with ServerProcess(volume) as server:
        server.ask(b"SAVE")
        (volume / "dump.rdb.from-redis").unlink()
        server.ask(b"HSET h g w")
        assert server.ask(b"SAVE") == b"+OK\r\n"
    with Source(VALKEY, volume) as valkey:
        lasting, expiring = valkey.data.call("HTTL", "h", "FIELDS", "2", "g", "f")
        assert lasting == -1 < expiring
