"""Runs the commands of a systemd unit, in place of systemd."""

import re
import shlex
import socket
import subprocess
from collections import defaultdict
from pathlib import Path

from tests.deploy.machines import Machine
from tests.harness.wait import WAIT_TIMEOUT_SECONDS

_NOTIFY_SOCKET = "/run/notify"


def read_unit(path: Path) -> dict[str, list[str]]:
    """Return all values of each option in a unit file."""
    options = defaultdict(list)
    for name, value in re.findall(r"^(\w+)=(.*)$", path.read_text(), re.MULTILINE):
        options[name].append(value)
    return options


class Service:
    """An installed unit. Of its sandbox, only the read-only file system is applied."""

    def __init__(self, machine: Machine, name: str, wrapper: tuple[str, ...] = ()) -> None:
        """`wrapper` is a command that runs the unit's command."""
        self.unit = read_unit(machine.path(f"/etc/systemd/system/{name}.service"))
        self.process: subprocess.Popen[bytes]
        self._machine = machine
        self._wrapper = wrapper
        self._log = machine.root.with_name(f"{machine.address}-{name}.log")
        self._notifications: socket.socket | None = None

    def _environment(self) -> dict[str, str]:
        assignments = shlex.split(" ".join(self.unit["Environment"]))
        for name in self.unit["EnvironmentFile"]:
            file = self._machine.path(name.removeprefix("-"))
            if file.exists() or not name.startswith("-"):
                assignments += shlex.split(file.read_text(), comments=True)
        return dict(assignment.split("=", 1) for assignment in assignments)

    def _words(self, option: str, variables: dict[str, str]) -> list[str]:
        (line,) = self.unit[option]
        return [
            re.sub(r"\$\{?(\w+)\}?", lambda match: variables[match[1]], word)
            for word in shlex.split(line)
        ]

    def start(self) -> None:
        environment = self._environment()
        if self.unit["Type"] == ["notify"]:
            environment["NOTIFY_SOCKET"] = _NOTIFY_SOCKET
            self._listen()
        writable = ["/tmp", *" ".join(self.unit["ReadWritePaths"]).split()]
        for name in self.unit["StateDirectory"]:
            writable.append(f"/var/lib/{name}")
            self._machine.path(writable[-1]).mkdir(exist_ok=True)
        sandbox = "".join(f"mount --rbind {path} {path}; " for path in writable)
        sandbox += 'mount -o remount,bind,ro /; exec "$@"'
        words = [*self._wrapper, *self._words("ExecStart", environment)]
        command = ["unshare", "--mount", "sh", "-ec", sandbox, "sandbox", *words]
        with self._log.open("ab") as log:
            self.process = subprocess.Popen(
                self._machine.command(command, environment),
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            )  # fmt: skip

    def _listen(self) -> None:
        if self._notifications:
            self._notifications.close()
        path = self._machine.path(_NOTIFY_SOCKET)
        path.unlink(missing_ok=True)
        self._notifications = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._notifications.bind(str(path))
        self._notifications.settimeout(WAIT_TIMEOUT_SECONDS)

    def wait_for_start(self) -> None:
        """Wait as `systemctl start` does."""
        while self._notifications and self._notifications.recv(100) != b"READY=1":
            pass

    def reload(self) -> None:
        """Run ExecReload, with the shell's own `kill`: the machine may lack procps."""
        program, *arguments = self._words("ExecReload", {"MAINPID": str(self.process.pid)})
        self._machine.run(shlex.join([Path(program).name, *arguments]))

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(WAIT_TIMEOUT_SECONDS) == 0
