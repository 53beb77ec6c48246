"""Simulates a round trip between zones and a slow disk, in a network namespace without an exit.

A connection to FAR reaches the same port as one to LOCAL, but passes reflector.c. Nodes preload
slow_sync.c. Like the namespace, the delays apply to the whole process: see `active`.
"""

import contextlib
import fcntl
import os
import shutil
import socket
import statistics
import struct
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench.harness.compiler import compiled_program
from bench.harness.processes import die_with_parent

LOCAL, FAR = "127.0.0.1", "127.9.0.2"
DEVICE = "zones"
PROBES = 21
_HERE = Path(__file__).parent
_TUNSETIFF, _IFF_TUN, _IFF_NO_PI = 0x400454CA, 0x1, 0x1000


@dataclass(frozen=True)
class Delays:
    """The delays in effect."""

    rtt_ms: float
    sync_ms: float
    measured_rtt_ms: float
    library: str

    @property
    def limit_ms(self) -> float:
        """The least that a durable write can take: one round trip and one fsync."""
        return self.measured_rtt_ms + self.sync_ms

    def summary(self) -> str:
        """Describe the delays for a report."""
        return (
            f"simulated; {self.rtt_ms:g} ms for a round trip between nodes (measured: "
            f"{self.measured_rtt_ms:.2f} ms) and {self.sync_ms:g} ms for an fsync, so the limit "
            f"for a write is {self.limit_ms:.2f} ms"
        )


_active: Delays | None = None


def active() -> Delays | None:
    """Return the delays while a `simulated` block runs."""
    return _active


def peer_host() -> str:
    """Return the address at which a node reaches the others."""
    return FAR if _active else LOCAL


def server_options() -> list[str]:
    """Return the options with which a node accepts connections from FAR."""
    return ["--protected-mode", "no"] if _active else []


def disk_environment() -> dict[str, str]:
    """Return the variables that slow the syncs of a node."""
    if _active is None:
        return {}
    return {
        "LD_PRELOAD": _active.library,
        "BENCH_SYNC_NS": str(round(_active.sync_ms * 1e6)),
    }


def namespace_command() -> list[str]:
    """Return the words that run a command in a new network namespace.

    Raises:
        SystemExit: this system or user cannot simulate delays; the text says what is missing.
    """
    unshare = _program("unshare", "util-linux")
    _program("ip", "iproute2")
    command = [unshare, "--net", *(["--map-root-user"] if os.geteuid() else [])]
    trial = subprocess.run([*command, "true"], capture_output=True, text=True, check=False)
    if trial.returncode:
        raise _missing(
            "a network namespace, which takes root with CAP_SYS_ADMIN or unprivileged user "
            f"namespaces ({trial.stderr.strip()})"
        )
    if not os.access("/dev/net/tun", os.R_OK | os.W_OK):
        raise _missing("permission to read and write /dev/net/tun (the kernel module tun)")
    return command


@contextlib.contextmanager
def simulated(rtt_ms: float, sync_ms: float, scratch: Path) -> Iterator[None]:
    """Delay the nodes that are created in the block. The process must be in a new namespace."""
    global _active
    if _ip("-oneline link show up"):
        raise _missing("a new network namespace, but this one is in use")
    library = compiled_program(_HERE / "slow_sync.c", scratch, "-shared", "-fPIC", "-ldl")
    program = compiled_program(_HERE / "reflector.c", scratch)
    with open("/dev/net/tun", "r+b", buffering=0) as device:
        _set_up(device.fileno())
        with subprocess.Popen(
            [program, str(device.fileno()), str(round(rtt_ms * 1e6 / 2))],
            pass_fds=[device.fileno()],
            preexec_fn=die_with_parent,
        ) as reflector:
            try:
                _active = Delays(rtt_ms, sync_ms, _round_trip_ms(5 + rtt_ms / 1000), library)
                yield
            finally:
                _active = None
                reflector.kill()


def _set_up(device: int) -> None:
    """Create the tun device, and route FAR to it. Servers see only loopback addresses."""
    try:
        fcntl.ioctl(
            device, _TUNSETIFF, struct.pack("16sH22x", DEVICE.encode(), _IFF_TUN | _IFF_NO_PI)
        )
        Path(f"/proc/sys/net/ipv4/conf/{DEVICE}/route_localnet").write_text("1")
    except OSError as error:
        raise _missing(f"a tun device and a writable /proc/sys/net ({error})") from error
    _ip("link set lo up")
    _ip(f"link set {DEVICE} mtu 9000 txqueuelen 10000 up")
    _ip(f"address add {LOCAL}/32 dev {DEVICE} scope link")
    _ip(f"route add {FAR} dev {DEVICE} src {LOCAL} table local")


def _round_trip_ms(timeout_seconds: float) -> float:
    with (
        socket.create_server((LOCAL, 0)) as listener,
        socket.create_connection((FAR, listener.getsockname()[1]), timeout_seconds) as near,
        listener.accept()[0] as far,
    ):
        spent = []
        for _ in range(PROBES):
            began = time.perf_counter()
            near.send(b".")
            far.send(far.recv(1))
            near.recv(1)
            spent.append(time.perf_counter() - began)
    return statistics.median(spent) * 1000


def _ip(arguments: str) -> str:
    command = [_program("ip", "iproute2"), *arguments.split()]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if done.returncode:
        raise _missing(f"`ip {arguments}`, which failed: {done.stderr.strip()}")
    return done.stdout


def _program(name: str, package: str) -> str:
    found = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin")
    if found is None:
        raise _missing(f"the program {name}: install {package}")
    return found


def _missing(what: str) -> SystemExit:
    return SystemExit(f"--rtt-ms and --sync-ms need {what}")
