"""`respkv init`: writes a folder for each host, and one for applications. It contacts no host."""

import argparse
import json
import os
import re
import shlex
import sys
from collections import Counter
from dataclasses import asdict, replace
from pathlib import Path
from typing import Final

from respkv.base.config.file import utf8_text
from respkv.base.config.option import ConfigError
from respkv.cli.init.backup_env import check_backup_env
from respkv.cli.init.certificates import is_ip_address
from respkv.cli.init.deployment import (
    LOCAL_BACKUP,
    SHARED_FILES,
    State,
    address_of,
    create_secrets,
    generate,
    sandbox_obstacle,
)
from respkv.cli.init.files import Folder
from respkv.cli.init.old_layout import convert_old_layout
from respkv.cli.init.settings import check_settings
from respkv.cli.suggestions import parse_options

_STATE_FILE: Final = "respkv-init.json"
_NAME: Final = re.compile(r"\w+([.-]+\w+)*", re.ASCII)
_NAME_ADVICE: Final = "use letters and digits, with .-_ between them"
_TWO_HOSTS: Final = """
Two hosts both store every acknowledged write, but neither serves alone, and nothing fails over
automatically. While one is down or restarts, or the link between them is cut, commands fail.
If a host is lost, run `respkv cluster takeover` on the other. A third host avoids all this."""
_TWO_ZONES: Final = """
With two zones, the loss of one can stop the service. `respkv cluster check` says for each zone what
its loss would mean; see docs/sites.md."""
_FOUR_REPLICAS: Final = """\
Either zone can take over only if it has half of each partition's replicas. For that, put
`cluster-replication-factor 4` into settings.conf before the first start."""


def _host(text: str) -> str:
    host = text.lower().strip("[]")
    is_name = re.fullmatch(r"(\w[\w-]*\.)*(?!\d+$)\w[\w-]*", host, re.ASCII)
    is_reserved = host in ("applications", "secrets", *SHARED_FILES)
    if not (is_name or is_ip_address(host)) or "%" in host or is_reserved:
        raise argparse.ArgumentTypeError(
            f"'{text}' is not a host name or an address without a port"
        )
    return host


def _host_and_zone(text: str) -> tuple[str, str | None]:
    """Parse HOST or HOST=ZONE. The zone is None if it is not given, and empty after `HOST=`."""
    host, equals, zone = text.partition("=")
    if zone and not _NAME.fullmatch(zone):
        raise argparse.ArgumentTypeError(f"'{zone}' cannot be a zone: {_NAME_ADVICE}")
    return _host(host), zone if equals else None


def _backup_url(text: str) -> str:
    url = text.removeprefix("file://")
    if not re.fullmatch(r"(s3:/)?/\w[\w./=+-]*", url):
        raise argparse.ArgumentTypeError(
            "give s3://BUCKET/PREFIX or an absolute path, of letters, digits and ./=+-_"
        )
    if obstacle := sandbox_obstacle(url):
        raise argparse.ArgumentTypeError(obstacle)
    return url


def _name(text: str) -> str:
    if not _NAME.fullmatch(text):
        raise argparse.ArgumentTypeError(_NAME_ADVICE)
    return text


def _port(text: str) -> int:
    if not (text.isdecimal() and 0 < int(text) < 65_536):
        raise argparse.ArgumentTypeError("give a number from 1 to 65535")
    return int(text)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="respkv init",
        description="Write the files of a deployment with TLS, backups and monitoring. A later run "
        "keeps the secrets, the options and the files that you have edited.",
    )
    add = parser.add_argument
    add(
        "hosts",
        nargs="*",
        type=_host_and_zone,
        metavar="HOST[=ZONE]",
        help="all hosts, by address or name; later runs keep a host's zone, and HOST= removes it",
    )
    add("--dir", type=Path, default="respkv-deploy", help="where to write (default: %(default)s)")
    add("--cluster", action="store_true", help="use cluster mode instead of replicated mode")
    add("--backup", type=_backup_url, metavar="URL", help=f"s3://... or a path ({LOCAL_BACKUP})")
    add("--backup-host", type=_host, metavar="HOST", help="runs the backup (default: the first)")
    add("--name", type=_name, help="of the deployment in Prometheus (default: its first host)")
    add("--proxy-port", type=_port, metavar="PORT", help="the proxy's local port (default: 6379)")
    add("--renew", action="store_true", help="issue new certificates from the same CA")
    return parser


def init(arguments: list[str]) -> int:
    """Create or update the folders, and say what to do with them."""
    parser = _parser()
    options = parse_options(parser, arguments)
    os.umask(0o077)
    path = options.dir / _STATE_FILE
    try:
        before = State([], options.cluster)
        if path.exists():
            before = State(**json.loads(utf8_text(str(path))))
        elif options.renew:
            parser.error(
                f"there is nothing to renew, because {path} does not exist; give --dir the folder "
                "that the first `respkv init` wrote"
            )
        elif not options.hosts:
            parser.error(
                f"{path} does not exist. To update a deployment, give --dir the folder that the "
                "first `respkv init` wrote. To create one with new secrets, name all its hosts"
            )
        state = _changed(before, options, parser)
        _write_folders(Folder(options.dir, state.digests), state, before, options.renew)
    except (json.JSONDecodeError, TypeError) as error:
        print(f"respkv init: {path} is damaged; restore it: {error}", file=sys.stderr)
        return 1
    except (OSError, UnicodeError, ConfigError) as error:
        print(f"respkv init: {error}", file=sys.stderr)
        return 1
    if options.renew:
        print("Each host's folder has a new certificate.")
    _print_steps(options.dir, state, before.hosts)
    _print_limits(state, is_new=not before.hosts)
    return 0


