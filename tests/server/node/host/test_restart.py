"""Stored data stays readable, whatever the options of the next start are."""

import contextlib
import ctypes
import json
import os
import select
import signal
import sys
from pathlib import Path

import pytest
import redis

from respkv.base.entry import Entry
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.wire.run import encode_command
from respkv.replication.replica.execution.replay import apply_entry
from respkv.replication.replica.snapshots.saved_states import IN_PROCESS_BYTES
from tests.harness.client import Client
from tests.harness.process import ServerProcess
from tests.harness.wait import wait_until

pytestmark = pytest.mark.system

LONGER_THAN_BY_DEFAULT = (512 << 20) + 1  # proto-max-bulk-len


def test_a_value_longer_than_the_current_bulk_limit_is_replayed() -> None:
    payload = encode_command([b"SET", b"k", bytes(LONGER_THAN_BY_DEFAULT)])
    keyspace = Keyspace()
    apply_entry(keyspace, Entry(1, 1, 0, payload))
    value = keyspace.lookup(b"k")
    assert isinstance(value, bytes)
    assert len(value) == LONGER_THAN_BY_DEFAULT


def test_lowering_databases_does_not_lose_keys(tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data", "--databases", "32")
    with server:
        client = redis.Redis(port=server.port)
        client.set("here", "1")
        assert client.copy("here", "copied", destination_db=20)
        assert redis.Redis(port=server.port, db=30).set("far", "1")
    server.options = ("--databases", "4")
    with server:
        client = redis.Redis(port=server.port)
        assert client.get("here") == b"1"
        assert server.ask(b"SAVE") == b"+OK\r\n"
    server.options = ("--databases", "64")
    with server:
        assert redis.Redis(port=server.port, db=20).get("copied") == b"1"
        assert redis.Redis(port=server.port, db=30).get("far") == b"1"
        assert redis.Redis(port=server.port, db=60).set("new", "1")


def test_a_write_to_an_out_of_range_database_stays_refused_on_replay(tmp_path: Path) -> None:
    server = ServerProcess(tmp_path / "data", "--databases", "4")
    with server:
        client = redis.Redis(port=server.port)
        client.set("here", "1")
        answer = server.ask(b"COPY here there DB 5")
        assert answer == b"-ERR DB index is out of range\r\n"
    server.options = ("--databases", "16")
    with server:
        assert redis.Redis(port=server.port, db=5).dbsize() == 0


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux kills the children")
def test_killed_server_restarts_although_its_children_were_frozen(tmp_path: Path) -> None:
    with ServerProcess(tmp_path) as server, contextlib.ExitStack() as cleanup:
        client = redis.Redis(port=server.port)
        client.set("k", bytes(IN_PROCESS_BYTES + 1))
        pid = client.info("server")["process_id"]
        listing = Path(f"/proc/{pid}/task/{pid}/children")
        client.save()
        (replica,) = json.loads(client.execute_command("RESPKV.BACKUP", "STATUS"))["replicas"]
        backup = cleanup.enter_context(Client(server.port))
        backup.send_all(f"RESPKV.BACKUP SNAPSHOT 0 {replica['snapshot_index']} 0")
        wait_until(lambda: len(listing.read_text().split()) == 2)  # for fsync and the snapshot
        client.ping()  # the server has finished starting the process
        for child in listing.read_text().split():
            handle = ctypes.CDLL(None).pidfd_open(int(child), 0)  # `os` may lack it
            cleanup.callback(assert_exits, int(child), handle)
            os.kill(int(child), signal.SIGSTOP)
        server.kill()
        server.start()
        assert server.ask(b"EXISTS k") == b":1\r\n"


def assert_exits(pid: int, pidfd: int) -> None:
    has_exited = select.select([pidfd], [], [], 10)[0]
    if not has_exited:
        os.kill(pid, signal.SIGKILL)
    os.close(pidfd)
    assert has_exited
