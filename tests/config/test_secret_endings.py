"""Secret files as editors save them."""

import pytest

from respkv.config.secrets import read_secret


@pytest.mark.parametrize("ending", [b"", b"\r\n\r\n", b"\n \n\n"])
def test_blank_lines_after_a_secret_are_ignored_and_its_spaces_are_kept(tmp_path, ending):
    (tmp_path / "secret").write_bytes(b"two words " + ending)
    assert read_secret(str(tmp_path / "secret")) == "two words "
