"""Checks the systemd units without running systemd: by its analyzer, and by tracing respkv."""

import os
import re
import signal
import sys
from pathlib import Path

import redis

from respkv.replication.replica.snapshots.saved_states import IN_PROCESS_BYTES
from tests.deploy.hosts import Deployment, Host, step
from tests.deploy.machines import output_of
from tests.deploy.service import Service
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

EXPOSURE_MAX = 20  # on systemd-analyze's scale, where 100 is a service without a sandbox
# glibc asks the kernel for the host's addresses to sort a name's addresses, and copes without them.
OPTIONAL_FAMILIES = {"AF_NETLINK"}
# Each thread has its own file: in a shared one, the lines of two services would be mixed.
_TRACE = ("strace", "--follow-forks", "--output-separately", "--output=/tmp/trace")
# MemoryDenyWriteExecute, as systemd sets it from Linux 6.3 on: prctl(PR_SET_MDWE, 1).
_DENY = (
    "import ctypes, os, sys; ctypes.CDLL(None).prctl(65, *map(ctypes.c_ulong, (1, 0, 0, 0))); "
    "os.execvp(sys.argv[1], sys.argv[1:])"
)
# At the import of ctypes, libffi asks for this page. If it is refused, it maps a temporary file.
_OPTIONAL_PAGE = (
    "mmap(NULL, 4096, PROT_READ|PROT_WRITE|PROT_EXEC, MAP_PRIVATE|MAP_ANONYMOUS, -1, 0)"
)


def _system_calls(name: str) -> set[str]:
    """Return the system calls of a group such as @system-service."""
    if not name.startswith("@"):
        return {name}
    listed = output_of(["systemd-analyze", "syscall-filter", name])
    return set().union(*map(_system_calls, re.findall(r"^ +([@\w-]+)$", listed, re.MULTILINE)))


def _allowed_calls(service: Service) -> set[str]:
    allowed: set[str] = set()
    for line in service.unit["SystemCallFilter"]:
        calls = set().union(*map(_system_calls, line.removeprefix("~").split()))
        allowed = allowed - calls if line.startswith("~") else allowed | calls
    return allowed


def _read_traces(directory: Path) -> str:
    return "\n".join(path.read_text() for path in directory.glob("trace.*"))


def _sets_large_value(client: redis.Redis) -> bool:
    try:
        return bool(client.set("large", bytes(IN_PROCESS_BYTES + 1024)))
    except redis.ConnectionError:  # a traced follower may need a snapshot, and lose the outcome
        return False


def _check_trace(trace: str, service: Service) -> None:
    used = set(re.findall(r"^(\w+)\(", trace, re.MULTILINE))
    assert {"connect", "execve"} <= used
    assert used - _allowed_calls(service) == set()
    families = set(re.findall(r"\bsocket\((\w+)", trace)) - OPTIONAL_FAMILIES
    assert families <= set(service.unit["RestrictAddressFamilies"][0].split())
    refused = r"PROT_WRITE\|PROT_EXEC|mprotect\(.*PROT_EXEC|CLONE_NEW|\bshm(?:get|at)\("
    assert (
        re.findall(rf"^.*(?:{refused}).*$", trace.replace(_OPTIONAL_PAGE, ""), re.MULTILINE) == []
    )
    print(f"the sandbox allows all {len(used)} system calls that were traced", flush=True)


def run(directory: Path) -> None:
    deployment = Deployment(directory, (sys.executable, "-c", _DENY, *_TRACE))
    host = deployment.nodes[0]
    (verify_backup,) = step("5. Back up")
    for node in deployment.nodes:  # the leader's value decides when a digest is due
        with deployment.client_of(node) as client:
            client.config_set("snapshot-log-bytes", "1mb")
    with deployment.client_of(host) as client:
        assert client.eval("return redis.call('SET', KEYS[1], cjson.encode({1}))", 1, "a")
        traces = host.machine.path("/tmp")
        # Once the log has outgrown the data, a child computes a digest at a low priority.
        wait_until(lambda: _sets_large_value(client) and "setpriority(" in _read_traces(traces))
        assert client.save()
    host.follow_until_it_works(verify_backup)
    deployment.connect_applications()
    with deployment.application() as client:
        assert client.incr("through the proxy") == 1
    _stop_and_check(deployment.own)
    _stop_and_check(host)
    assert all(word in _read_traces(traces) for word in ("fdatasync(", "O_DIRECT"))


def _stop_and_check(host: Host) -> None:
    for name, service in reversed(host.services.items()):
        tracer = service.process.pid
        traced = Path(f"/proc/{tracer}/task/{tracer}/children").read_text().split()[0]
        os.kill(int(traced), signal.SIGTERM)
        assert service.process.wait(WAIT_TIMEOUT_SECONDS) == 0
        path = f"/etc/systemd/system/{name}.service"
        assert host.machine.run(f"systemd-analyze verify {path}") == ""
        security = f"systemd-analyze security --offline=true --threshold={EXPOSURE_MAX} {path}"
        print(host.machine.run(security).splitlines()[-1], flush=True)
    for service in host.services.values():
        _check_trace(_read_traces(host.machine.path("/tmp")), service)
