"""Follows docs/deploy/README.md, and fails the leader under an application behind each proxy."""

import contextlib
import itertools
import signal
import ssl
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import httpx
import yaml

from tests.deploy.hosts import Deployment, Host, step
from tests.deploy.machines import HOME
from tests.deploy.writer import ERRORS, Writer, assert_stored
from tests.harness.wait import TimedOut, wait_until

FAILOVER_SECONDS_MAX = 3.0
_POLL_SECONDS = 0.1

Fault = Callable[[Host, list[Host]], contextlib.AbstractContextManager[None]]


@contextlib.contextmanager
def killed(leader: Host, _: list[Host]) -> Iterator[None]:
    service = leader.services["respkv"]
    service.process.kill()
    service.process.wait()
    yield
    service.start()


@contextlib.contextmanager
def frozen(leader: Host, _: list[Host]) -> Iterator[None]:
    """Only the server stops: its HTTP process still accepts HAProxy's checks."""
    leader.services["respkv"].process.send_signal(signal.SIGSTOP)
    yield
    leader.services["respkv"].process.send_signal(signal.SIGCONT)


@contextlib.contextmanager
def cut_off(leader: Host, _: list[Host]) -> Iterator[None]:
    leader.machine.set_connected(False)
    yield
    leader.machine.set_connected(True)


@contextlib.contextmanager
def cut_off_from_its_peers(leader: Host, followers: list[Host]) -> Iterator[None]:
    """The proxy still reaches the leader, so only readiness shows the fault."""

    def set_links(are_up: bool) -> None:
        leader.machine.set_reaches([each.machine for each in followers], are_up)
        for follower in followers:
            follower.machine.set_reaches([leader.machine], are_up)

    set_links(False)
    yield
    set_links(True)


def _used_node(deployment: Deployment) -> Host:
    """Return the node to which the proxy connects the applications."""
    addresses = []

    def is_known() -> bool:
        with contextlib.suppress(*ERRORS), deployment.application() as client:
            addresses.append(client.client_info()["laddr"])
        return bool(addresses)

    wait_until(is_known)
    return next(node for node in deployment.nodes if f"{node.machine.address}:6379" in addresses)


def ready_leader(deployment: Deployment) -> Host:
    """Wait until all nodes are ready, and return the leader."""
    leaders: list[Host] = []

    def are_ready() -> bool:
        leaders.clear()
        for node in deployment.nodes:
            with deployment.client_of(node) as client:
                try:
                    fields = client.info("respkv", "partitions")
                except ERRORS:
                    fields = {}
            if not fields.get("ready"):
                time.sleep(_POLL_SECONDS)
                return False
            if fields["partition0"]["role"] == "leader":
                leaders.append(node)
        return len(leaders) == 1

    wait_until(are_ready)
    return leaders[0]


def _transfer_leadership(deployment: Deployment, leader: Host, used: Host) -> None:
    """Move the leadership to the node that the proxy uses, or away from it."""
    other = next(node for node in deployment.nodes if node not in (leader, used))
    with killed(other, []), contextlib.suppress(*ERRORS), deployment.client_of(leader) as client:
        client.execute_command("SENTINEL", "FAILOVER", "mymaster")  # one follower is left
        wait_until(lambda: client.info("partitions")["partition0"]["role"] != "leader")


def _fail_leader(deployment: Deployment, fault: Fault, uses_leader: bool) -> list[str]:
    """Time a client of the leader, or one of a follower; return the keys that it wrote.

    The result is empty if another node led when the fault was to begin.
    """
    leader = ready_leader(deployment)
    used = _used_node(deployment)
    if (used is leader) != uses_leader:
        _transfer_leadership(deployment, leader, used)
        return []
    with deployment.application() as application, Writer(application) as writer:
        wait_until(lambda: writer.keys)
        with deployment.client_of(leader) as client:
            if client.info("partitions")["partition0"]["role"] != "leader":
                return []
        with fault(leader, [node for node in deployment.nodes if node is not leader]):
            in_effect = time.monotonic()
            wait_until(lambda: writer.seconds_to_write(in_effect))
    pause = writer.seconds_to_write(in_effect)
    result = (
        f"{deployment.proxy_unit}, leader {fault.__name__.replace('_', ' ')}:"
        f" {'its' if uses_leader else "a follower's"} client wrote again after {pause:.2f} s"
        f" and {len(writer.errors)} errors"
    )
    print(result, flush=True)
    assert deployment.proxy_unit == "haproxy" or writer.errors == []
    if pause > FAILOVER_SECONDS_MAX:
        raise TimedOut(result)
    return writer.keys


def _fail_leaders(deployment: Deployment) -> list[str]:
    """Return the keys that were written through all faults."""
    keys = []
    faults = killed, frozen, cut_off, cut_off_from_its_peers
    for fault, uses_leader in itertools.product(faults, (True, False)):
        while not (written := _fail_leader(deployment, fault, uses_leader)):
            pass
        keys += written
        deployment.nodes[0].keep_backup_running()
    return keys


def scrape(host: Host) -> list[str]:
    """Return the metrics of each target, requested as prometheus.yml says."""
    config = yaml.safe_load(host.machine.path(f"{HOME}/applications/prometheus.yml").read_text())
    assert all(host.machine.path(file).exists() for file in config["rule_files"])
    (job,) = config["scrape_configs"]
    token = host.machine.path(job["authorization"]["credentials_file"]).read_text().strip()
    context = ssl.create_default_context(cafile=host.machine.path(job["tls_config"]["ca_file"]))
    pages = []
    with httpx.Client(verify=context, trust_env=False, timeout=30) as client:
        for target in job["static_configs"][0]["targets"]:
            url = f"{job['scheme']}://{target}/metrics"
            assert client.get(url).status_code == 401
            pages.append(client.get(url, headers={"Authorization": f"Bearer {token}"}).text)
    return pages


def run(directory: Path) -> None:
    deployment = Deployment(directory)
    first = deployment.nodes[0]
    (verify_backup,) = step("5. Back up")
    deployment.proxy_unit = "haproxy"
    deployment.connect_applications()
    first.follow_until_it_works(verify_backup)
    deployment.own.follow(*step("6. Monitor"))
    keys = _fail_leaders(deployment)
    deployment.own.follow("systemctl disable --now haproxy")
    deployment.proxy_unit = "respkv-proxy"
    deployment.connect_applications()
    keys += _fail_leaders(deployment)
    for node in deployment.nodes:  # after a restart, the HTTP port opens last
        node.follow_until_it_works(step("3. Start the nodes")[1])
    pages = scrape(deployment.own)
    assert all("\nredis_up 1" in page for page in pages)
    assert any("\nrespkv_backup_follow_age_seconds " in page for page in pages)
    first.services["respkv-backup"].stop()
    first.follow(verify_backup)
    with deployment.client_of(first) as client:
        assert_stored(client, keys)
    print(f"all {len(keys)} acknowledged writes are stored", flush=True)
