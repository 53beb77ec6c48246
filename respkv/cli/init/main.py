"""`respkv init`: writes a folder for each host, and one for applications. It contacts no host."""

import argparse
import codecs
import hashlib
import json
import os
import re
import secrets
import shlex
import sys
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Final

from respkv.cli.init.certificates import create_authority, is_ip_address, issue
from respkv.cli.suggestions import parse_options
from respkv.config.file import file_text
from respkv.config.option import ConfigError
from respkv.config.secrets import read_secret, whitespace_warning
from respkv.config.tokenizer import to_bytes, to_text
from respkv.log.filesystem import RealFileSystem
from respkv.system import system

TEMPLATES: Final = Path(__file__).with_name("templates")
LOCAL_BACKUP: Final = "/var/lib/respkv-backup/production"
_SECRETS: Final = ("password", "cluster-secret")
_HOST_FILES: Final = ("respkv.conf", "tools.env", "respkv.service", "respkv-backup.service")
_APPLICATION_FILES: Final = ("haproxy.cfg", "prometheus.yml", "alerts.yml")


@dataclass
class State:
    """What a later run needs to know, stored in `respkv-init.json`."""

    hosts: list[str]
    initial_hosts: list[str]  # these bootstrap; later ones join
    is_cluster: bool
    backup: str = LOCAL_BACKUP
    digests: dict[str, str] = field(default_factory=dict)  # of the files, as last generated


def _host(text: str) -> str:
    host = text.lower().strip("[]")
    is_name = re.fullmatch(r"(\w[\w-]*\.)*(?!\d+$)\w[\w-]*", host, re.ASCII)
    if not (is_name or is_ip_address(host)) or "%" in host or host in ("applications", "secrets"):
        raise argparse.ArgumentTypeError(
            f"'{text}' is not a host name or an address without a port"
        )
    return host


def _backup_url(text: str) -> str:
    url = text.removeprefix("file://")
    if not re.fullmatch(r"(s3:/)?/\w[\w./=+-]*", url):
        raise argparse.ArgumentTypeError(
            "give s3://BUCKET/PREFIX or an absolute path, of letters, digits and ./=+-_"
        )
    if hidden := re.match(r"/(home|root|tmp|var/tmp|var/lib/respkv)(/|$)", url):
        raise argparse.ArgumentTypeError(
            f"the service's sandbox hides {hidden[0]}; use /mnt or /srv"
        )
    return url


def init(arguments: list[str]) -> int:
    """Create or update the folders, and say what to do with them."""
    parser = argparse.ArgumentParser(
        prog="respkv init",
        description="Write the files of a deployment with TLS, backups and monitoring. A later run "
        "keeps the secrets, the options and the files that you have edited.",
    )
    add = parser.add_argument
    add("hosts", nargs="*", type=_host, metavar="HOST", help="all hosts, by address or name")
    add("--dir", type=Path, default="respkv-deploy", help="where to write (default: %(default)s)")
    add("--cluster", action="store_true", help="use cluster mode instead of replicated mode")
    add("--backup", type=_backup_url, metavar="URL", help=f"s3://... or a path ({LOCAL_BACKUP})")
    add("--renew", action="store_true", help="issue new certificates from the same CA")
    options = parse_options(parser, arguments)
    os.umask(0o077)
    path = options.dir / "respkv-init.json"
    try:
        state = State([], options.hosts, options.cluster)
        if path.exists():
            state = State(**json.loads(path.read_bytes()))
        elif options.renew:
            parser.error(
                f"there is nothing to renew, because {path} does not exist; give --dir the folder "
                "that the first `respkv init` wrote"
            )
        before, state.backup = state.hosts, options.backup or state.backup
        hosts = options.hosts or before
        if len(set(hosts)) < max(3, len(hosts)):
            parser.error("name all hosts of the deployment, each once: at least three")
        if before and (set(before).isdisjoint(hosts) or options.cluster > state.is_cluster):
            parser.error(f"{options.dir} has other hosts or another mode; choose another --dir")
        # The order is kept, because the first host runs the backup.
        state.hosts = [host for host in dict.fromkeys(before + hosts) if host in hosts]
        _create_secrets(options.dir / "secrets", state, options.renew)
        files = _files(options.dir / "secrets", state)
        try:
            for name, text in files.items():
                _write(options.dir, name, to_bytes(text), state.digests)
        finally:
            _replace(path, json.dumps(asdict(state), indent=2).encode())
        _sync_folders(options.dir, files)
    except (json.JSONDecodeError, TypeError) as error:
        print(f"respkv init: {path} is damaged; restore it: {error}", file=sys.stderr)
        return 1
    except (OSError, UnicodeError, ConfigError) as error:
        print(f"respkv init: {error}", file=sys.stderr)
        return 1
    _print_steps(options.dir, state, before)
    return 0


def _create_secrets(directory: Path, state: State, renews: bool) -> None:
    """Only the first run creates the shared secrets: new ones would not match running nodes."""
    if not state.digests:
        if not directory.parent.exists():
            _replace(directory.parent / ".gitignore", b"*\n")
        for path in (directory / name for name in _SECRETS):
            if not path.exists():
                _replace(path, f"{secrets.token_hex(32)}\n".encode())
        if not any(directory.glob("ca.*")):
            create_authority(directory, "respkv CA")
    for host in state.hosts:
        if renews or not (directory / f"node-{host}.crt").exists():
            if not (directory / "ca.key").exists():
                raise OSError(f"a new certificate needs {directory / 'ca.key'}; put it back")
            issue(directory, f"node-{host}", [host])


