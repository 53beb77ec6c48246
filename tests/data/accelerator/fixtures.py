"""The fixture `accelerator`, and the option by which it takes another build."""

import shutil
import sys
from pathlib import Path

import pytest

from respkv.data.scripts.accelerator import Accelerator
from tests.data.accelerator.library import build, load


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--accelerator", type=Path, help="a compiled accelerator, to be tested")


@pytest.fixture(scope="session")
def accelerator_library(request: pytest.FixtureRequest) -> Path:
    if sys.platform == "win32" or not shutil.which("cc"):
        pytest.skip("the accelerator needs a C compiler and dlsym")
    folder = request.getfixturevalue("tmp_path_factory").mktemp("accelerator")
    return request.config.getoption("--accelerator") or build(folder, "-O1")


@pytest.fixture(scope="session")
def accelerator(accelerator_library: Path) -> Accelerator:
    return load(accelerator_library)
