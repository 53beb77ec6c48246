"""A file of Redis that the server may not read stops only a start that depends on it."""

import os

import pytest

from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.tools.migration.first_start.test_rdb_saves import LEFT_AT, OF_REDIS

pytestmark = pytest.mark.system

AOF = "appendonlydir/appendonly.aof.1.incr.aof"


class Unprivileged(ServerProcess):
    """Obeys the modes of files, even as root."""

    fork_servers = None

    def spawn(self, command, **options):
        prefix = [] if os.geteuid() else ["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
        return super().spawn([*prefix, *command], **options)

    def refusal(self):
        self.launch()
        try:
            assert self.process.wait(WAIT_TIMEOUT_SECONDS) == 1
        finally:
            self.close()
        return self.log_text().splitlines()[-1]


@pytest.fixture
def server(tmp_path):
    (parts := tmp_path / "volume/appendonlydir").mkdir(parents=True)
    (dump := parts.parent / "dump.rdb").write_bytes(OF_REDIS)
    os.utime(dump, (LEFT_AT, LEFT_AT))
    (parts.parent / AOF).write_bytes(b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n")
    (parts / "appendonly.aof.manifest").write_text("file appendonly.aof.1.incr.aof seq 1 type i\n")
    yield Unprivileged(parts.parent, "--appendonly", "yes")
    parts.chmod(0o700)


def assert_starts(server):
    with server:
        assert server.ask(b"GET a") == b"$1\r\n1\r\n"


def test_imported_files_may_become_unreadable(server):
    assert_starts(server)
    for name in "dump.rdb", AOF, "appendonlydir":
        (server.directory / name).chmod(0)
        assert_starts(server)
    (server.directory / "redis-import.json").unlink()
    assert_starts(server)


def test_an_import_needs_no_older_dump_but_notices_its_change(server):
    (dump := server.directory / "dump.rdb").chmod(0)
    assert_starts(server)
    assert_starts(server)
    os.utime(dump)
    assert "Make it readable" in server.refusal()


@pytest.mark.parametrize("name", [AOF, "appendonlydir"])
def test_a_first_start_does_not_pass_over_unreadable_data(server, name):
    (server.directory / name).chmod(0)
    assert "Permission denied" in server.refusal()
