"""The command line of `respkv server`, read as redis-server reads its own, and `--NAME=VALUE`."""

import re
from typing import Final

from respkv.config import ConfigError
from respkv.config.tokenizer import split_words, to_bytes, to_text

_NAME_AND_VALUE: Final = re.compile(r"--([^\s=]+)=(.*)", re.DOTALL)


def read_command_line(arguments: list[str]) -> tuple[str | None, list[list[str]]]:
    """Return the configuration file, `-` for the standard input, and each directive's words.

    A directive is `--NAME` and all that follows up to the next `--`, or one argument with blanks. A
    file that does not come first is known by its ending `.conf`, or because the directive before it
    is complete.

    Raises:
        ConfigError: an argument belongs to none of them.
    """
    path: str | None = None
    directives: list[list[str]] = []
    is_whole = True  # the last directive is complete
    for number, argument in enumerate(arguments, 1):
        words = [] if is_whole else directives[-1]
        is_option = argument.startswith("--")
        if len(words) == 1 and not (is_option and words[0].lower() == "save"):
            words.append(argument)
        elif is_option:
            is_whole, words = _begin(argument)
            directives.append(words)
        elif is_whole or argument.endswith(".conf") or (argument, number) == ("-", len(arguments)):
            if path is not None:
                raise ConfigError(f"'{argument}': one configuration file is all that is read")
            path = argument
        else:
            words.append(argument)
    for words in directives:
        if len(words) == 1:
            if words[0].lower() != "save":  # scripts write an empty list like this
                raise ConfigError(f"option --{words[0]}: a value is missing")
            words.append("")
    return path, directives


def _begin(argument: str) -> tuple[bool, list[str]]:
    """Return whether a directive is whole, and its words so far."""
    if argument == "--json":
        return True, ["log-format", "json"]
    found = _NAME_AND_VALUE.fullmatch(argument)
    if found is not None:
        return True, list(found.groups())
    words = split_words(to_bytes(argument[2:]))
    if not words:
        raise ConfigError(f"'{argument}': a name is missing, or the end of a quotation")
    return False, list(map(to_text, words))
