"""Derives each node's options from the one configuration of `respkv server --processes N`."""

import os
import socket
from typing import Final

from respkv.base.config import Config, ConfigError, InvalidArgument
from respkv.base.config.parsers import ClientListeners, shown_address
from respkv.base.config.tls import TLS_PATHS
from respkv.cli.processes.directories import NodeDirectories, directory_of
from respkv.replication.cluster.signing import lacks_secret
from respkv.replication.cluster.view import PORT_MAX, bus_port, has_tls_links

Address = tuple[str, int]

# Options that name the first of N consecutive ports, unless they are 0.
_LISTENING_PORTS: Final = ("port", "tls-port", "cluster-port", "http-port", "sentinel-port")
_ANNOUNCED_PORTS: Final = (
    "cluster-announce-port", "cluster-announce-tls-port", "cluster-announce-bus-port",
)  # fmt: skip
_WILDCARDS: Final = ("*", "::*", "0.0.0.0", "::")


def check_processes(config: Config) -> None:
    """Check that the other options allow `processes`, if that is set.

    Raises:
        ConfigError: they do not.
    """
    count = config["processes"]
    if not count:
        return
    if not hasattr(os, "fork"):
        raise ConfigError("processes: this system has no fork; start each node separately")
    if not config["cluster-enabled"]:
        mode = "replicated" if _names_other_hosts(config) else "standalone"
        raise ConfigError(
            f"processes needs cluster mode, because in {mode} mode one process executes all "
            "writes. Remove the option, or add --cluster-enabled yes and use a Redis Cluster "
            "client; existing data moves to cluster mode with respkv backup and respkv restore"
        )
    if not (config["bind"] and _bootstrap_port(config)):
        option = "--tls-port" if has_tls_links(config) else "--port"
        raise ConfigError(f"processes: the nodes reach each other by TCP; set --bind and {option}")
    _check_ports(config, count)
    _peers(config)
    if _is_unreplicated(config):
        try:
            config.check_replicas({"cluster-replication-factor": 1})
        except InvalidArgument as error:
            raise ConfigError(
                f"{error.name}: {error}; on a single host, set cluster-replication-factor too"
            ) from None


def make_secret(config: Config) -> None:
    """Give nodes without a secret a random one for this start, if they have no other peers.

    Raises:
        LogDamaged: a cluster file cannot be read.
    """
    if lacks_secret(config) and not (
        _names_other_hosts(config) or NodeDirectories(config["dir"]).has_other_hosts
    ):
        config.set("cluster-secret", os.urandom(32).hex(), "processes")


def configure_node(config: Config, number: int, zone: str, is_first: bool) -> None:
    """Turn the service's configuration into that of the node `number`, counted from 1.

    `zone` is the zone of this host's existing members, or empty. `is_first`: no node with a lower
    number runs.
    """
    offset, listeners = number - 1, config["client-listener"]
    shifted = ClientListeners(
        [port + offset for port in listeners.ports],
        [(host, port + offset) for host, port in listeners.announced],
    )
    options = {
        "dir": directory_of(config["dir"], number),
        "cluster-peers": " ".join([shown_address(*address) for address in _peers(config)]),
        "cluster-zone": config["cluster-zone"] or zone or _host_name(config),
        "maxmemory": str(-(-config["maxmemory"] // config["processes"])),
        "unixsocket": config["unixsocket"] if is_first else "",
        "client-listener": "",  # a value would be added to the earlier ones
        "pidfile": "",
        "daemonize": "no",
    }
    for name in (*_LISTENING_PORTS, *_ANNOUNCED_PORTS):
        if config[name]:
            options[name] = str(config[name] + offset)
    if _is_unreplicated(config):
        options["cluster-replication-factor"] = "1"
    if config["aclfile"]:
        options["aclfile"] = config.acl_path  # it may be relative to `dir`
    options |= {name: config.tls_path(name) for name in TLS_PATHS if config[name]}  # likewise
    for name, text in (*options.items(), ("client-listener", str(shifted))):
        config.set(name, text, "processes")


def _names_other_hosts(config: Config) -> bool:
    return bool(config["cluster-peers"] or config["cluster-join"])


def _is_unreplicated(config: Config) -> bool:
    """Return whether to keep one replica: more on the same host would only multiply the work."""
    return not _names_other_hosts(config) and "cluster-replication-factor" not in config.given


def _bootstrap_port(config: Config) -> int:
    port: int = config["tls-port" if has_tls_links(config) else "port"]
    return port


def _bound_address(config: Config) -> str:
    """Return the address on which the nodes listen for peers; empty if it is a wildcard."""
    address: str = config["bind"].split()[0].removeprefix("-")
    return "" if address in _WILDCARDS else address


def _host_name(config: Config) -> str:
    """Return this host's zone. An address is preferred: cloned machines may share a host name."""
    return config["cluster-announce-ip"] or _bound_address(config) or socket.gethostname()


def _peers(config: Config) -> list[Address]:
    """Return the address of every initial node; none if the nodes join a cluster.

    Each address in `cluster-peers` stands for N consecutive ports. A list that has consecutive
    ports of one host already names every node, so hosts may then differ in N.
    """
    listed: list[Address] = list(config["cluster-peers"])
    if any([(host, port + 1) in listed for host, port in listed]):
        return listed
    if not _names_other_hosts(config):
        host = _bound_address(config) or config["cluster-announce-ip"]
        if not host:
            raise ConfigError(
                f"processes: bind {config['bind']} names no address that clients could be "
                "redirected to; set --cluster-announce-ip to this host's address"
            )
        listed = [(host, _bootstrap_port(config))]
    count = config["processes"]
    peers = [(host, port + offset) for host, port in listed for offset in range(count)]
    if len(set(peers)) < len(peers) or any([port > PORT_MAX for _, port in peers]):
        raise ConfigError(
            f"cluster-peers: each address stands for {count} consecutive ports, and these overlap "
            f"or exceed {PORT_MAX}; list only the first port of each host, or every node"
        )
    return peers


def _check_ports(config: Config, count: int) -> None:
    listeners = config["client-listener"]
    listening = [(config[name], name) for name in _LISTENING_PORTS if config[name]]
    listening += [(port, "client-listener") for port in listeners.ports]
    if not config["cluster-port"]:
        listening.append((bus_port(config), "cluster-port"))
    announced = [(config[name], name) for name in _ANNOUNCED_PORTS]
    announced += [(port, "client-listener") for _, port in listeners.announced]
    for port, name in listening + announced:
        if port + count - 1 > PORT_MAX:
            raise ConfigError(
                f"{count} processes need ports {port} to {port + count - 1} for {name}, but the "
                f"highest port is {PORT_MAX}; choose a lower --{name}"
            )
    listening.sort()
    for at, (port, name) in enumerate(listening[:-1]):
        next_port, next_name = listening[at + 1]
        if next_port < port + count:
            raise ConfigError(
                f"{count} processes need ports {port} to {port + count - 1} for {name}, which "
                f"include {next_name} {next_port}; choose another --{next_name}"
            )
