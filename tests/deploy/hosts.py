"""The hosts of docs/deploy/README.md, and an operator who follows that page."""

import shlex
import shutil
import ssl
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from tests.deploy.machines import HOME, Machine
from tests.deploy.pages import blocks
from tests.deploy.service import Service
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

ADDRESSES = ("10.0.0.1", "10.0.0.2", "10.0.0.3")
UNKNOWN_NAME = "unknown.invalid"
_REQUESTS = "/run/systemctl"
_POLL_SECONDS = 0.05


def step(heading: str) -> list[str]:
    """Return the commands of a section. Those of the set-up are numbered."""
    return blocks("README.md" if heading[0].isdigit() else "maintenance.md", heading)


class Host:
    """A machine after step 1 of the page, with stand-ins for apt-get, runuser and systemctl."""

    def __init__(self, machine: Machine, wrapper: tuple[str, ...] = ()) -> None:
        """`wrapper` is a command that runs the command of each unit."""
        self.machine = machine
        self.services: dict[str, Service] = {}
        self._wrapper = wrapper
        self._haproxy: subprocess.Popen[bytes] | None = None
        machine.add_program(
            "apt-get", "mkdir -p /etc/haproxy /var/lib/haproxy; : > /etc/haproxy/haproxy.cfg"
        )
        machine.add_program("runuser", 'shift 3; exec "$@"')
        machine.add_program("systemctl", f'case $1 in is-*) exit 1; esac; echo "$@" >> {_REQUESTS}')

    def follow(self, script: str) -> None:
        """Run a block of the page, and meanwhile start or stop the units that it names."""
        self.machine.write(_REQUESTS, "")
        with ThreadPoolExecutor(1) as pool, self.machine.path(_REQUESTS).open() as requests:
            running = pool.submit(self.machine.run, f"cd {HOME}\n{script}")
            is_done = False
            while not is_done:
                is_done = bool(wait([running], _POLL_SECONDS).done)
                for request in requests.readlines():
                    self._systemctl(request)
            running.result()

    def _systemctl(self, request: str) -> None:
        match request.split():
            case ["daemon-reload"] | ["enable", _]:
                pass
            case ["reload-or-restart" | "restart" | "start", "haproxy"]:
                self._stop_haproxy()
                self._start_haproxy()
            case ["stop", "haproxy"] | ["disable", "--now", "haproxy"]:
                self._stop_haproxy()
            case ["stop", name]:
                self.services.pop(name).stop()
            case ["disable", "--now", *names]:
                for name in set(names) & self.services.keys():
                    process = self.services.pop(name).process  # it may have ended with its node
                    process.terminate()
                    process.wait(WAIT_TIMEOUT_SECONDS)
            case ["start", name] if name in self.services:
                pass
            case ["reload-or-restart", name] if name in self.services:
                self.services[name].reload()
            case ["start" | "restart" | "reload-or-restart", name]:
                if name in self.services:
                    self.services[name].stop()
                self.services[name] = Service(self.machine, name, self._wrapper)
                self.services[name].start()
                self.services[name].wait_for_start()
            case _:
                raise AssertionError(f"unexpected: systemctl {request}")

    def keep_backup_running(self) -> None:
        """Do what the unit's Restart=always does."""
        backup = self.services.get("respkv-backup")
        if backup and backup.process.poll() is not None:
            backup.start()

    def follow_until_it_works(self, script: str) -> None:
        """Repeat a check, as a reader does while a service starts."""
        failures: list[AssertionError] = []

        def works() -> bool:
            self.keep_backup_running()
            try:
                self.follow(script)
            except AssertionError as failure:
                failures.append(failure)
                return False
            return True

        wait_until(works, lambda: str(failures[-1]))

    def _start_haproxy(self) -> None:
        command = [shutil.which("haproxy"), "-db", "-f", "/etc/haproxy/haproxy.cfg"]
        checked = self.machine.run(shlex.join([*command, "-c"])).splitlines()
        assert [line for line in checked if "WARNING" in line and UNKNOWN_NAME not in line] == []
        with self.machine.root.with_name("haproxy.log").open("ab") as log:
            self._haproxy = subprocess.Popen(self.machine.command(command), stdout=log, stderr=log)

    def _stop_haproxy(self) -> None:
        if self._haproxy:
            self._haproxy.kill()
            self._haproxy.wait()


class Deployment:
    """Steps 2 and 3: three running nodes. `own` is the operator's and the application's host."""

    def __init__(self, directory: Path, wrapper: tuple[str, ...] = ()) -> None:
        """`wrapper` runs the units of the first node, and the proxy."""
        haproxy = shutil.which("haproxy")
        mounts = {str(Path(haproxy).parent): Path(haproxy).parent} if haproxy else {}
        self.own = Host(Machine(directory / "own", mounts=mounts), wrapper)
        self.proxy_unit = "respkv-proxy"  # or haproxy
        self.own.follow(step("2. Generate the files")[0])
        self.generated = self.own.machine.path(f"{HOME}/respkv-deploy")
        self._secrets = self.generated / "secrets"
        self.copy("applications", self.own)
        self._directory = directory
        self._storage = directory / "backup-storage"
        self._storage.mkdir()
        self._password = (self._secrets / "password").read_text().strip()
        self.nodes = [self.new_host(each, wrapper * (each == ADDRESSES[0])) for each in ADDRESSES]
        for node in self.nodes:
            self.set_up(node)
        self.nodes[0].follow_until_it_works(step("3. Start the nodes")[1])

    def new_host(self, address: str, wrapper: tuple[str, ...] = ()) -> Host:
        """Return an empty host, on which the backup's storage is mounted."""
        root = Path(tempfile.mkdtemp(prefix=address, dir=self._directory))
        return Host(Machine(root, address, {"/var/lib/respkv-backup": self._storage}), wrapper)

    def copy(self, folder: str, host: Host) -> None:
        shutil.copytree(
            self.generated / folder, host.machine.path(HOME) / folder, dirs_exist_ok=True
        )

    def set_up(self, node: Host) -> None:
        """Run the script of a node's folder, and wait until it presents that folder's certificate."""
        address = node.machine.address
        self.copy(address, node)
        node.follow(step("3. Start the nodes")[0].replace(ADDRESSES[0], address))
        certificate = (self.generated / address / "node.crt").read_text()
        wait_until(lambda: ssl.get_server_certificate((address, 6379)) == certificate)

    def connect_applications(self) -> None:
        """Follow step 4, which shows both kinds of proxy."""
        self.copy("applications", self.own)
        own_proxy, haproxy = step("4. Give applications one address")
        self.own.follow(haproxy if self.proxy_unit == "haproxy" else own_proxy)

    def application(self) -> redis.Redis:
        """Return a plain client of the proxy's address, without timeouts or retries."""
        return redis.Redis.from_url(
            f"redis://:{self._password}@127.0.0.1:6379",
            socket_timeout=None,
            retry=Retry(NoBackoff(), 0),
        )

    def client_of(self, node: Host) -> redis.Redis:
        """Return a client of one node, which verifies the node's certificate and address."""
        return redis.Redis.from_url(
            f"rediss://:{self._password}@{node.machine.address}:6379",
            ssl_ca_certs=str(self._secrets / "ca.crt"),
            ssl_check_hostname=True,
            socket_timeout=WAIT_TIMEOUT_SECONDS,
            retry=Retry(NoBackoff(), 0),
        )
