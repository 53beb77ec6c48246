"""Reading certificate expiry dates from PEM files."""

import time
from pathlib import Path

import pytest

from respkv.server.network.tls.certificates import parse_expiries
from tests.harness.certificates import Authority

pytestmark = pytest.mark.system

DAY = 86_400


def test_expiry_of_each_certificate_in_a_file_is_read(tmp_path: Path) -> None:
    """Dates from 2050 on use a different encoding."""
    authority = Authority(tmp_path)
    days = (1, 20_000, -1)
    files = [Path(authority.issue(str(end), days=end).cert).read_text() for end in days]
    ends = parse_expiries("a comment\n" + "\n".join(files))
    assert [round((end - time.time()) / DAY) for end in ends] == list(days)


@pytest.mark.parametrize("text", ["", "x", "-----BEGIN CERTIFICATE-----\n-----END CERTIFICATE"])
def test_file_may_contain_no_certificates(text: str) -> None:
    assert parse_expiries(text) == []


def test_a_damaged_certificate_is_refused(tmp_path: Path) -> None:
    lines = Path(Authority(tmp_path).cert).read_text().splitlines()
    for damaged in (
        [*lines[:2], lines[-1]],
        [lines[0], "MA==", lines[-1]],
        [lines[0], "%", lines[-1]],
    ):
        with pytest.raises(ValueError, match=r"."):
            parse_expiries("\n".join(damaged))