def _changed(before: State, options: argparse.Namespace, parser: argparse.ArgumentParser) -> State:
    """Return the state that the options ask for, or exit."""
    hosts = [host for host, _ in options.hosts] or before.hosts
    if len(set(hosts)) < max(2, len(hosts)):
        parser.error("name all hosts of the deployment, each once: at least two, and better three")
    if before.hosts and set(hosts).isdisjoint(before.hosts):
        parser.error(f"{options.dir} has other hosts; choose another --dir")
    if before.hosts and options.cluster > before.is_cluster:
        parser.error(
            f"{options.dir} is for replicated mode; omit --cluster, or choose another --dir"
        )
    if options.backup_host not in (None, *hosts):
        parser.error(f"--backup-host must be one of the hosts: {' '.join(hosts)}")
    given = before.zones | {host: zone for host, zone in options.hosts if zone is not None}
    zones = {host: zone for host, zone in given.items() if zone and host in hosts}
    if zones and (without := [host for host in hosts if host not in zones]):
        example = f"{without[0]}={next(iter(zones.values()))}"
        parser.error(
            f"other hosts have a zone, so give {' and '.join(without)} one too, as in {example}"
        )
    hosts = [host for host in dict.fromkeys(before.hosts + hosts) if host in hosts]
    backup_host = before.backup_host if before.backup_host in hosts else hosts[0]
    return replace(
        before,
        hosts=hosts,
        zones=zones,
        name=options.name or (before.name if before.hosts else hosts[0].replace(":", "_")),
        backup=options.backup or before.backup,
        backup_host=options.backup_host or backup_host,
        proxy_port=options.proxy_port or before.proxy_port,
    )


def _write_folders(folder: Folder, state: State, before: State, renews: bool) -> None:
    # The host that has run the backup comes first, because its backup.env has been in effect.
    hosts = sorted(before.hosts, key=lambda host: host != before.backup_host)
    check_settings(folder, state, folder.source_of("settings.conf", hosts))
    if source := folder.source_of("backup.env", hosts):
        check_backup_env(folder, state, source)
    create_secrets(folder, state, renews)
    files = generate(folder.path / "secrets", state)
    try:
        if state.initial_hosts:
            convert_old_layout(folder, state, before.hosts, files["settings.conf"])
        for name in SHARED_FILES:
            content = folder.share(name, files.pop(name), hosts)
            files |= {f"{host}/{name}": content for host in state.hosts}
        for name, content in files.items():
            folder.write(name, content)
    finally:
        folder.replace(_STATE_FILE, json.dumps(asdict(state), indent=2).encode())
    folder.sync()


def _print_steps(directory: Path, state: State, before: list[str]) -> None:
    if not before:
        print("This is a new deployment, with a new CA and new passwords.")
    print(
        f"Keep {directory} private, and back it up. Only {directory / 'secrets'} has the CA's key."
    )
    print(
        f"The settings of all hosts are in {directory / 'settings.conf'}, and those of the backup in "
        "backup.env beside it.\nAfter you edit either file, run this command again."
    )
    print(
        "\nInstall respkv[http,s3,search] on each host, copy its folder there, and run its script "
        "as root:"
    )
    for host in state.hosts:
        copy = shlex.join(["scp", "-rp", str(directory / host), address_of(host, 0)[:-1]])
        print(f"  {copy} && ssh -t {host} sudo sh {host}/setup.sh")
    print("\nThen, as root on a host:\n  set -a; . /etc/respkv/tools.env; respkv wait-ready")
    for host in sorted({*before} ^ {*state.hosts}, key=lambda each: (each in before, each)):
        if before:
            print(f"  respkv cluster {'remove' if host in before else 'add'} {address_of(host)}")
    if state.is_cluster and len(before) == 2 < len(state.hosts):
        print("  respkv cluster replication-factor 3   # or 4, for two zones of equal size")
    print(f"\nCopy {directory / 'applications'}, which has the password, and run as root:")
    print("  sh applications/setup.sh prometheus   # on the Prometheus host")
    if state.is_cluster:
        print(f"Cluster clients use rediss://:PASSWORD@{address_of(state.hosts[0])}, with ca.crt.")
    else:
        print("  sh applications/setup.sh proxy        # on each application host, with respkv")
        print("  sh applications/setup.sh haproxy      # instead, on one without Python")
        print(f"Applications then use redis://:PASSWORD@127.0.0.1:{state.proxy_port}.")
    step = "mount storage there that would outlast all hosts"
    if state.backup.startswith("s3://"):
        step = f"put the bucket's keys into {directory / 'backup.env'}, and run this command again"
    print(f"\n{state.backup_host} stores the backup in {state.backup}.\nBefore its set-up, {step}.")


def _print_limits(state: State, is_new: bool) -> None:
    """Say what a layout with two hosts or two zones does not survive."""
    sizes = Counter(state.zones.values()).values()
    if len(state.hosts) == 2:
        print(_TWO_HOSTS)
    elif len(sizes) == 2:
        print(_TWO_ZONES)
        if is_new and state.is_cluster and min(sizes) >= 2:
            print(_FOUR_REPLICAS)
