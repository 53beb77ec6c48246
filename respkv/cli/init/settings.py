"""Checks each host's configuration with the server's parser. It opens no file that an option names."""

import sys
from collections.abc import Iterator
from typing import Final

from respkv.base.config import Config, ConfigError, InvalidArgument, option_of
from respkv.base.config.file import Line, line_words
from respkv.base.config.secrets import SECRETS
from respkv.base.config.tokenizer import to_bytes
from respkv.cli.init.deployment import State, common_values, own_values, render
from respkv.cli.init.files import Folder
from respkv.cli.processes.node_options import check_processes
from respkv.replication.cluster.view import PORT_MAX, bus_port
from respkv.server.node.acl.files import declared_users

_OWN_INCLUDES: Final = (["/etc/respkv/settings.conf"], ["/etc/respkv/peers.conf"])


def check_settings(folder: Folder, state: State, source: str | None) -> None:
    """Print the server's warnings, or raise a ConfigError that names the first wrong line.

    `source` is the file that becomes settings.conf, or None for the default.
    """
    warnings: list[str] = []
    for host in state.hosts:
        values = common_values(state) | own_values(host, state.zones.get(host, ""))
        lines: list[Line] = []
        for template in ("settings.conf", "peers.conf", "respkv.conf"):
            name = f"{host}/{template}"
            is_given = folder.is_edited(name)
            if template == "settings.conf":
                name, is_given = source or template, source is not None
            text = folder.read(name) if is_given else to_bytes(render(template, values))
            lines += _lines(text, str(folder.path / name), template != "respkv.conf")
        # A respkv.conf of 0.7.0 stands alone, so the other two files cannot contradict it.
        warnings += _check_host(lines, is_complete=not state.initial_hosts)
    for warning in dict.fromkeys(warnings):
        print(f"respkv init: warning: {warning}", file=sys.stderr)


def _lines(text: bytes, path: str, is_included: bool) -> Iterator[Line]:
    for number, line in enumerate(text.splitlines(), 1):
        where, words = f"{path} line {number}", line_words(line)
        if words is None:
            raise ConfigError(f"{where}: unbalanced quotes, or no space after a closing quote")
        if words:
            yield Line(where, words, is_included)


def _check_host(lines: list[Line], is_complete: bool) -> list[str]:
    """Return the warnings. Without `is_complete`, other lines may apply too."""
    config = Config()
    places: dict[str, str] = {}  # the last line of each option
    for line in lines:
        name = line.words[0].lower()
        config.warn_suspicious_characters(line)
        if name == "include":
            if len(line.words) != 2:
                raise ConfigError(f"{line.where}: include takes one path; quote it if necessary")
            is_complete &= line.words[1:] in _OWN_INCLUDES
        elif name == "user":
            config.add_user(line)
            places.setdefault("requirepass", line.where)  # the only user may just set that
        else:
            config.read(line.words, line.where)
            if option := option_of(name):
                places[option.name] = line.where
    if is_complete:
        try:
            _check_combination(config)
        except InvalidArgument as error:
            raise ConfigError(f"{places[error.name]}: '{error.name}': {error}") from None
    return config.pop_warnings()


def _check_combination(config: Config) -> None:
    """Raise an InvalidArgument or a ConfigError if the server would refuse the options together."""
    config.read_users()
    for name in SECRETS:
        if config[name] and config[f"{name}-file"]:
            raise InvalidArgument(name, f"{name}-file is set too; remove one of them")
    if not config["aclfile"]:
        declared_users(config)
    config.check_replicas({}, len(config["cluster-peers"]))
    if bus_port(config) > PORT_MAX:
        name = "port" if config["port"] else "tls-port"
        raise InvalidArgument(name, "leaves no room for the cluster bus port; set cluster-port")
    try:
        check_processes(config)
    except ConfigError as error:
        raise InvalidArgument("processes", str(error).removeprefix("processes: ")) from None
