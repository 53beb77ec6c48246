"""Options as Python programs give them: `maxmemory="1gb"`, `protected_mode=False`."""

import os
from collections.abc import Mapping


def directives(options: Mapping[str, object]) -> dict[str, str]:
    """Return their names and texts as a command line has them."""
    return {name.replace("_", "-"): _text(value) for name, value in options.items()}


def _text(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return " ".join(map(_text, value))
    return os.fsdecode(value) if isinstance(value, bytes | os.PathLike) else str(value)
