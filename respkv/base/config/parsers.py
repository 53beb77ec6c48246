"""Parsers for option values. Where Redis has the same check, the error text is the same."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from math import isinf, isnan
from typing import Final

INT32_MIN: Final = -(1 << 31)
INT32_MAX: Final = (1 << 31) - 1
INT64_MAX: Final = (1 << 63) - 1
UINT64_MAX: Final = (1 << 64) - 1

_UNITS: Final = {"k": 1000, "kb": 1024, "m": 10**6, "mb": 1 << 20, "g": 10**9, "gb": 1 << 30}
_SIZE: Final = re.compile(r"([0-9]{0,127})([kmg]?b?)", re.ASCII | re.IGNORECASE)
_INTEGER: Final = re.compile(r"0|-?[1-9][0-9]{0,18}", re.ASCII)
_LOOSE_INTEGER: Final = re.compile(r"(?:[ \t-\r]*[+-]?[0-9]{1,127})?", re.ASCII)


def plain(text: str) -> str:
    """Parse a string up to its first NUL byte, as C reads it."""
    return text.partition("\0")[0]


def directory(text: str) -> str:
    """Parse the path of a directory, which need not exist."""
    if not plain(text):
        raise ValueError("must name a directory; use . for the working directory")
    return plain(text)


def base_name(option: str, kind: str, may_be_empty: bool = False) -> Callable[[str], str]:
    """Return a parser for a file name without a directory part."""

    def parse(text: str) -> str:
        name = plain(text)
        if not (name or may_be_empty):
            raise ValueError(f"{option} can't be empty")
        if "/" in name or "\\" in name:
            raise ValueError(f"{option} can't be a path, just a {kind}")
        return name

    return parse


def loose_integer(text: str, base: int = 10) -> int | None:
    """Parse like C's strtoll, but return None for trailing text; `number` is stricter."""
    if not _LOOSE_INTEGER.fullmatch(text):
        return None
    try:
        return max(-INT64_MAX - 1, min(int(text or "0", base), INT64_MAX))
    except ValueError:  # a digit that is invalid in this base
        return None


def octal(text: str) -> str:
    """Parse octal file permissions."""
    value = loose_integer(text, 8)
    if value is None:
        raise ValueError("argument couldn't be parsed as an octal number")
    if not 0 <= value <= 0o777:
        raise ValueError("argument must be between 0 and 777 inclusive")
    return f"{value:o}"


def size(low: int = 0, high: int = UINT64_MAX) -> Callable[[str], int]:
    """Return a parser for a byte count with an optional unit."""

    def parse(text: str) -> int:
        found = _SIZE.fullmatch(plain(text))
        if found is None:
            raise ValueError("argument must be a memory value")
        number = min(int(found[1] or 0) * _UNITS.get(found[2].lower(), 1), UINT64_MAX)
        if not low <= number <= high:
            raise ValueError(f"argument must be between {low} and {high} inclusive")
        return number

    return parse


def size_or_zero(low: int, high: int) -> Callable[[str], int]:
    """Return a parser for a byte count in a range, or 0 for none."""

    def parse(text: str) -> int:
        number = size()(text)
        if number and not low <= number <= high:
            raise ValueError(f"argument must be 0, or between {low} and {high} inclusive")
        return number

    return parse


@dataclass(frozen=True)
class AutoSize:
    """A size that the server chooses. CONFIG GET prints the minimum, as clients expect a number."""

    minimum: int = 128 << 20

    def __str__(self) -> str:
        return str(self.minimum)


def size_or_auto(text: str) -> int | AutoSize:
    """Parse a byte count, or the word auto."""
    if text.lower() == "auto":
        return AutoSize()
    try:
        return size()(text)
    except ValueError:
        raise ValueError("argument must be a memory value or auto") from None


