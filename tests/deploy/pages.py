"""The examples in the pages of docs/deploy."""

import re
from textwrap import dedent

from tests.manual.pages import DOCS

DEPLOY = DOCS / "deploy"


def blocks(page: str, heading: str, language: str = "sh") -> list[str]:
    """Return the code blocks of a section, with continuation lines joined."""
    section = (DEPLOY / page).read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
    found = re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    assert found, f"{page} has no example under {heading!r}"
    return [dedent(block).replace("\\\n", "") for block in found]
