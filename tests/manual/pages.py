"""The examples in the manual, for tests and benchmarks that run them."""

import re
from pathlib import Path

DOCS = Path(__file__).resolve().parents[2] / "docs"


def examples(page: str) -> str:
    """Return all Python of a page as one module."""
    return "\n".join(re.findall(r"```python\n(.*?)```", (DOCS / page).read_text(), re.DOTALL))


def files(page: str) -> dict[str, str]:
    """Return the examples that begin with a file name in a comment, by that name."""
    pattern = r"```\w+\n(?:#|//) (\w+\.\w+)\n(.*?)```"
    return dict(re.findall(pattern, (DOCS / page).read_text(), re.DOTALL))