def size_or_percent(text: str) -> str:
    """Parse a byte count, or a percentage of maxmemory."""
    if text.endswith("%"):
        digits = text[:-1]
        if not (digits.isascii() and digits.isdigit()):
            raise ValueError("argument must be a memory or percent value")
        if int(digits) > 100:
            raise ValueError("percentage argument must be less or equal to 100")
        return text
    try:
        return str(size()(text))
    except ValueError:
        raise ValueError("argument must be a memory or percent value") from None


def yes_no(text: str) -> bool:
    """Parse yes or no."""
    if text.lower() not in ("yes", "no"):
        raise ValueError("argument must be 'yes' or 'no'")
    return text.lower() == "yes"


def one_of(*choices: str) -> Callable[[str], str]:
    """Return a case-insensitive parser for one of several words."""

    def parse(text: str) -> str:
        for choice in choices:
            if choice.lower() == text.lower():
                return choice
        raise ValueError(f"argument(s) must be one of the following: {', '.join(choices)}")

    return parse


def some_of(*choices: str) -> Callable[..., str]:
    """Return a case-insensitive parser for at least one of several words."""
    return lambda *words: " ".join(map(one_of(*choices), words or ("",)))


_SHUTDOWN_OPTIONS: Final = ("save", "nosave", "now", "force")


def shutdown_options(*words: str) -> str:
    """Parse the SHUTDOWN flags to use when a signal stops the server."""
    chosen = {word.lower() for word in words}
    if not chosen or not chosen <= {"default", *_SHUTDOWN_OPTIONS}:
        choices = ", ".join(("default", *_SHUTDOWN_OPTIONS))
        raise ValueError(f"argument(s) must be one of the following: {choices}")
    if chosen >= {"save", "nosave"}:
        raise ValueError("shutdown options SAVE and NOSAVE can't be used simultaneously")
    return " ".join(option for option in _SHUTDOWN_OPTIONS if option in chosen) or "default"


def number(low: int, high: int) -> Callable[[str], int]:
    """Return a parser for an integer in an inclusive range."""

    def parse(text: str) -> int:
        if not _INTEGER.fullmatch(text) or not -INT64_MAX - 1 <= int(text) <= INT64_MAX:
            raise ValueError("argument couldn't be parsed into an integer")
        value = int(text)
        if not low <= value <= high:
            raise ValueError(f"argument must be between {low} and {high} inclusive")
        return value

    return parse


def error_rate(text: str) -> float:
    """Parse the error rate of a Bloom filter. As in Redis, a rate above 0.25 is lowered to that."""
    if not re.fullmatch(r"[0-9]*\.?[0-9]*([eE]-?[0-9]+)?", text) or not 0 < float(text) < 1:
        raise ValueError("argument must be a number above 0 and below 1")
    return min(float(text), 0.25)


def at_least(low: int, parse: Callable[[str], int]) -> Callable[[str], int]:
    """Wrap a parser so that values below `low` are raised to `low`."""
    return lambda text: max(low, parse(text))


def frequency(text: str) -> int:
    """Parse `hz`, clamped to the range 1 to 500."""
    return min(max(1, number(0, INT32_MAX)(text)), 500)


def watchdog_period(text: str) -> int:
    """Parse 0, or milliseconds that are raised to two ticks."""
    period_ms = number(0, INT32_MAX)(text)
    return period_ms and max(period_ms, 200)


_BIND_ADDRESSES_MAX: Final = 16


def bind(*words: str) -> str:
    """Parse the addresses to listen on."""
    if len(words) > _BIND_ADDRESSES_MAX:
        raise ValueError("Too many bind addresses specified.")
    return " ".join(words)


def _is_port(text: str) -> bool:
    return text.isascii() and text.isdigit() and len(text) < 6 and 0 < int(text) < 65536


def _host_and_port(text: str) -> tuple[str, int]:
    host, colon, port = text.rpartition(":")
    if not (colon and host and _is_port(port)):
        raise ValueError(f"'{text}' is not of the form host:port")
    return host.removeprefix("[").removesuffix("]"), int(port)


