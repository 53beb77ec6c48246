"""A standalone server with damaged data files."""

import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from random import Random

import pytest
import redis

from respkv.data.keyspace.cache.value_records import ATTACHED_BYTES
from tests.harness.client import Client
from tests.harness.http_server import HttpServer
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path / "data") as process:
        assert process.ask(b"MSET key <value> other intact") == b"+OK\r\n"
        assert process.ask(b"SAVE") == b"+OK\r\n"
        yield process


def restart_damaged(server: ServerProcess, old: bytes = b"<value>") -> Path:
    server.stop()
    path = server.overwrite_record(old, old.swapcase())
    server.start()
    return path


def is_lost(reply: object, key: str = "key") -> bool:
    return str(reply).startswith(f"DAMAGED The value of key '{key}' is lost")


def has_alarm(client: Client) -> bool:
    return b"alarm_data_damaged" in client.call("INFO")


@pytest.mark.parametrize("way_out", ["DEL key", "SET key new", "FLUSHALL", "PEXPIRE key 1"])
@pytest.mark.parametrize("damaged", [b"<value>", b"key<"], ids=["value", "name"])
def test_a_damaged_record_costs_only_its_key(server, damaged, way_out) -> None:
    path = restart_damaged(server, damaged)
    with Client(server.port) as client:
        assert client.call("SAVE") == b"OK"
        assert is_lost(client.call("GET", "key"))
        assert client.call("GET", "other") == b"intact"
        server.wait(lambda: f"alarm data_damaged: {path}" in server.log_text())
        assert client.call("SAVE") == b"OK"
        assert not isinstance(client.pipeline(way_out)[0], Exception)
        server.wait(lambda: not has_alarm(client))
    server.kill()
    server.start()
    assert server.ask(b"GET key") == (b"$3\r\nnew\r\n" if "SET" in way_out else b"$-1\r\n")
    assert "Traceback" not in server.log_text()


@pytest.mark.parametrize("others", [0, 6_000], ids=["at once", "in steps"])
@pytest.mark.parametrize("damaged", [b"<value>", b"key<"], ids=["value", "name"])
def test_a_list_of_keys_never_omits_a_lost_one(server, damaged, others) -> None:
    with Client(server.port) as client:
        client.pipeline(*[f"SET n{number} x" for number in range(others)], "SAVE")
    restart_damaged(server, damaged)
    scan = "SCAN 0 COUNT 10000 MATCH"
    with Client(server.port) as client:
        for line in (
            f"{scan} [ko]*",
            "KEYS [ko]*",
            "EVAL return(redis.call('KEYS','[ko]*')) 0",
            "MULTI|SET written 1|KEYS [ko]*|EXEC",
            f"{scan} o* TYPE string",
        ):
            reply = str(client.pipeline(*line.split("|"))[-1])
            if damaged == b"key<":
                assert "DAMAGED The value of a key whose name is unreadable" in reply
            else:
                assert ("b'other'" in reply, "b'key'" in reply) == (True, "TYPE" not in line)
        assert str(client.pipeline(f"{scan} k* TYPE string")[0]).startswith("DAMAGED")
        assert client.pipeline("DEL key", f"{scan} [ko]* TYPE string") == [1, [b"0", [b"other"]]]
    assert "Traceback" not in server.log_text()


def test_a_write_that_needs_a_lost_value_is_not_logged(server: ServerProcess) -> None:
    restart_damaged(server)
    with Client(server.port) as client:
        for line in ("APPEND key !", "RENAME key other", "SET key new GET", "BITOP NOT other key"):
            assert is_lost(client.pipeline(line)[0])
        assert "EXECABORT" in str(client.pipeline("MULTI", "DEL other", "INCR key", "EXEC")[-1])
        script = "return redis.pcall('COPY', KEYS[1], 'other', 'REPLACE')"
        assert is_lost(client.call("EVAL", script, "1", "key"))
    restart_damaged(server, b"<VALUE>")  # the operator restores the file
    with Client(server.port) as client:
        assert client.call("MGET", "key", "other") == [b"<value>", b"intact"]


def test_a_lost_value_stops_a_script_or_a_transaction_before_its_first_write(server) -> None:
    restart_damaged(server)
    take = "EVAL redis.pcall('DEL','other');return(redis.call('GET',KEYS[1])) 1 key"
    read = "EVAL return(redis.call('GET',KEYS[1])) 1 key"
    with Client(server.port) as client:
        for lines in (take, "MULTI|GET key|DEL other|EXEC", f"MULTI|DEL other|{read}|EXEC"):
            assert "'key' is lost" in str(client.pipeline(*lines.split("|"))[-1])
            assert client.call("GET", "other") == b"intact"
        assert client.pipeline("EVAL return(redis.call('DEL',KEYS[1])) 1 key") == [1]


