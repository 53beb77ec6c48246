"""What `respkv init` knows of a deployment, and the files that it generates from that."""

import json
import re
import secrets
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from respkv.base.config.file import utf8_text
from respkv.base.config.option import ConfigError
from respkv.base.config.secrets import read_secret, whitespace_warning
from respkv.base.config.tokenizer import to_bytes
from respkv.cli.init.certificates import create_authority, issue
from respkv.cli.init.files import Folder

TEMPLATES: Final = Path(__file__).with_name("templates")
LOCAL_BACKUP: Final = "/var/lib/respkv-backup/production"
SHARED_FILES: Final = ("settings.conf", "backup.env")  # each host gets a copy
_SECRETS: Final = ("password", "cluster-secret")
_HOST_FILES: Final = (
    "setup.sh", "respkv.conf", "peers.conf", "tools.env", "respkv.service", "respkv-backup.service"
)  # fmt: skip
_MONITORING_FILES: Final = ("prometheus.yml", "alerts.yml")
_PROXY_FILES: Final = ("respkv-proxy.service", "haproxy.cfg")  # neither serves cluster mode


@dataclass
class State:
    """What a later run needs to know, stored in `respkv-init.json`."""

    hosts: list[str]
    is_cluster: bool
    name: str = ""  # for Prometheus; 0.7.0 gave none
    identity: str = field(default_factory=lambda: secrets.token_hex(8))  # outlasts all secrets
    backup: str = LOCAL_BACKUP
    backup_host: str = ""
    proxy_port: int = 6379
    zones: dict[str, str] = field(default_factory=dict)  # by host: of all hosts, or of none
    initial_hosts: list[str] = field(default_factory=list)  # only while the files are 0.7.0's
    digests: dict[str, str] = field(default_factory=dict)  # of the files, as last generated


def address_of(host: str, port: int = 6379) -> str:
    """Return host:port, with brackets around an IPv6 address."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def sandbox_obstacle(path: str) -> str:
    """Return why the backup's unit cannot store anything at a path; empty if it may."""
    hidden = re.match(r"/(home|root|tmp|var/tmp|var/lib/respkv)(/|$)", path)
    return f"the service's sandbox hides {hidden[0]}; use /mnt or /srv" if hidden else ""


def create_secrets(folder: Folder, state: State, renews: bool) -> None:
    """Only the first run creates the shared secrets: new ones would not match running nodes."""
    directory = folder.path / "secrets"
    if not state.digests:
        if not folder.path.exists():
            folder.replace(".gitignore", b"*\n")
        for name in _SECRETS:
            if not (directory / name).exists():
                folder.replace(f"secrets/{name}", f"{secrets.token_hex(32)}\n".encode())
        if not any(directory.glob("ca.*")):
            create_authority(directory, "respkv CA")
    for host in state.hosts:
        if renews or not (directory / f"node-{host}.crt").exists():
            if not (directory / "ca.key").exists():
                raise OSError(f"a new certificate needs {directory / 'ca.key'}; put it back")
            issue(directory, f"node-{host}", [host])


def generate(private: Path, state: State) -> dict[str, bytes]:
    """Return the generated files by relative path, with the defaults of the `SHARED_FILES`."""
    values = common_values(state)
    shared = {name: _read_private(private / name) for name in ("ca.crt", *_SECRETS)}
    files = {name: render(name, values) for name in SHARED_FILES}
    files["applications/setup.sh"] = render("applications.sh", values)
    for name in _MONITORING_FILES + (() if state.is_cluster else _PROXY_FILES):
        files[f"applications/{name}"] = render(name, values)
    for name in ("ca.crt", "password"):
        files[f"applications/{name}"] = shared[name]
    for host in state.hosts:
        values |= own_values(host, state.zones.get(host, ""))
        values["RUNS_BACKUP"] = "yes" if host == state.backup_host else "no"
        for name in _HOST_FILES:
            files[f"{host}/{name}"] = render(name, values)
        files |= {f"{host}/{name}": text for name, text in shared.items()}
        for suffix in ("crt", "key"):
            files[f"{host}/node.{suffix}"] = _read_private(private / f"node-{host}.{suffix}")
    return {name: to_bytes(text) for name, text in files.items()}


def peers_directive(hosts: list[str]) -> str:
    """Return the line of peers.conf."""
    return " ".join(["cluster-peers", *map(address_of, hosts)])


def common_values(state: State) -> dict[str, str]:
    """Return the values of the templates that are the same for all hosts."""
    is_on_local_path = state.backup[0] == "/"
    is_pair = state.is_cluster and len(state.hosts) == 2  # a third replica would be missing forever
    return {
        "FUNCTIONS": render("functions.sh", {"IDENTITY": state.identity}),
        "SANDBOX": render("sandbox.service", {}).rstrip(),
        "IS_CLUSTER": "yes" if state.is_cluster else "no",
        "PEERS": peers_directive(state.hosts),
        "FACTOR_LINE": "\ncluster-replication-factor 2" * is_pair,
        "BACKUP_URL": state.backup,
        "BACKUP_PATH": state.backup * is_on_local_path,
        "OTHER_BACKUP_PATH": state.backup * (is_on_local_path and state.backup != LOCAL_BACKUP),
        "PROXY_PORT": str(state.proxy_port),
        "NODES": " ".join(map(address_of, state.hosts)),
        "SERVERS": "\n".join(f"    server {host} {host}:6379" for host in state.hosts),
        "CHECKED_SERVERS": "\n".join(f"    server {host} {host}:8080" for host in state.hosts),
        "TARGETS": json.dumps([address_of(host, 8080) for host in state.hosts]),
        "NAME": json.dumps(state.name or "production"),
        "JOB": f"respkv-{state.name}".removesuffix("-"),
        "CREDENTIALS": f"/etc/prometheus/respkv/{state.name}".removesuffix("/"),
    }


def own_values(host: str, zone: str = "") -> dict[str, str]:
    """Return the values of the templates that differ between hosts."""
    zone_line = f"cluster-zone {zone}\n" if zone else ""
    return {"HOST": host, "BIND": "::* *" if ":" in host else "*", "ZONE_LINE": zone_line}


def render(name: str, values: dict[str, str]) -> str:
    """Return a template with each @NAME@ replaced by its value."""
    template = (TEMPLATES / name).read_text("utf-8")
    return re.sub("@([A-Z_]+)@", lambda match: values[match[1]], template)


def _read_private(path: Path) -> str:
    """Return a secret or a PEM file in the form that HAProxy and Prometheus also read."""
    if path.name in _SECRETS:
        secret = read_secret(str(path))
        if warning := whitespace_warning(str(path), secret):
            print(f"respkv init: {warning}", file=sys.stderr)
        return f"{secret}\n"
    text = utf8_text(str(path)).decode()
    if "-----END " not in text:
        raise ConfigError(f"{path} is not a complete PEM file; restore it")
    return "".join(f"{line.rstrip()}\n" for line in text.strip().splitlines())