def shown_address(host: str, port: int) -> str:
    """Return host:port, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def addresses(*words: str) -> tuple[tuple[str, int], ...]:
    """Parse host:port pairs, separated by commas or spaces."""
    found = [_host_and_port(word) for word in " ".join(words).replace(",", " ").split()]
    if len(set(found)) != len(found):
        raise ValueError("an address is listed twice")
    return tuple(found)


class ClientListeners:
    """Additional client ports, and the address advertised for each."""

    def __init__(self, ports: list[int], announced: list[tuple[str, int]]) -> None:
        self.ports = ports
        self.announced = announced

    def __str__(self) -> str:
        return " ".join(
            f"{port} {shown_address(*address)}"
            for port, address in zip(self.ports, self.announced, strict=True)
        )

    def position_of(self, port: int) -> int:
        """Return the 1-based position of the listener on `port`; 0 if there is none."""
        return self.ports.index(port) + 1 if port in self.ports else 0


def client_listeners(*words: str) -> ClientListeners:
    """Parse pairs of a listening port and its advertised host:port."""
    given = [word for word in words if word]
    ports, reached_at = given[::2], given[1::2]
    if len(ports) != len(reached_at) or not all(map(_is_port, ports)):
        raise ValueError(
            "expected a port to listen on and the host:port to advertise, such as 7001 "
            "localhost:7001"
        )
    for port in ports:
        if ports.count(port) > 1:
            raise ValueError(f"port {port} is listed twice: each listener needs its own")
    for address in reached_at:
        if address.count(":") > 1 and not address.startswith("["):
            raise ValueError(f"'{address}': an IPv6 address needs brackets, as in [::1]:7001")
        host(address)
    return ClientListeners(list(map(int, ports)), list(map(_host_and_port, reached_at)))


def zones(*words: str) -> str:
    """Parse names that commas or spaces separate, and return them separated by spaces."""
    return " ".join(" ".join(words).replace(",", " ").split())


def key_prefixes(*words: str) -> str:
    """Parse key names, which may end in a star, and return them separated by spaces."""
    names = " ".join(words).split()
    for name in names:
        if "*" in name[:-1]:
            raise ValueError(f"a star can only end a name, so write {name[: name.index('*')]}*")
    return " ".join(names)


def partitions(text: str) -> int:
    """Parse a partition count, or 0."""
    value = number(0, 16384)(text)
    if value > 1024 and value & (value - 1):
        raise ValueError("argument must be at most 1024, or a power of two")
    return value


def host(text: str) -> str:
    """Parse an IP address or host name."""
    if not all(character.isprintable() and character not in " ,@" for character in text):
        raise ValueError("argument must be an address")
    return text


def hostname(text: str) -> str:
    """Parse a valid DNS host name."""
    if len(text) > 255:
        raise ValueError("Hostnames must be less than 256 characters")
    if not all(
        character.isascii() and (character.isalnum() or character in "-.") for character in text
    ):
        raise ValueError("Hostnames may only contain alphanumeric characters, hyphens or dots")
    return text


def node_name(text: str) -> str:
    """Parse the name that a node has for people."""
    if re.search(r"[!#$%&()*+;<>?@[\]^{|}~]", text):
        raise ValueError("Announced human node name contained invalid character")
    return plain(text)


def locale_name(text: str) -> str:
    """Parse the name of a locale, which need not be installed."""
    if not re.fullmatch(r"((C|POSIX|[a-z]{2,3}_[A-Z]{2})(\.[\w-]+)?(@\w+)?)?", text, re.ASCII):
        raise ValueError("Invalid locale name")
    return text


class BufferLimit:
    """A client output buffer limit: `hard` bytes, or `soft` bytes for `seconds`; 0: no limit."""

    def __init__(self, hard: int, soft: int, seconds: int) -> None:
        self.hard = hard
        self.soft = soft
        self.seconds = seconds


_CLIENT_CLASSES: Final = {
    "normal": "normal",
    "slave": "slave",
    "replica": "slave",
    "pubsub": "pubsub",
}


def buffer_limits(*words: str) -> dict[str, BufferLimit]:
    """Parse client classes with their output buffer limits."""
    if len(words) % 4:
        raise ValueError("Wrong number of arguments in buffer limit configuration.")
    limits: dict[str, BufferLimit] = {}
    for class_, hard, soft, seconds in zip(*[iter(words)] * 4, strict=True):
        if class_.lower() not in _CLIENT_CLASSES:
            raise ValueError("Invalid client class specified in buffer limit configuration.")
        wrong = "Error in hard, soft or soft_seconds setting in buffer limit configuration."
        whole_seconds = loose_integer(seconds)
        if whole_seconds is None or whole_seconds < 0:
            raise ValueError(wrong)
        try:
            limit = BufferLimit(size()(hard), size()(soft), whole_seconds)
        except ValueError:
            raise ValueError(wrong) from None
        limits[_CLIENT_CLASSES[class_.lower()]] = limit
    return limits


def save_points(*words: str) -> str:
    """Parse the pairs of seconds and changes of `save`."""
    if words == ("",):
        return ""
    numbers = [loose_integer(word) for word in words]
    if len(words) % 2:
        raise ValueError("Invalid save parameters")
    for at, value in enumerate(numbers):
        if value is None or value < (at + 1) % 2:  # at least 1 second, and at least 0 changes
            raise ValueError("Invalid save parameters")
    return " ".join(map(str, numbers))


_ALL_EVENTS: Final = frozenset("g$lshzxetd")


def event_classes(text: str) -> str:
    """Parse the flags of `notify-keyspace-events`; return them in Redis' order."""
    chosen: set[str] = set()
    for letter in text:
        if letter == "A":
            chosen |= _ALL_EVENTS
        elif letter in "g$lshzxetdnKEm":
            chosen.add(letter)
        else:
            raise ValueError("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
    kinds = "A" if chosen >= _ALL_EVENTS else "".join(c for c in "g$lshzxetd" if c in chosen)
    return kinds + "".join(c for c in "nKEm" if c in chosen)


def percentiles(*words: str) -> str:
    """Parse percentiles between 0 and 100."""
    return " ".join(
        [f"{_percentile(word):.6f}".rstrip("0").rstrip(".") for word in words if words != ("",)]
    )


def _percentile(word: str) -> float:
    invalid = "Invalid latency-tracking-info-percentiles parameters"
    if not word.isascii() or "_" in word or word != word.strip():  # float() would accept these
        raise ValueError(invalid)
    try:
        value = float.fromhex(word) if "x" in word.lower() else float(word)
    except ValueError, OverflowError:
        raise ValueError(invalid) from None
    if isnan(value) or (isinf(value) and word[-1].isdigit()):  # too large for a double
        raise ValueError(invalid)
    if not 0 <= value <= 100:
        raise ValueError(
            "latency-tracking-info-percentiles parameters should sit between [0.0,100.0]"
        )
    return value


def three_scores(*words: str) -> str:
    """Parse the three values of `oom-score-adj-values`."""
    if len(words) != 3:
        raise ValueError("wrong number of arguments")
    scores = [loose_integer(word) for word in words]
    if not all(score is not None and -2000 <= score <= 2000 for score in scores):
        raise ValueError("Invalid oom-score-adj-values, elements must be between -2000 and 2000.")
    return " ".join(map(str, scores))


_TITLE_VARIABLES: Final = frozenset(
    "title listen-addr server-mode port tls-port unixsocket config-file".split()
)


def title_template(text: str) -> str:
    """Parse `proc-title-template`, which may use only the known variables."""
    if not text.replace("{title}", "").strip():
        raise ValueError("template format is invalid or contains unknown variables")
    rest = re.sub(r"\{([a-z-]+)\}", lambda m: "" if m[1] in _TITLE_VARIABLES else "{", text)
    if "{" in rest or "}" in rest:
        raise ValueError("template format is invalid or contains unknown variables")
    return text