@pytest.mark.parametrize(
    "lines",
    [
        "MULTI|DEL key|EVAL return(redis.call('RPUSH',KEYS[1],'a')) 1 key|EXEC",
        "DEL key|RPUSH key a",
        "MULTI|DEL key|RPUSH key a|EXEC",
        "MULTI|DEL key|EXEC|RPUSH key a",
        "FLUSHDB|RPUSH key a",
        "FLUSHALL|RPUSH key a",
    ],
)
def test_a_lost_key_can_be_deleted_and_used_in_one_request(server, lines) -> None:
    restart_damaged(server)
    with Client(server.port) as client:
        assert client.pipeline(*lines.split("|"))[-1] in (1, [1, 1])
    server.kill()
    server.start()
    assert server.ask(b"LPOP key") == b"$1\r\na\r\n"


def test_a_replay_that_needs_a_lost_value_presents_no_wrong_one(server: ServerProcess) -> None:
    lines = "SET copy old|COPY key copy REPLACE|APPEND key !|RENAME copy renamed|SET copy new"
    with Client(server.port) as client:
        client.pipeline(*lines.split("|"))
        for watched, written in ("key", "watching"), ("other", "unrelated"):
            client.call("WATCH", watched)  # in EXEC's batch it could not fail, and is not logged
            client.pipeline("MULTI", f"SET {written} 1", "EXEC")
    restart_damaged(server)
    for _ in range(2):
        with Client(server.port) as client:
            for key in ("key", "renamed", "watching"):
                assert is_lost(client.call("GET", key), key)
            assert client.call("MGET", "other", "copy", "unrelated") == [b"intact", b"new", b"1"]
            assert client.call("SAVE") == b"OK"
        server.kill()
        server.start()


def test_no_condition_is_decided_by_a_lost_value(server: ServerProcess) -> None:
    lines = "MULTI|SET equal 1|EXEC IFEQ key <value>|MULTI|SET exists 1|EXEC XX key"
    with Client(server.port) as client:
        client.pipeline(*lines.split("|"))
    restart_damaged(server)
    with Client(server.port) as client:
        assert is_lost(client.call("GET", "equal"), "equal")
        assert client.call("GET", "exists") == b"1"
        for body in ("DEL other", "GET other", "EVAL redis.call('DEL','other') 0"):
            for conditions in ("IFNE key v", "XX equal"):
                reply = client.pipeline("MULTI", body, f"EXEC {conditions}")[-1]
                assert str(reply).startswith("EXECABORT Transaction discarded because of: DAMAGED")
        assert client.call("GET", "other") == b"intact"


def test_a_replay_keeps_no_group_and_no_element_that_was_delivered(server: ServerProcess) -> None:
    with Client(server.port) as client, Client(server.port) as worker:
        for stream, field in (("bad", "<value>"), ("good", "intact")):
            client.pipeline(f"XADD {stream} 1-1 f {field}", f"XGROUP CREATE {stream} g 0")
        client.pipeline("DEL key", "RPUSH queue <value>", "SAVE")
        client.pipeline("XREADGROUP GROUP g c STREAMS bad good > >", "LPOP queue")
        worker.send("BLPOP", "queue", "0")
        server.wait(lambda: b"blocked_clients:1" in client.call("INFO", "clients"))
        client.pipeline("DEL queue", "RPUSH queue first second")
        assert worker.reply() == [b"queue", b"first"]
    server.stop()
    for path in server.directory.glob("records-*"):
        path.write_bytes(path.read_bytes().replace(b"<value>", b"<VALUE>"))
    server.start()
    with Client(server.port) as client:
        assert is_lost(client.call("XPENDING", "good", "g"), "good")
        assert is_lost(client.call("LPOP", "queue"), "queue")
        assert client.pipeline("DEL queue", "RPUSH queue third", "LPOP queue")[-1] == b"third"


def test_a_write_that_meets_a_lost_value_by_a_pattern_has_no_effect(server: ServerProcess) -> None:
    restart_damaged(server)
    with Client(server.port) as client:
        assert is_lost(client.pipeline("RPUSH ids ey", "SORT ids BY k* ALPHA STORE other")[-1])
        assert client.call("GET", "other") == b"intact"


