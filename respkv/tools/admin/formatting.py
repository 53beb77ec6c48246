"""Formats counts, sizes and keys for messages."""

SHOWN_BYTES = 100


def shown(key: bytes) -> str:
    """Return a key in quotes, shortened, and with control characters escaped."""
    start = key[:SHOWN_BYTES]
    try:
        text = repr(start.decode())
    except UnicodeDecodeError:
        text = repr(start)[1:]
    return text + "..." * (len(key) > SHOWN_BYTES)


def plural(count: int, noun: str) -> str:
    """Return a count with its regular noun, such as `1 node` or `3 nodes`."""
    return f"{count} {noun}{'' if count == 1 else 's'}"


def partitions_text(numbers: list[int]) -> str:
    """Name partitions in a sentence, as in "partitions 1, 4"."""
    return f"partition{'s' if len(numbers) > 1 else ''} {', '.join(map(str, numbers))}"


def number_ranges(numbers: list[int]) -> str:
    """Return ascending numbers with consecutive ones as ranges, such as `0-3, 7`."""
    runs: list[list[int]] = []
    for number in numbers:
        if runs and runs[-1][-1] == number - 1:
            runs[-1][1:] = [number]
        else:
            runs.append([number])
    return ", ".join(["-".join(map(str, run)) for run in runs])


def megabytes(size: int) -> str:
    """Format a byte count in decimal megabytes."""
    return f"{size / 1e6:,.1f} MB"


def format_table(rows: list[list[str]]) -> str:
    """Format rows as left-aligned columns."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in rows
    )
