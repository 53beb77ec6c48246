"""Follows docs/deploy/maintenance.md under a writer, from the set-up to the rebuild."""

from collections.abc import Callable
from pathlib import Path

import httpx

from tests.deploy.hosts import ADDRESSES, UNKNOWN_NAME, Deployment, Host, step
from tests.deploy.writer import Writer, assert_stored
from tests.harness.wait import wait_until

TOOLS = "set -a; . /etc/respkv/tools.env\n"
OLD_BACKUP = "/var/lib/respkv-backup/production"
MAXMEMORY = 3 << 30


def _edit(path: Path, old: str, new: str) -> None:
    assert old in path.read_text()
    path.write_text(path.read_text().replace(old, new))


def _set_up_again(deployment: Deployment) -> None:
    for node in deployment.nodes:
        deployment.set_up(node)


def _wait_for_backup_of(key: str, host: Host, url: str = OLD_BACKUP) -> None:
    host.follow_until_it_works(f"respkv backup log {url} --match {key} | grep {key}")


def _raise_limits(deployment: Deployment) -> None:
    _edit(deployment.generated / "settings.conf", "maxmemory 1gb", f"maxmemory {MAXMEMORY}")
    _edit(deployment.generated / "backup.env", "BACKUP_KEEP=7d", "BACKUP_KEEP=90d")
    deployment.own.follow("respkv init")
    _set_up_again(deployment)
    for node in deployment.nodes:
        node.follow(*step("Change a setting"))
        node.follow(step("3. Start the nodes")[1])
        url = f"https://{node.machine.address}:8080/health/ready"
        assert httpx.get(url, verify=False, trust_env=False, timeout=30).is_success


def _exchange_a_host(deployment: Deployment) -> None:
    init, change, disable = step("Add or retire a host")
    retired = deployment.nodes.pop(0)
    deployment.nodes.append(deployment.new_host("10.0.0.4"))
    deployment.own.follow(init)
    _set_up_again(deployment)
    for line in change.splitlines():
        deployment.nodes[0].follow_until_it_works(TOOLS + line)
    deployment.connect_applications()
    retired.follow(disable)


def _name_a_host_that_does_not_resolve(deployment: Deployment) -> None:
    hosts = " ".join(node.machine.address for node in deployment.nodes)
    deployment.own.follow(f"respkv init {hosts} {UNKNOWN_NAME}")
    deployment.connect_applications()
    deployment.own.follow(f"respkv init {hosts}")


def _move_the_backup(deployment: Deployment) -> None:
    old, new, _ = deployment.nodes
    old.follow("systemctl disable --now respkv-backup")
    deployment.own.follow(*step("Move the backup"))
    deployment.set_up(new)
    assert "90d" in new.services["respkv-backup"].process.args


def _renew(deployment: Deployment) -> None:
    config = deployment.nodes[0].machine.path("/etc/respkv/respkv.conf")
    config.write_text(edited := config.read_text() + "# edited on the host\n")
    deployment.own.follow(*step("Renew the certificate"))
    _set_up_again(deployment)
    assert config.read_text() == edited


def _lose_everything(deployment: Deployment) -> None:
    for node in deployment.nodes:
        node.machine.unplug()
        for service in node.services.values():
            service.process.kill()
    deployment.nodes = [deployment.new_host(node.machine.address) for node in deployment.nodes]


def _rebuild(deployment: Deployment) -> None:
    stop, init, set_up, restore, start = step("Everything is lost")
    assert ADDRESSES[0] in set_up
    deployment.own.follow(stop.replace("respkv-proxy", deployment.proxy_unit))
    deployment.own.follow(init.splitlines()[0])  # `set_up` copies the folders
    _set_up_again(deployment)
    variables, *lines = restore.splitlines()
    for line in lines:
        deployment.nodes[1].follow_until_it_works(f"{variables}\n{line}")
    deployment.own.follow(start.replace("respkv-proxy", deployment.proxy_unit))


def _assert_settings(deployment: Deployment) -> None:
    for node in deployment.nodes:
        with deployment.client_of(node) as client:
            assert client.config_get("maxmemory") == {"maxmemory": str(MAXMEMORY)}


def run(directory: Path, proxy_unit: str = "respkv-proxy") -> None:
    deployment = Deployment(directory)
    deployment.proxy_unit = proxy_unit
    deployment.connect_applications()
    with deployment.application() as client, Writer(client) as writer:

        def after(change: Callable[[Deployment], None]) -> str:
            """Make a change, and return a key that was written after it."""
            change(deployment)
            count = len(writer.keys)
            wait_until(lambda: len(writer.keys) > count + 1, lambda: writer.errors[-1])
            _assert_settings(deployment)
            print(f"{change.__name__[1:]}: {count} writes, {len(writer.errors)} errors", flush=True)
            return writer.keys[-1]

        after(_raise_limits)
        _wait_for_backup_of(after(_exchange_a_host), deployment.nodes[0])
        after(_name_a_host_that_does_not_resolve)
        after(_move_the_backup)
        _wait_for_backup_of(last := after(_renew), deployment.nodes[1])
        assert proxy_unit == "haproxy" or writer.errors == []
        backed_up = writer.keys[: writer.keys.index(last) + 1]
        _lose_everything(deployment)
        _wait_for_backup_of(after(_rebuild), deployment.nodes[1], f"{OLD_BACKUP}-2")
    with deployment.client_of(deployment.nodes[2]) as client:
        assert_stored(client, backed_up)
    print(f"all {len(backed_up)} backed-up writes are restored, and the backup runs", flush=True)