def test_compaction_keeps_the_file_of_a_lost_value(server: ServerProcess) -> None:
    path = restart_damaged(server)
    with Client(server.port) as client:
        assert is_lost(client.call("GET", "key"))
        client.call("CONFIG", "SET", "cache-memory", "0")
        while b"compactions:0" in client.call("INFO", "storage"):
            client.call("SET", "other", bytes(100_000))
        assert client.call("SAVE") == b"OK"
    assert path.exists()
    restart_damaged(server, b"<VALUE>")
    assert server.ask(b"GET key") == b"$7\r\n<value>\r\n"


@pytest.mark.parametrize("has_later_write", [False, True])
@pytest.mark.parametrize("fault", ["deleted", "zeroed"])
def test_save_replaces_files_without_which_it_would_not_open(
    server, fault, has_later_write
) -> None:
    for path in server.directory.glob("*index-*"):
        path.unlink() if fault == "deleted" else path.write_bytes(bytes(path.stat().st_size))
    if has_later_write:
        server.ask(b"SET later 1")
    assert server.ask(b"SAVE") == b"+OK\r\n"
    server.kill()
    server.start()
    assert server.ask(b"DBSIZE") == b":%d\r\n" % (2 + has_later_write)


@pytest.mark.parametrize("is_running", [True, False], ids=["running", "stopped"])
@pytest.mark.parametrize(
    "kind", ["checkpoint", "mirror-checkpoint", "index", "mirror-index", "records", "value"]
)
def test_a_flipped_bit_in_any_file_costs_at_most_one_key(tmp_path, kind, is_running) -> None:
    random = Random(f"{kind} {is_running}")
    data = {b"key:%d" % at: random.randbytes(random.choice((10, 5_000))) for at in range(200)}
    data[b"large"] = random.randbytes(ATTACHED_BYTES + 1)
    with ServerProcess(tmp_path / "data", "--cache-memory", "10kb") as server:
        with Client(server.port) as client:
            client.pipeline(*[("SET", key, value) for key, value in data.items()], "SAVE")
        if not is_running:
            server.stop()
        path = random.choice(sorted(server.directory.glob(f"{kind}-*")))
        with path.open("r+b") as file:
            content = file.read()
            at = file.seek(random.randrange(len(content)))
            file.write(bytes([content[at] ^ 1 << random.randrange(8)]))
        if not is_running:
            server.start()
        with Client(server.port) as client:
            lost = [key for key, value in data.items() if client.call("GET", key) != value]
            assert len(lost) <= (kind in ("records", "value"))
            for key in lost:
                assert is_lost(client.call("GET", key), key.decode())
                assert client.call("SET", key, data[key]) == b"OK"
        if not lost and kind != "records":  # nobody asks the server to mend it
            server.wait(lambda: "partition 0 is repaired" in server.log_text())
        server.kill()
        server.start()
        with Client(server.port) as client:
            assert client.call("MGET", *data) == list(data.values())


def test_a_missing_manifest_or_mirror_is_written_again(server: ServerProcess) -> None:
    for kind in ("checkpoint-*", "mirror-*", "index-*"):
        server.kill()
        for path in server.directory.glob(kind):
            path.unlink()
        server.start()
        server.wait(lambda kind=kind: any(server.directory.glob(kind)))
        assert server.ask(b"SAVE") == b"+OK\r\n"
        assert server.ask(b"GET key") == b"$7\r\n<value>\r\n"


def test_a_crash_between_replacing_a_manifest_and_its_mirror_is_no_damage(server) -> None:
    (mirror,) = server.directory.glob("mirror-checkpoint-*")
    manifest = mirror.with_name(mirror.name.removeprefix("mirror-"))
    old = mirror.read_bytes()
    next(server.directory.glob("mirror-index-*")).unlink()  # the next checkpoint has the same name
    server.wait(lambda: manifest.read_bytes() != old)
    server.stop()
    mirror.write_bytes(old)
    server.start()
    server.wait(lambda: not mirror.exists())  # a later checkpoint has replaced both
    assert "damaged" not in server.log_text()


def test_data_that_is_still_in_memory_is_written_again(server: ServerProcess) -> None:
    assert server.ask(b"SETRANGE large 9000000 end") == b":9000003\r\n"
    assert server.ask(b"SAVE") == b"+OK\r\n"
    server.process.send_signal(signal.SIGSTOP)  # or a repair could end before the damage does
    server.overwrite_record(b"<value>", b"<VALUE>")
    for pattern in ("*index-*", "value-*", "records-*"):
        for path in server.directory.glob(pattern):
            path.unlink(missing_ok=True)
    server.process.send_signal(signal.SIGCONT)
    server.wait(lambda: "partition 0 is repaired" in server.log_text())
    server.kill()
    server.start()
    assert server.ask(b"GET key") == b"$7\r\n<value>\r\n"
    assert server.ask(b"GETRANGE large -3 -1") == b"$3\r\nend\r\n"


