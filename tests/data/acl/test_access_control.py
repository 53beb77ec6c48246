"""A node's local copy of the users, and which commands need the current ACL."""

from pathlib import Path

import pytest

import respkv.server.daemon.commands  # noqa: F401 - importing it declares the commands
from respkv.data.acl.without_quorum import needs_current_acl
from respkv.data.commands.table import resolve
from respkv.data.log.filesystem import RealFileSystem
from respkv.server.node.acl.files import NAME, UsersFile


@pytest.mark.parametrize(
    ("call", "asks"),
    [
        ("AUTH pw", False),
        ("AUTH default pw", False),
        ("AUTH bob default", True),
        ("HELLO 3 AUTH default pw SETNAME x", False),
        ("HELLO 3 SETNAME default AUTH bob pw", True),
        ("ACL WHOAMI", True),
    ],
)
def test_login_as_another_user_needs_the_current_acl(call: str, asks: bool) -> None:
    argv = call.encode().split()
    assert needs_current_acl(resolve(argv), argv) == asks


def test_corrupt_users_file_disables_the_default_user(tmp_path: Path) -> None:
    file = UsersFile(RealFileSystem(), str(tmp_path))
    assert file.read() == {}
    users = {b"bob": b"on nopass", b"default": b"on ~* +@all"}
    file.write(users)
    assert file.read() == users
    path = tmp_path / NAME
    intact = path.read_bytes()
    for broken in (intact[:-1], b"\0" * len(intact), b"x\n" + intact):
        path.write_bytes(broken)
        assert file.read()[b"default"] == b"off"
