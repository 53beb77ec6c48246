"""Users in an aclfile and in `user` directives: ACL LOAD, ACL SAVE and startup."""

import re
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from respkv.cli.server import server as run_server
from tests.data.commands.reference import REDIS_8, Reference
from tests.harness.client import InlineClient, call_with_retries
from tests.harness.local_cluster import LocalCluster
from tests.harness.local_replicated import LocalReplicated
from tests.harness.ports import listening_port
from tests.harness.process import ServerProcess

pytestmark = pytest.mark.system

ADMIN = "user admin on >sesame ~* &* +@all\n"
CLOSED = f"user default off\n{ADMIN}"
FILES = [
    *("", "user", "user a", "USER a on", "user a on\nuser a off", "user a bad worse +nope"),
    *("user a (+get", 'user a  on   >"x"'),
    *("user a <x\n\nuser b #12", "  user a on >x %R~a* &b +get (~c +set)\r\n\r\nuser b reset"),
    *("user default on nopass ~a +@all", "user default on nopass ~* &* +@all", "user a ~* ~b"),
]


def as_admin(server: ServerProcess, *lines: str) -> Any:
    return [call_with_retries(server, line, "admin sesame") for line in lines][-1]


def others_after_restart(server: ServerProcess) -> list[bytes]:
    server.kill()
    server.start()
    return [name for name in as_admin(server, "ACL USERS") if name not in (b"admin", b"default")]


@pytest.mark.reference
def test_files_are_loaded_and_saved_as_by_redis(tmp_path: Path) -> None:
    file = tmp_path / "users.acl"
    file.touch()
    options = ("--aclfile", str(file))

    def transcript(server: ServerProcess | Reference) -> list[Any]:
        found = []
        with InlineClient(server) as talk:
            for text in FILES:
                file.write_text(text)
                found += [
                    text,
                    *talk.pipeline("ACL LOAD", "ACL LIST", "ACL SAVE"),
                    file.read_text(),
                ]
            file.unlink()
            found += talk.pipeline("ACL LOAD", "ACL SETUSER a on >pw +@all", "CONFIG SET aclfile x")
            with InlineClient(server, "a pw") as one, InlineClient(server, "a pw") as other:
                found += [one("ACL SETUSER a <pw"), one("ACL SAVE"), other("PING")]
                return [*found, one("ACL LOAD"), one("PING"), other("PING"), talk("PING")]

    with (
        ServerProcess(tmp_path / "data", *options) as ours,
        closing(Reference(tmp_path, *options, port=listening_port(), kind=REDIS_8)) as reference,
    ):
        explanation = r"(Word \d+ of the line [^.]*\. [^.]*|A selector in parentheses [^.]*)\. "
        unexplained = [
            re.sub(explanation, "", each) if isinstance(each, str) else each
            for each in transcript(ours)
        ]
        assert unexplained == transcript(reference)


@pytest.mark.parametrize("save", ["ACL SAVE", "CONFIG REWRITE"])
def test_startup_loads_the_file_only_if_it_was_edited(tmp_path: Path, save: str) -> None:
    first = f"{CLOSED}user bob on >sesame (~a +get)\n"
    file = tmp_path / "users.conf"
    file.write_text(first)
    option = "--aclfile=../users.conf" if save == "ACL SAVE" else str(file)
    with ServerProcess(tmp_path / "data", option) as server:
        assert server.ask(b"GET a").startswith(b"-NOAUTH")
        as_admin(server, "ACL DELUSER bob", "ACL SETUSER carol >sesame '~\"' (+get)", "SAVE")
        file.write_text(f"# saved again\n{first}", encoding="utf-8-sig", newline="\r\n")
        assert others_after_restart(server) == [b"carol"]
        assert as_admin(server, save) == b"OK"
        assert "user carol" in file.read_text()
        as_admin(server, "ACL DELUSER carol", "ACL SETUSER dan")
        assert others_after_restart(server) == [b"dan"]
        file.write_text(first, encoding="utf-8-sig")
        assert others_after_restart(server) == [b"bob"]
        file.write_text("")
        server.kill()
        server.options += ("--requirepass", "other")
        server.start()
        with InlineClient(server, "other") as talk:
            assert talk.until_run("ACL USERS") == [b"default"]
    for path in (server.log, *server.directory.rglob("*")):
        assert not path.is_file() or b"sesame" not in path.read_bytes()


@pytest.mark.parametrize(
    "line",
    ["user a sesame", "user a <sesame", "user a (>sesame", "user a\von\v>sesame", "user a #sesame"],
)
def test_invalid_line_is_reported_without_its_password(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], line: str
) -> None:
    file = tmp_path / "users.acl"
    file.write_text(f"\n{line}\n")
    assert run_server(["--aclfile", str(file), "--dir", str(tmp_path), "--port", "0"]) == 2
    stderr = capsys.readouterr().err
    assert f"{file}:2: " in stderr
    assert "sesame" not in stderr


@pytest.mark.parametrize("kind", [LocalCluster, LocalReplicated])
def test_file_of_one_node_applies_to_all_nodes(tmp_path: Path, kind: type[LocalCluster]) -> None:
    nodes = kind(tmp_path, "--cluster-hold-ms", "300")
    files = [tmp_path / f"{number}.acl" for number in range(3)]
    for node, file in zip(nodes.nodes, files, strict=True):
        file.write_text(f"{ADMIN}user bob\n")
        node.options += ("--aclfile", str(file))
    with nodes:
        first, second, _ = nodes.nodes
        for node in nodes.nodes:
            assert b"bob" in as_admin(node, "ACL USERS")
        files[1].write_text(f"{ADMIN}user carol\n")
        assert as_admin(second, "ACL LOAD") == b"OK"
        assert as_admin(first, "ACL SAVE") == b"OK"
        assert "user carol" in files[0].read_text()
        for node in nodes.nodes:
            node.kill()
        files[0].write_text(CLOSED)
        first.start()
        assert first.ask(b"PUBLISH a b").startswith(b"-NOAUTH")  # no leader
        info = as_admin(first, "INFO replication")  # Datadog's check needs master_link_down_since
        assert (b"master_link_status:down" in info) == (b"master_link_down_since" in info)
        second.start()  # its file is stale but unchanged, so it is not loaded
        assert as_admin(first, "ACL USERS") == [b"admin", b"default"]
        assert as_admin(second, "ACL USERS") == [b"admin", b"default"]
        assert second.ask(b"PING").startswith(b"-NOAUTH")
        assert nodes.errors_logged() == []