def test_records_since_the_checkpoint_are_rebuilt_from_the_log(server: ServerProcess) -> None:
    assert server.ask(b"CONFIG SET cache-memory 0") == b"+OK\r\n"
    assert server.ask(b"SET recent <recent>") == b"+OK\r\n"
    server.wait_for_record(b"<recent>")
    server.overwrite_record(b"<recent>", b"<RECENT>")
    server.wait(lambda: server.ask(b"GET recent") == b"$8\r\n<recent>\r\n")
    assert "rebuilding it from its other files" in server.log_text()


@pytest.mark.parametrize("write", ["LPOP queue", "LREM queue 0 none", "EVAL"])
def test_a_damaged_page_costs_only_its_collection(server: ServerProcess, write: str) -> None:
    jobs = [b"<job %d>" % number for number in range(20_000)]
    with Client(server.port) as client:
        assert client.pipeline(("RPUSH", "queue", *jobs), "SAVE") == [len(jobs), b"OK"]
    restart_damaged(server, b"<job 0>" if write.startswith("LPOP") else b"<job 9000>")
    with Client(server.port) as client:
        script = ("EVAL", "return redis.call('LSET', KEYS[1], 9000, 'x')", "1", "queue")
        reply = client.pipeline(script if write == "EVAL" else write)[0]
        assert "The value of key 'queue' is lost" in str(reply)
        assert is_lost(client.call("RPUSH", "queue", "x"), "queue")
        server.wait(lambda: "the value of key 'queue' is lost" in server.log_text())
        assert client.pipeline("GET other", "DEL queue", "SAVE") == [b"intact", 1, b"OK"]
        server.wait(lambda: not has_alarm(client))


@pytest.mark.parametrize("in_transaction", [False, True])
def test_a_long_reply_that_meets_a_damaged_page_never_looks_complete(server, in_transaction):
    jobs = [b"<job %d>" % number for number in range(30_000)]
    with Client(server.port) as client:
        client.pipeline(("RPUSH", "queue", *jobs), "SAVE")
    restart_damaged(server, b"<job 9000>")
    with redis.Redis(port=server.port, retry=None) as client:
        with pytest.raises((redis.ConnectionError, redis.ResponseError)):
            client.pipeline(in_transaction).lrange("queue", 0, -1).get("other").execute()
        assert client.lrange("queue", 0, 4_999) == jobs[:5_000]
        assert client.get("other") == b"intact"
    assert "Traceback" not in server.log_text()


@pytest.mark.parametrize("damaged", [b"<word>", b"doc:lost"], ids=["value", "name"])
def test_a_search_does_not_omit_a_lost_document(server, damaged):
    with Client(server.port) as client:
        client.pipeline(
            "FT.CREATE docs PREFIX 1 doc: SCHEMA t TEXT",
            "FT.CREATE notes PREFIX 1 note: SCHEMA t TEXT",
            *("HSET doc:lost t <word>", "HSET doc:kept t word", "SAVE"),
        )
    restart_damaged(server, damaged)
    with Client(server.port) as client:
        for line in ("FT.SEARCH docs word NOCONTENT", "FT.AGGREGATE docs word"):
            assert str(client.pipeline(line)[0]).startswith("DAMAGED The value of ")
        assert isinstance(client.call("FT.INFO", "docs"), list)
        if damaged == b"<word>":  # a key without a name may belong to any index
            assert client.call("FT.SEARCH", "notes", "*") == [0]
        assert client.call("DEL", "doc:lost") == 1
        assert client.call("FT.SEARCH", "docs", "word", "NOCONTENT") == [1, b"doc:kept"]


def test_salvage_advises_a_start_before_a_restore_that_loses_a_record(server):
    server.stop()
    server.overwrite_record(b"<value>", b"<VALUE>")
    command = [sys.executable, "-m", "respkv", "wal", "salvage", server.directory]
    advice = subprocess.run(command, capture_output=True, text=True, check=False).stdout
    assert 0 <= advice.find("First start the server") < advice.find("--accept-loss")


def test_http_reports_a_lost_value_as_an_error_of_the_server(server):
    restart_damaged(server)
    with HttpServer(server.port) as http:
        status, problem = http.ask("/kv/key")
    assert (status, is_lost(problem["detail"])) == (500, True)
