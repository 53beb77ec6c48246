"""Error messages for mistyped commands and options, with a suggested correction."""

import re
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # the probes start faster without it
    import argparse

_OPTION: Final = re.compile(r"(--?[A-Za-z][\w-]*)(=\S*)?")

# Options of redis-cli and similar tools, and their equivalents here, best first.
_EQUIVALENTS: Final = {
    "-p": ("--port",),
    "-a": ("--password", "--requirepass"),
    "-h": ("--bind",),
    "--pass": ("--password", "--requirepass"),
    "--password": ("--requirepass",),
    "--host": ("--bind",),
}


def unknown_command(name: str, known: Collection[str], program: str) -> str:
    """Return the error message for a command that `program` does not have."""
    match = _closest(name, known)
    advice = f"did you mean '{match}'?" if match else f"see {program} --help"
    return f"unknown command '{name}'; {advice}"


def unknown_option(name: str, known: Collection[str], program: str) -> str:
    """Return the error message for an unknown option. All names include their dashes."""
    equivalent = next((each for each in _EQUIVALENTS.get(name, ()) if each in known), None)
    if equivalent:
        return f"unknown option {name}; use {equivalent}"
    # The dashes would make any two short names look similar.
    by_name = {each.lstrip("-"): each for each in known if each.startswith("--")}
    match = _closest(name.lstrip("-"), by_name)
    advice = f"did you mean {by_name[match]}?" if match else f"see {program} --help"
    return f"unknown option {name}; {advice}"


def parse_options(parser: argparse.ArgumentParser, arguments: list[str]) -> argparse.Namespace:
    """Parse like `parser.parse_args`, but suggest a correction for an unknown name.

    The check runs before argparse, which would report the value of a mistyped option as an invalid
    subcommand instead of naming the option.
    """
    if "-h" in arguments and "--help" not in arguments:
        _reject_host_after_h(parser, arguments)
    elif "--help" not in arguments:
        _reject_unknown_names(parser, arguments)
    return parser.parse_args(arguments)


def _reject_host_after_h(parser: argparse.ArgumentParser, arguments: list[str]) -> None:
    """Exit with a usage error for `-h HOST`. The help's status of 0 would look like a success."""
    at = arguments.index("-h")
    for word in arguments[at + 1 : at + 2]:
        if not (word.startswith("-") or word in _subcommands_of(parser) or "--" in arguments[:at]):
            parser.error("option -h prints the help, and takes no value; for a host, use --host")


def _reject_unknown_names(parser: argparse.ArgumentParser, arguments: Sequence[str]) -> None:
    """Exit with a usage error at the first unknown option or subcommand."""
    options, subcommands = _options_of(parser), _subcommands_of(parser)
    expects_value = False
    for index, argument in enumerate(arguments):
        if argument == "--":
            return
        if option := _OPTION.fullmatch(argument):
            name = option[1]
            # argparse accepts abbreviations, and reports ambiguous ones itself.
            matches = [name] if name in options else [o for o in options if o.startswith(name)]
            if not matches:
                if any(name in _options_of(each) for each in subcommands.values()):
                    parser.error(f"option {name} must come after the subcommand")
                parser.error(unknown_option(name, options, parser.prog))
            expects_value = not option[2] and options[matches[0]].nargs != 0
        elif expects_value:
            expects_value = False
        elif subcommands and not argument.startswith("-"):
            if argument not in subcommands:
                parser.error(unknown_command(argument, subcommands, parser.prog))
            _reject_unknown_names(subcommands[argument], arguments[index + 1 :])
            return


def _options_of(parser: argparse.ArgumentParser) -> dict[str, argparse.Action]:
    return {name: action for action in parser._actions for name in action.option_strings}


def _subcommands_of(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    return next((each.choices for each in parser._actions if isinstance(each.choices, dict)), {})


def _closest(name: str, known: Collection[str]) -> str | None:
    from difflib import get_close_matches

    return next(iter(get_close_matches(name.lower(), known, n=1, cutoff=0.7)), None)
