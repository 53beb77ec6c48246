"""A standalone server with damaged data files."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.harness.process import ServerProcess
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

pytestmark = pytest.mark.system


@pytest.fixture
def server(tmp_path: Path) -> Iterator[ServerProcess]:
    with ServerProcess(tmp_path / "data") as process:
        assert process.ask(b"MSET key <value> other intact") == b"+OK\r\n"
        assert process.ask(b"SAVE") == b"+OK\r\n"
        yield process


def overwrite(server: ServerProcess, old: bytes, new: bytes) -> Path:
    path = next(at for at in server.directory.glob("records-*") if old in at.read_bytes())
    with path.open("r+b") as file:
        file.seek(file.read().index(old))
        file.write(new)
    return path


def test_the_server_names_the_file_and_skips_no_write(server: ServerProcess) -> None:
    server.stop()
    path = overwrite(server, b"<value>", b"<VALUE>")
    server.start()
    server.wait(lambda: f"alarm data_damaged: {path}" in server.log_text())
    assert server.ask(b"GET other") == b"$6\r\nintact\r\n"
    assert server.ask(b"APPEND key !") == b""
    for launches in (False, True, True):  # two crashes in one entry would make it a poison entry
        if launches:
            server.launch()
        assert server.process.wait(WAIT_TIMEOUT_SECONDS) == 1
        last = server.log_text().splitlines()[-1]
        assert f"{path} is damaged" in last
        assert f"respkv wal salvage {server.directory}" in last
    overwrite(server, b"<VALUE>", b"<value>")
    server.start()
    assert server.ask(b"GET key") == b"$8\r\n<value>!\r\n"
    assert "Traceback" not in server.log_text()


def test_data_that_is_still_in_memory_is_written_again(server: ServerProcess) -> None:
    assert server.ask(b"SETRANGE large 9000000 end") == b":9000003\r\n"
    assert server.ask(b"SAVE") == b"+OK\r\n"
    server.process.send_signal(signal.SIGSTOP)  # or a repair could end before the damage does
    overwrite(server, b"<value>", b"<VALUE>")
    for pattern in ("index-*", "value-*", "records-*"):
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

    def is_written() -> bool:
        server.ask(b"SET filler " + b"x" * 30_000)
        return any(b"<recent>" in at.read_bytes() for at in server.directory.glob("records-*"))

    server.wait(is_written)
    overwrite(server, b"<recent>", b"<RECENT>")
    server.wait(lambda: server.ask(b"GET recent") == b"$8\r\n<recent>\r\n")
    assert "rebuilding it from its other files" in server.log_text()
