"""An aclfile left empty by a failed deployment does not disable authentication."""

from pathlib import Path

import pytest

from respkv.base.config import ConfigError
from respkv.testing.simulation.machine import Machine
from respkv.testing.simulation.machines import Machines
from respkv.testing.simulation.world import World

CLOSED = {b"default": b"off -@all", b"admin": b"on nopass ~* &* +@all"}


def start(file: Path, text: str, stored: dict[bytes, bytes], **options: str) -> bool:
    """Return whether a node with these stored users and this aclfile requires a password."""
    file.write_text(text)
    machine = Machine(Machines(World(1), 1), 1, {"aclfile": str(file), **options})
    machine.reset()
    users = machine.node.users
    users.load_at_startup(stored)
    return users.requires_password


@pytest.mark.parametrize("text", ["", "\n# generated\n"])
def test_startup_is_refused_if_it_would_remove_the_password(tmp_path: Path, text: str) -> None:
    with pytest.raises(ConfigError, match="declares no users"):
        start(tmp_path / "acl", text, CLOSED)


def test_line_suggested_by_the_error_disables_authentication(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert not start(tmp_path / "acl", "user default on nopass ~* &* +@all", CLOSED)
    assert "no longer needs a password" in caplog.text


def test_empty_file_with_requirepass_is_loaded_with_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert start(tmp_path / "acl", "", CLOSED, requirepass="secret")
    assert "removes all users" in caplog.text


def test_first_start_with_an_empty_file_warns_of_open_access(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    assert not start(tmp_path / "acl", "", {})
    assert "full access without a password" in caplog.text
