"""Converts Python keyword options, such as `protected_mode=False`, to configuration directives."""

import os
from collections.abc import Mapping


def directives(options: Mapping[str, object]) -> dict[str, str]:
    """Return the options as directive names and values, in command-line form."""
    return {name.replace("_", "-"): _format_value(value) for name, value in options.items()}


def _format_value(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return " ".join(map(_format_value, value))
    return os.fsdecode(value) if isinstance(value, bytes | os.PathLike) else str(value)
