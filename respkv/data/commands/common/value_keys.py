"""Which of its keys' values a call reads. Of the other keys it needs only the heads of records."""

from typing import Final

from respkv.data.commands.table import Argv, Command

_READING_OPTIONS: Final = frozenset((b"GET", b"IFEQ", b"IFNE", b"IFDEQ", b"IFDNE"))  # of SET
_LAST_DIGIT: Final = 57


def reads_values(command: Command, argv: Argv) -> bool:
    """Return whether a call reads the value of any key."""
    if not command.reads_values:
        return False
    if not command.has_variable_access:
        return True
    if command.name != b"SET":
        return len(argv) > 2 or command.name != b"DELEX"
    return has_reading_option(argv)


def has_reading_option(argv: Argv) -> bool:
    """Return whether a call of SET returns or compares the old value."""
    for at in range(3, len(argv)):
        word = argv[at]
        if len(word) > 2 and word[0] > _LAST_DIGIT and word.upper() in _READING_OPTIONS:
            return True
    return False


def value_keys(command: Command, argv: Argv) -> list[bytes]:
    """Return the keys whose values a call reads."""
    if command.inner is not None:
        return value_keys(command.inner, argv[command.inner_at :])
    if not reads_values(command, argv):
        return []
    return [argv[at] for spec in command.specs if spec.reads_value() for at in spec.find(argv)]
