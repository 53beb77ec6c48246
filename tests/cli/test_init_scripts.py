"""The scripts of `respkv init` destroy nothing. They run on a host that is a temporary directory."""

import re
import socket
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.harness.dev_cluster import respkv
from tests.harness.ports import listening_port
from tests.harness.releases import unpack

pytestmark = pytest.mark.system
HOSTS = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
OTHERS = ("10.0.1.1", "10.0.1.2", "10.0.1.3")
# The commands that need root. No file belongs to the user respkv, who may write everywhere.
STUBS = """
id() { echo 0; }; systemctl() { :; }; useradd() { :; }; respkv() { :; }; readlink() { :; }
runuser() { [ "$5" = -w ]; }
install() { command install $(echo " $*" | sed -E 's/ -[og] [a-z]+//g'); }
"""


class Host:
    def __init__(self, root):
        self.root = root
        for folder in ("etc/systemd/system", "etc/haproxy", "var/lib"):
            (root / folder).mkdir(parents=True)

    def run(self, folder, *words, stubs=""):
        """Return the script's error; empty if it succeeds."""
        script = folder / "setup.sh"
        text = re.sub(
            r"(?<![\w/])/(etc|var|opt|usr/local)/", rf"{self.root}/\1/", script.read_text()
        )
        command = ["sh", "-c", STUBS + stubs + text, script, *words]
        done = subprocess.run(command, capture_output=True, text=True)
        assert bool(done.returncode) == bool(done.stderr), done.stderr
        return done.stderr

    def files(self):
        return {path: path.read_bytes() for path in self.root.rglob("*") if path.is_file()}


@pytest.fixture
def host(tmp_path):
    return Host(tmp_path / "host")


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield server.getsockname()[1]


def init(directory, *words):
    result = respkv("init", "--dir", str(directory), *map(str, words))
    assert result.returncode == 0, result.stderr
    return directory


def share_authority(source, target):
    (target / "secrets").mkdir(parents=True)
    for path in (source / "secrets").glob("ca.*"):
        (target / "secrets" / path.name).write_bytes(path.read_bytes())


@pytest.mark.parametrize(
    "words", [[HOSTS[0]], ["applications", "proxy"], ["applications", "haproxy"]]
)
@pytest.mark.parametrize("situation", ["other CA", "same CA", "set up by 0.7.0"])
def test_another_deployment_replaces_nothing(tmp_path, host, words, situation):
    first, second = init(tmp_path / "first", *HOSTS), tmp_path / "second"
    assert not host.run(first / words[0], *words[1:])
    if situation == "same CA":
        share_authority(first, second)
    elif situation == "set up by 0.7.0":
        next(host.root.rglob("deployment")).unlink()
    init(second, HOSTS[0], *OTHERS)
    before = host.files()
    assert "another deployment" in host.run(second / words[0], *words[1:])
    assert host.files() == before


@pytest.mark.parametrize("name", ["respkv", "python"])
def test_a_program_that_the_sandbox_hides_is_refused(tmp_path: Path, host: Host, name: str) -> None:
    """uv and pyenv install Python into the home directory."""
    hidden = f"/root/.local/bin/{name}"
    link = f"readlink() {{ case $2 in *{name}) echo {hidden} ;; esac; }}\n"
    folder = init(tmp_path / "deploy", *HOSTS) / HOSTS[0]
    assert f"sandbox hides {hidden}" in host.run(folder, stubs=link)
    assert f"sandbox hides {hidden}" in host.run(
        folder.with_name("applications"), "proxy", stubs=link
    )
    assert host.files() == {}


def test_all_secrets_can_be_rotated_at_once(tmp_path, host):
    folder = init(tmp_path / "deploy", *HOSTS)
    assert not host.run(folder / HOSTS[0])
    for path in (init(tmp_path / "new", *HOSTS) / "secrets").iterdir():
        path.replace(folder / "secrets" / path.name)
    assert not host.run(init(folder) / HOSTS[0])
    for name in ("ca.crt", "password", "cluster-secret"):
        assert (host.root / "etc/respkv" / name).read_text() == (
            folder / "secrets" / name
        ).read_text()


def test_one_prometheus_gets_the_credentials_of_two_deployments(tmp_path, host):
    folders = init(tmp_path / "first", *HOSTS), init(tmp_path / "second", *OTHERS)
    for folder in folders:
        assert not host.run(folder / "applications", "prometheus")
    names = set()
    for folder in folders:
        (job,) = yaml.safe_load((folder / "applications/prometheus.yml").read_text())[
            "scrape_configs"
        ]
        names |= {job["job_name"], job["static_configs"][0]["labels"]["deployment"]}
        for path in job["tls_config"]["ca_file"], job["authorization"]["credentials_file"]:
            installed = host.root / path[1:]
            assert installed.read_text() == (folder / "secrets" / installed.name).read_text()
    assert len(names) == 4
    third = init(tmp_path / "third", *HOSTS)
    assert "--name" in host.run(third / "applications", "prometheus")
    assert not host.run(init(third, "--name", "third") / "applications", "prometheus")


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("kind", ["proxy", "haproxy"])
def test_a_proxy_and_a_node_share_a_host_only_with_different_ports(tmp_path, host, order, kind):
    folder = init(tmp_path / "deploy", *HOSTS)
    first, second = [[folder / HOSTS[0]], [folder / "applications", kind]][::order]
    assert not host.run(*first)
    assert "--proxy-port 6380" in host.run(*second)
    init(folder, "--proxy-port", 6380)
    assert not host.run(*first)
    assert not host.run(*second)


