"""Advice on extras names their packages, because respkv itself is not on PyPI."""

import re
import shlex
import sys
import tomllib

from respkv.base.config.extras import EXTRAS, install_command
from tests.manual.generated import ROOT


def test_the_advice_installs_what_the_extra_declares_into_this_environment():
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    for extra in EXTRAS:
        words = shlex.split(install_command(extra).rpartition("&&")[2])
        packages = project["optional-dependencies"][extra]
        assert words == [sys.executable, "-m", "pip", "install", *packages]


def test_no_message_or_page_installs_respkv_by_name():
    advice = re.compile(rb"""(pip[x3]? install|uv add)\s+(-\S+\s+)*['"]?respkv(?![-/\w])""")
    paths = [*ROOT.glob("*"), *ROOT.glob("docs/**/*"), *ROOT.glob("respkv/**/*")]
    texts = [path for path in paths if path.is_file() and path.suffix not in (".pyc", ".so")]
    assert [path for path in texts if advice.search(path.read_bytes())] == []
