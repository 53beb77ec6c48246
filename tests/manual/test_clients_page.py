"""docs/clients.md shows the code and the versions that the ecosystem tier runs."""

import re
import textwrap

import pytest

from tests.applications.clients.programs import HERE, SOURCES
from tests.manual.pages import DOCS

PAGE = (DOCS / "clients.md").read_text()


@pytest.mark.parametrize("library", SOURCES)
def test_the_example_is_the_code_of_the_driver(library: str) -> None:
    source = SOURCES[library]
    (code,) = re.findall(r"// begin docs/clients.md\n(.*?)\s*// end", source.read_text(), re.DOTALL)
    assert f"## {library}\n\n```{source.suffix[1:]}\n{textwrap.dedent(code)}\n```" in PAGE


@pytest.mark.parametrize("library", SOURCES)
def test_the_version_is_the_pinned_one(library: str) -> None:
    pins = (HERE / "java/pom.xml").read_text() + (HERE / "go/go.mod").read_text()
    (version,) = re.findall(rf"{library.lower()}\S*\s+(?:<version>|v)(\d+\.\d+\.\d+)", pins)
    assert f"[{library}](#{library.lower()}) {version} |" in PAGE