@pytest.mark.parametrize(
    ("old", "unit", "new"), [("haproxy", "haproxy", "proxy"), ("proxy", "respkv-proxy", "haproxy")]
)
def test_one_proxy_replaces_the_other_only_once_that_is_disabled(tmp_path, host, old, unit, new):
    folder = init(tmp_path / "deploy", *HOSTS, "--proxy-port", listening_port()) / "applications"
    assert not host.run(folder, old)
    before = host.files()
    for only in ("is-enabled", "is-active"):
        stub = f"systemctl() {{ [ $1 = {only} ]; }}\n"
        assert f"systemctl disable --now {unit}" in host.run(folder, new, stubs=stub)
    assert host.files() == before
    assert not host.run(folder, new, stubs='systemctl() { [ "${1#is-}" = "$1" ]; }\n')


def test_a_running_proxy_is_restarted_only_for_another_port(tmp_path, host):
    """A restart closes the connections of all applications."""
    folder, calls = tmp_path / "deploy", tmp_path / "calls"
    stub = f"systemctl() {{ case $1 in *start) echo $1 >> {calls} ;; esac; }}\n"
    first, second = listening_port(), listening_port()
    for words in [*HOSTS, "--proxy-port", first], [*HOSTS[1:], OTHERS[0]], ["--proxy-port", second]:
        assert not host.run(init(folder, *words) / "applications", "proxy", stubs=stub)
    assert calls.read_text().split() == ["restart", "start", "restart"]


@pytest.mark.parametrize(
    ("words", "failing", "error"),
    [
        (["--cluster"], "nothing", "in cluster mode, clients connect to the nodes"),
        ([], "proxy", "install respkv 0.10.0 or later"),
        ([], "healthcheck", "journalctl -u respkv-proxy"),
    ],
)
def test_a_proxy_that_cannot_serve_is_no_success(tmp_path, host, words, failing, error):
    folder = init(tmp_path / "deploy", *HOSTS, "--proxy-port", listening_port(), *words)
    stubs = f"respkv() {{ [ $1 != {failing} ]; }}; sleep() {{ :; }}\n"
    assert error in host.run(folder / "applications", "proxy", stubs=stubs)


def test_a_folder_of_0_9_0_gets_the_new_proxy_with_one_restart(tmp_path: Path, host: Host) -> None:
    """After a mere reload, the old process would keep its clients for good."""
    folder, calls = tmp_path / "deploy", tmp_path / "calls"
    command = [sys.executable, "-m", "respkv", "init", "--dir", str(folder), *HOSTS]
    subprocess.run(command, cwd=unpack("0.9.0", tmp_path / "old"), check=True, capture_output=True)
    assert not host.run(folder / "applications", "haproxy")
    stub = f'systemctl() {{ echo "$1" >> {calls}; }}\n'
    for _ in range(2):
        assert not host.run(init(folder) / "applications", "haproxy", stubs=stub)
    assert calls.read_text().split() == ["restart", "reload-or-restart"]
    new = init(tmp_path / "new", *HOSTS) / "applications/haproxy.cfg"
    assert (host.root / "etc/haproxy/haproxy.cfg").read_text() == new.read_text()


def test_no_script_takes_a_port_that_is_in_use(tmp_path, host, listener):
    folder = init(tmp_path / "deploy", *HOSTS, "--proxy-port", listener)
    with (folder / "settings.conf").open("a") as settings:
        settings.write(f"http-port {listener}\n")
    init(folder)
    for kind in ("proxy", "haproxy"):
        assert f"port {listener} is in use" in host.run(folder / "applications", kind)
    assert f"port {listener} is in use" in host.run(folder / HOSTS[0])
    assert host.files() == {}
    with (folder / HOSTS[0] / "respkv.conf").open("a") as own:
        own.write(f"bind {HOSTS[0]}\n")
    assert not host.run(folder / HOSTS[0])


def test_no_unit_is_given_the_files_of_others(tmp_path, host):
    folder = init(tmp_path / "deploy", *HOSTS) / HOSTS[0]
    assert "StateDirectory=" not in (folder / "respkv-backup.service").read_text()
    for name in ("data", "lost+found", "postgres"):
        (host.root / "var/lib/respkv" / name).mkdir(parents=True)
    assert "other programs' files" in host.run(folder)
    (host.root / "var/lib/respkv/postgres").rmdir()
    assert not host.run(folder)
