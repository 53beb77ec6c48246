"""Formats counts and sizes for messages."""


def plural(count: int, noun: str) -> str:
    """Return a count with its regular noun, such as `1 node` or `3 nodes`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def megabytes(size: int) -> str:
    """Format a byte count in decimal megabytes."""
    return f"{size / 1e6:,.1f} MB"
