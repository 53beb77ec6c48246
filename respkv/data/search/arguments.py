"""Reads the arguments of FT.CREATE and FT.SEARCH, and words their errors."""

from math import inf, nan

from respkv.base.errors import CommandError


def quoted(raw: bytes | str) -> str:
    """Return the start of a client's text, for a message."""
    return repr(raw[:64] if isinstance(raw, str) else raw[:64].decode(errors="replace"))


def invalid(message: str) -> CommandError:
    return CommandError(b"ERR " + message.encode(errors="replace"))


def unsupported(feature: str) -> CommandError:
    return invalid(f"{feature} is not supported; see docs/search.md")


def number_or_nan(raw: bytes) -> float:
    """Return a decimal number or an infinity, or NaN for any other text."""
    try:
        return nan if len(raw) > 400 or 95 in raw else float(raw)  # Python accepts 1_000
    except ValueError:
        return nan


def parse_count(raw: bytes, name: str, low: int = 0, high: int = 2**63) -> int:
    if len(raw) < 20 and raw.isdigit() and low <= (count := int(raw)) <= high:
        return count
    limits = f"of at least {low}" if high == 2**63 else f"from {low} to {high}"
    raise invalid(f"{name} needs an integer {limits}, not {quoted(raw)}")


def parse_amount(raw: bytes, name: str, high: float = inf) -> float:
    """Return a number from 0 to `high`."""
    if 0 <= (number := number_or_nan(raw)) <= high:
        return number
    limits = "of at least 0" if high == inf else f"from 0 to {high:.0f}"
    raise invalid(f"{name} needs a number {limits}, not {quoted(raw)}")


class Arguments:
    """A cursor over arguments. `option` is the name that an error mentions."""

    def __init__(self, items: list[bytes]) -> None:
        self.remaining = items[::-1]

    def take(self, option: str) -> bytes:
        if not self.remaining:
            raise invalid(f"{option} lacks an argument")
        return self.remaining.pop()

    def keyword(self, option: str) -> str:
        return self.take(option)[:64].upper().decode(errors="replace")

    def accept(self, keyword: bytes) -> bool:
        """Consume the next argument if it is `keyword`."""
        if self.remaining and self.remaining[-1][:64].upper() == keyword:
            self.remaining.pop()
            return True
        return False

    def counted(self, option: str, count_max: int) -> list[bytes]:
        """Consume a count and as many arguments."""
        count = parse_count(self.take(option), option, 0, count_max)
        return [self.take(option) for _ in range(count)]