def _address(host: str, port: int = 6379) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _render(name: str, values: dict[str, str]) -> str:
    template = (TEMPLATES / name).read_text("utf-8")
    return re.sub("@([A-Z_]+)@", lambda match: values[match[1]], template)


def _read_private(path: Path) -> str:
    """Return a secret or a PEM file in the form that HAProxy and Prometheus also read."""
    if path.name in _SECRETS:
        secret = read_secret(str(path))
        if warning := whitespace_warning(str(path), secret):
            print(f"respkv init: {warning}", file=sys.stderr)
        return f"{secret}\n"
    text = to_text(file_text(str(path)))
    if "-----END " not in text:
        raise ConfigError(f"{path} is not a complete PEM file; restore it")
    return "".join(f"{line.rstrip()}\n" for line in text.strip().splitlines())


def _files(private: Path, state: State) -> dict[str, str]:
    """Return the contents of all folders but the `private` one, by relative path."""
    values = {
        "PUT": _render("put.sh", {}),
        "IS_CLUSTER": "yes" if state.is_cluster else "no",
        "BACKUP_URL": state.backup,
        "BACKUP_PATH": state.backup * (state.backup[0] == "/" and state.backup != LOCAL_BACKUP),
        "SERVERS": "\n".join(f"    server {host} {host}:6379" for host in state.hosts),
        "TARGETS": json.dumps([_address(host, 8080) for host in state.hosts]),
    }
    shared = {name: _read_private(private / name) for name in ("ca.crt", *_SECRETS)}
    files = {"applications/setup.sh": _render("applications.sh", values)}
    for name in _APPLICATION_FILES[state.is_cluster :]:  # cluster clients need no proxy
        files[f"applications/{name}"] = _render(name, values)
    for name in ("ca.crt", "password"):
        files[f"applications/{name}"] = shared[name]
    for host in state.hosts:
        option, peers = "cluster-peers", state.initial_hosts
        if host not in peers:
            option, peers = "cluster-join", [each for each in state.hosts if each != host]
        values["PEERS"] = " ".join([option, *map(_address, peers)])
        values["HOST"], values["BIND"] = host, "::* *" if ":" in host else "*"
        values["RUNS_BACKUP"] = "yes" if host == state.hosts[0] else "no"
        for name in ("setup.sh", "backup.env", *_HOST_FILES):
            files[f"{host}/{name}"] = _render(name, values)
        files |= {f"{host}/{name}": text for name, text in shared.items()}
        for suffix in ("crt", "key"):
            files[f"{host}/node.{suffix}"] = _read_private(private / f"node-{host}.{suffix}")
    return files


def _digest(content: bytes) -> str:
    """Line ends and a byte order mark, which Git or an editor may change, are no edit."""
    lines = content.removeprefix(codecs.BOM_UTF8).rstrip(b"\r\n").splitlines()
    return hashlib.sha256(b"\n".join(lines) + b"\n").hexdigest()


def _write(directory: Path, name: str, content: bytes, digests: dict[str, str]) -> None:
    """Write a file. If the user has edited it, write any change to NAME.new instead."""
    path, digest = directory / name, _digest(content)
    if not path.exists() or _digest(path.read_bytes()) in (digests.get(name), digest):
        _replace(path, content)
    elif digest == digests.get(name):
        print(f"kept {path}, which you have edited")
    else:
        print(f"kept {path}, which you have edited: merge {path.name}.new into it")
        _write(directory, f"{name}.new", content, digests)
    digests[name] = digest


def _replace(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.tmp")
    temporary.write_bytes(content)
    temporary.chmod(0o700 if path.suffix == ".sh" else 0o600)
    system.sync_file(str(temporary))
    temporary.replace(path)


def _sync_folders(directory: Path, files: Iterable[str]) -> None:
    """Sync the secrets, some of which openssl has written, and the names of all files."""
    private = directory / "secrets"
    for path in filter(Path.is_file, private.iterdir()):
        system.sync_file(str(path))
    for folder in {private, directory, *[(directory / name).parent for name in files]}:
        system.sync_directory(str(folder))
    RealFileSystem().sync_parents(str(directory))


def _print_steps(directory: Path, state: State, before: list[str]) -> None:
    print(
        f"Keep {directory} private, and back it up. Only {directory / 'secrets'} has the CA's key."
    )
    print(
        "\nInstall respkv[http,s3,search] on each host, copy its folder there, and run its script "
        "as root:"
    )
    for host in state.hosts:
        copy = shlex.join(["scp", "-rp", str(directory / host), _address(host, 0)[:-1]])
        print(f"  {copy} && ssh -t {host} sudo sh {host}/setup.sh")
    print("\nThen, as root on a host:\n  set -a; . /etc/respkv/tools.env; respkv wait-ready")
    for host in sorted({*before} ^ {*state.hosts}) if before else ():
        print(f"  respkv cluster {'remove' if host in before else 'add'} {_address(host)}")
    if {*before} - {*state.hosts}:
        print(f"If the deployment has never started, delete {directory} and begin again instead.")
    print(f"\nCopy {directory / 'applications'}, which has the password, and run as root:")
    print("  sh applications/setup.sh prometheus   # on the Prometheus host")
    if state.is_cluster:
        print(f"Cluster clients use rediss://:PASSWORD@{_address(state.hosts[0])}, with ca.crt.")
    else:
        print("  sh applications/setup.sh haproxy      # on each application host")
        print("Applications then use redis://:PASSWORD@127.0.0.1:6379.")
    step = "mount storage there that would outlast all hosts"
    if state.backup.startswith("s3://"):
        step = f"put the bucket's keys into {directory / state.hosts[0] / 'backup.env'}"
    print(f"\n{state.hosts[0]} stores the backup in {state.backup}.\nBefore its set-up, {step}.")
