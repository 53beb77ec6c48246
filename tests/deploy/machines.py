"""Machines for deployment tests: each has its own network namespace and root directory.

Deployment files therefore run unchanged, with their paths, addresses and ports. The process that
creates machines must run under `ISOLATED`. It then reaches only its own machines, and they all end
when it does.
"""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from tests.harness.wait import WAIT_TIMEOUT_SECONDS
from tests.manual.generated import ROOT

ISOLATED = (
    "setpriv", "--pdeathsig=KILL", "unshare", "--user", "--map-root-user", "--net", "--mount",
    "--pid", "--fork", "--kill-child", "--mount-proc",
)  # fmt: skip
OWN_ADDRESS = "10.0.0.254"
HOME = "/home/admin"
RESPKV = "/opt/respkv/bin/respkv"
_SYSTEM = ("/usr", "/bin", "/sbin", "/lib", "/lib64", "/dev", "/proc")
_USERS = ("root", "respkv", "haproxy", "prometheus")  # all are 0, the namespace's only user ID


def ip(line: str) -> None:
    subprocess.run(["ip", *line.split()], check=True)


def create_network() -> None:
    """Create the switch to which machines connect, with this process at `OWN_ADDRESS`."""
    assert os.getpid() == 1, "run this with python -m tests.deploy"
    ip("link set lo up")
    ip("link add switch address 02:00:00:00:00:01 type bridge")
    ip(f"address add {OWN_ADDRESS}/24 dev switch")
    ip("link set switch up")


class Machine:
    """A machine on which respkv is installed. It shares the programs of the real one."""

    program: Path | None = (
        None  # an installed `respkv`, which all machines run; None: this checkout
    )
    program_folders: tuple[Path, ...] = ()  # the real directories that it needs

    def __init__(
        self,
        root: Path,
        address: str = OWN_ADDRESS,
        mounts: dict[str, Path] | None = None,
        is_read_only: bool = False,
    ) -> None:
        """At `OWN_ADDRESS`, the machine shares the network of this process.

        `mounts` has real directories by their path in the machine. They are always writable.
        """
        self.root = root
        self.address = address
        self._port = f"port{address.rpartition('.')[2]}"
        self._create_files()
        steps = [["mount", "--bind", root, root]]
        for inside, outside in sorted({**self._shared(), **(mounts or {})}.items()):
            steps.append(["mount", "--rbind", "-o", "X-mount.mkdir", outside, self.path(inside)])
        if is_read_only:
            steps.append(["mount", "-o", "remount,bind,ro", root])
        steps.append(["exec", "chroot", root, "sh", "-c", "echo started; exec sleep infinity"])
        script = "\n".join(shlex.join(map(str, step)) for step in steps)
        network = [] if address == OWN_ADDRESS else ["--net"]
        self._holder = subprocess.Popen(
            ["unshare", "--mount", *network, "sh", "-ec", script], stdout=subprocess.PIPE
        )
        assert self._holder.stdout.readline() == b"started\n"
        if network:
            ip(f"link add {self._port} type veth peer name eth0 netns {self._holder.pid}")
            ip(f"link set {self._port} master switch up")
            self.run(
                f"ip link set lo up; ip address add {address}/24 dev eth0; ip link set eth0 up"
            )

    def _shared(self) -> dict[str, Path]:
        """Return the real directories that hold the system's programs, Python and respkv."""
        wanted = {*_SYSTEM, sys.prefix, sys.base_prefix, *filter(None, sys.path), ROOT}
        wanted |= {Path(sys.executable).resolve().parent, *self.program_folders}
        folders = sorted(folder for folder in map(Path, wanted) if folder.is_dir())
        return {str(each): each for each in folders if not set(each.parents) & set(folders)}

    def _create_files(self) -> None:
        for folder in (HOME, "/tmp", "/run", "/var/lib", "/etc/systemd/system"):
            self.path(folder).mkdir(parents=True)
        self.write("/etc/passwd", "".join(f"{name}:x:0:0::/:/bin/sh\n" for name in _USERS))
        self.write("/etc/group", "".join(f"{name}:x:0:\n" for name in _USERS))
        self.write("/etc/nsswitch.conf", "hosts: files\n")
        for file in map(Path, ("/etc/ssl/openssl.cnf", "/etc/ld.so.cache")):
            if file.exists():
                self.path(str(file.parent)).mkdir(exist_ok=True)
                shutil.copy(file, self.path(str(file)))
        checkout = ["env", f"PYTHONPATH={ROOT}", sys.executable, "-m", "respkv"]
        words = [str(self.program)] if self.program else checkout
        self.add_program("respkv", f'exec {shlex.join(words)} "$@"')

    def path(self, inside: str) -> Path:
        """Return the real path of one of the machine's own files."""
        return self.root / inside.lstrip("/")

    def write(self, inside: str, text: str) -> None:
        """Replace a file atomically."""
        path = self.path(inside)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".new").write_text(text)
        path.with_suffix(".new").replace(path)

    def add_program(self, name: str, script: str) -> None:
        """Put a shell script first on the machine's PATH."""
        inside = str(Path(RESPKV).with_name(name))
        self.write(inside, f"#!/bin/sh\n{script}\n")
        self.path(inside).chmod(0o755)

    def command(
        self, words: list[str], environment: dict[str, str] | None = None, directory: str = "/"
    ) -> list[str]:
        """Return the command line that runs a program on the machine, in the same process."""
        path = f"{Path(RESPKV).parent}:/usr/sbin:/usr/bin:/sbin:/bin"
        variables = {"PATH": path, "HOME": HOME, **(environment or {})}
        return [
            *("nsenter", "--target", str(self._holder.pid), "--mount", "--net", "--root"),
            *("env", "-i", "-C", directory, *map("=".join, variables.items()), *words),
        ]

    def run(self, script: str) -> str:
        """Run a script in the clone, and return its output. It must succeed."""
        return output_of(self.command(["bash", "-ec", script], directory=str(ROOT)))

    def enter_network(self) -> None:
        """Move the calling thread, and those that it starts, into the machine's network."""
        with open(f"/proc/{self._holder.pid}/ns/net") as namespace:
            os.setns(namespace, os.CLONE_NEWNET)

    def set_connected(self, is_connected: bool) -> None:
        """Let the switch forward the machine's packets, or drop them silently."""
        ip(f"link set {self._port} {'master switch' if is_connected else 'nomaster'}")

    def set_reaches(self, others: list[Machine], reaches: bool) -> None:
        """Deliver this machine's packets to others, or send them where nobody listens."""
        change = "del" if reaches else "replace lladdr 02:00:00:00:00:99"
        self.run("\n".join(f"ip neighbour {change} {each.address} dev eth0" for each in others))

    def close(self) -> None:
        self._holder.kill()
        self._holder.communicate()

    def unplug(self) -> None:
        """Remove the machine from the network at once, so that another can take its address."""
        ip(f"link delete {self._port}")
        ip(f"neighbour flush to {self.address}")  # or the next machine is unreachable for 30 s


def output_of(command: list[str], seconds: float = WAIT_TIMEOUT_SECONDS, **options: object) -> str:
    """Return the standard output and error of a command, which must succeed."""
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        text=True, timeout=seconds, **options,
    )  # fmt: skip
    assert done.returncode == 0, f"{command[-1]}\nexited with {done.returncode}:\n{done.stdout}"
    return done.stdout
