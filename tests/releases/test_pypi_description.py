"""The package's description has no link that would be broken on PyPI."""

import re
import shutil
import subprocess
import sys

from tests.manual.generated import ROOT

ON_GITHUB = {
    "GITHUB_SERVER_URL": "https://example.com",
    "GITHUB_REPOSITORY": "owner/respkv",
    "GITHUB_SHA": "abc",
}


def description(directory, environment):
    readme = directory / "README.md"
    shutil.copy(ROOT / "README.md", readme)
    script = ROOT / ".ci" / "pypi_description.py"
    subprocess.run([sys.executable, script, readme], env=environment, check=True)
    text = readme.read_text()
    assert re.findall(r"\]\((?!https://|#).*", text) == []
    return text


def test_links_lead_to_the_commit_that_was_built(tmp_path):
    text = description(tmp_path, ON_GITHUB)
    assert "[changelog](https://example.com/owner/respkv/blob/abc/CHANGELOG.md)" in text
    assert "](https://example.com/owner/respkv/raw/abc/docs/dashboard.png)" in text


def test_without_a_repository_the_text_of_a_link_remains(tmp_path):
    text = description(tmp_path, {})
    assert "alpha (changelog)" in text
    assert "dashboard.png" not in text
