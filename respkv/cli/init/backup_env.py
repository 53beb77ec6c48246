"""Checks backup.env: that systemd reads what was meant, and that the backup accepts the values.

The syntax is that of EnvironmentFile= in systemd.exec(5). systemd drops a line that it does not
understand, and the unit then runs with its defaults. No message repeats a line, which may be secret.
"""

import re
from collections.abc import Iterator
from difflib import get_close_matches
from typing import Final, NamedTuple

from respkv.base.config.option import ConfigError
from respkv.cli.init.deployment import State, sandbox_obstacle
from respkv.cli.init.files import Folder
from respkv.tools.backup.errors import BackupError
from respkv.tools.backup.store.s3_settings import read_settings
from respkv.tools.backup.times import parse_duration

_QUOTED: Final = r"""'[^']*'|"(?:[^"\\]|\\.)*" """.strip()
_REST: Final = r"(?:[^\n\\]|\\.)*"  # of a line, which a backslash continues
# Quotes count only at the start of a value. Before version 254, a backslash also continues a comment.
_STATEMENT: Final = re.compile(
    rf"[#;]{_REST}|(?P<name>[^ \t\n][^=\n]*)(?:=(?P<quoted>(?:[ \t]|{_QUOTED})*)(?P<bare>{_REST}))?",
    re.DOTALL,
)
_KEYS: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")
_UNIT_VARIABLES: Final = ("BACKUP_KEEP", "BACKUP_URL")


class Assignment(NamedTuple):
    """A variable as the unit gets it."""

    where: str
    name: str
    value: str


def check_backup_env(folder: Folder, state: State, source: str) -> None:
    """Raise a ConfigError that names the first wrong line of the file `source`."""
    found = assignments(folder.read(source).decode(), str(folder.path / source))
    variables = {each.name: each for each in found}  # the last assignment wins
    values = {name: each.value for name, each in variables.items()}
    unit = f"{state.backup_host}/respkv-backup.service"
    used = re.findall(r"\$\{?(\w+)", folder.read(unit).decode()) if folder.has(unit) else []
    for where, name, value in variables.values():
        try:
            if name not in used:
                _check_spelling(name)
            if name == "BACKUP_KEEP":
                parse_duration(value)
            elif name == "BACKUP_URL":
                _check_url(value)
            elif values.get("BACKUP_URL", state.backup).startswith("s3://"):
                _check_for_s3(name, values)
        except (ValueError, BackupError) as error:
            raise ConfigError(f"{where}: {name}: {error}") from None


def assignments(text: str, path: str) -> Iterator[Assignment]:
    """Yield the variables of a text whose lines end in line feeds.

    Raises:
        ConfigError: systemd would drop a line, or take it or a comment for a part of a value.
    """
    for match in _STATEMENT.finditer(text):
        number = text.count("\n", 0, match.start()) + 1
        where = f"{path} line {number}"
        if mistake := _mistake(match):
            raise ConfigError(f"{where}: {mistake}")
        if match["name"]:
            yield Assignment(where, match["name"].rstrip(" \t"), _value(match))


def _mistake(statement: re.Match[str]) -> str:
    name, bare = statement["name"], statement["bare"]
    if re.search(r"\n[ \t]*(export )?[A-Z_][A-Z\d_]*[ \t]*=", statement[0]):
        return "an open quote or a backslash at its end hides the next variable; correct that"
    if name is None:
        return ""
    if re.match(r"export[ \t]+\w", name):
        return "systemd ignores a line that begins with 'export'; write NAME=VALUE without it"
    if bare is None or not re.fullmatch(r"[A-Za-z_]\w*[ \t]*", name, re.ASCII):
        return (
            "systemd ignores this line; write NAME=VALUE, with only ASCII letters, digits and _ in "
            "the name, or begin a comment with #"
        )
    if bare.startswith(("'", '"')):
        return "a quote is not closed"
    if re.search(r"[ \t]#", statement["quoted"][-1:] + bare):
        return "systemd takes the comment for a part of the value; put it on a line of its own"
    return ""


def _value(statement: re.Match[str]) -> str:
    parts = [
        part[1:-1] if part[0] == "'" else re.sub(r'\\(?:\n|(["\\`$]))', r"\1", part[1:-1])
        for part in re.findall(_QUOTED, statement["quoted"], re.DOTALL)
    ]
    return "".join(parts) + re.sub(r"\\(?:\n|(.))|[ \t]+\Z", r"\1", statement["bare"])


def _check_spelling(name: str) -> None:
    meant = get_close_matches(name.upper(), _UNIT_VARIABLES, n=1, cutoff=0.81)
    if name.upper().startswith("AWS_"):
        meant = [name.upper()]
    if meant and meant != [name]:
        raise ValueError(f"the backup does not read this variable; did you mean {meant[0]}?")


def _check_url(url: str) -> None:
    path = url.removeprefix("file://")
    if url.startswith("s3://"):
        read_settings(url, dict.fromkeys(_KEYS, "set"))
    elif not path.startswith("/"):
        raise ValueError("give s3://BUCKET/PREFIX or an absolute path")
    elif obstacle := sandbox_obstacle(path):
        raise ValueError(obstacle)


def _check_for_s3(name: str, values: dict[str, str]) -> None:
    """Check one variable. Both keys may be missing, since they are added after the first run."""
    if name in _KEYS and values[name]:
        read_settings("s3://bucket", {key: values[key] and "set" for key in _KEYS if key in values})
    if values[name] and name != "AWS_CA_BUNDLE":  # that file is on the host
        read_settings("s3://bucket", dict.fromkeys(_KEYS, "set") | {name: values[name]})
