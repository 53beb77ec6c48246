"""`respkv server`: read the configuration, then serve."""

import logging
import os
import signal
import sys
from collections.abc import Callable

from respkv.cli.command_line import read_command_line
from respkv.cli.environment import forget_services
from respkv.cli.redis_data import refuse_redis_data
from respkv.cluster.view import BUS_PORT_OFFSET, PORT_MAX, bus_port, has_others
from respkv.config import Config, ConfigError, read_config
from respkv.config.options import OPTIONS
from respkv.errors import InvariantViolation, LogFailed
from respkv.log.damage import ForeignDirectory, LogDamaged, UnknownFormat
from respkv.log.files import DirectoryLocked
from respkv.node.acl.files import declared_users
from respkv.node.host.logging_setup import start_logging
from respkv.node.host.option_warnings import is_loopback, warn_of_appendfsync, warn_of_empty_secret
from respkv.node.multiraft.cluster_file import FILE as MEMBERSHIP_FILE
from respkv.node.serve import serve
from respkv.system import system


def parse_arguments(arguments: list[str]) -> Config:
    """Return the options that a command line, its file and the environment give.

    RESPKV_DEFAULTS holds the options of a container image, written like a command line.

    Raises:
        ConfigError: one of them cannot be taken.
    """
    _, defaults = read_command_line(os.environ.get("RESPKV_DEFAULTS", "").split())
    config = read_config(*read_command_line(arguments), defaults)
    if has_others(config) and bus_port(config) > PORT_MAX:
        raise ConfigError(
            f"nodes would talk to each other on port + {BUS_PORT_OFFSET}, and there is no port "
            f"{bus_port(config)}: choose a lower --port, or name another one with --cluster-port"
        )
    return config


def server(arguments: list[str], serve: Callable[[Config], None] = serve) -> int:
    """Serve until SIGTERM; 0 when everything was synced. Tests serve on other disks."""
    if "--help" in arguments:
        print("respkv server [FILE.conf] [--DIRECTIVE VALUE ...]\n")
        for option in OPTIONS.values():
            if not option.text:
                continue
            print(f"  --{option.name:<28} {option.text} (default: {option.default or 'none'})")
        print(f"  --{'json':<28} the same as --log-format json")
        return 0
    services = forget_services()
    try:
        config = parse_arguments(arguments)
        users = declared_users(config)
        start_logging(config)
    except ConfigError as error:
        print(f"respkv server: {error}", file=sys.stderr)
        return 2
    except OSError as error:
        print(f"respkv server: logfile {error.filename}: {error.strerror}", file=sys.stderr)
        return 2
    for variable in services:
        logging.getLogger("respkv").info("%s tells of a Service and is no option", variable)
    for warning in config.take_warnings():
        logging.getLogger("respkv").warning("%s", warning)
    warn_of_appendfsync(config)
    if system.hang_up:
        signal.signal(system.hang_up, signal.SIG_IGN)  # for the processes that this one starts
    is_closed = config["requirepass"] or (users is not None and b"default" in users.rules)
    # A server that has grown is a member by its directory alone.
    if has_others(config) or os.path.exists(os.path.join(config["dir"], MEMBERSHIP_FILE)):
        warn_of_empty_secret(config, bool(is_closed))
    if not (config["protected-mode"] or is_closed or is_loopback(config)):
        logging.getLogger("respkv").warning(
            "there is no password: whoever reaches this port can read and change everything; set "
            "requirepass, or let only this machine reach it (docker run -p 127.0.0.1:6379:6379)"
        )
    try:
        refuse_redis_data(config)
        if config["daemonize"] and config["supervised"] == "no":
            system.leave_terminal()
        serve(config)
    except ConfigError as error:
        logging.getLogger("respkv").critical("%s", error)
        return 2
    except (
        DirectoryLocked,
        LogDamaged,
        UnknownFormat,
        ForeignDirectory,
        LogFailed,
        InvariantViolation,
    ) as error:
        logging.getLogger("respkv").critical("%s", error)
        return 1
    except OSError as error:
        logging.getLogger("respkv").critical("%s", _advice(error))
        return 1
    return 0


def _advice(error: OSError) -> str:
    if error.filename is None:
        return str(error)
    return f"{error.filename}: {error.strerror}; is --dir writable for this user?"
