"""A real S3 server for tests: SeaweedFS, on loopback, with keys enforced."""

import json
import os
import shutil
from contextlib import suppress
from pathlib import Path

import httpx

from tests.harness.certificates import Authority
from tests.harness.ports import listening_port
from tests.harness.process import Process
from tests.tiers.conda_forge import conda_program

VERSION = "4.18"
MISSING = (
    "SeaweedFS is missing: install micromamba, or put weed (conda-forge: seaweedfs) on the PATH"
)
BUCKET = "backups"
SECRET = "secret-of-the-tests"
USERS = {"writer": ["Admin", "Read", "List", "Write"], "reader": ["Read", "List"]}  # by key ID
_SERVICES = ("master", "volume", "filer", "s3")


def find_weed():
    """Return the path of SeaweedFS' program, fetching it if possible, or None."""
    return conda_program("seaweedfs", VERSION, "weed") or shutil.which("weed")


def environment(endpoint, **overrides):
    """Return the variables for a client of `endpoint`, without the user's own AWS settings."""
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.upper().startswith("AWS_") and not name.upper().endswith("_PROXY")
    }
    keys = {"AWS_ACCESS_KEY_ID": "writer", "AWS_SECRET_ACCESS_KEY": SECRET}
    return inherited | keys | {"AWS_ENDPOINT_URL": endpoint} | overrides


class SeaweedFS(Process):
    """One process with all services and one bucket; use it as a context manager."""

    def __init__(self, program, directory):
        self._program = program
        self._directory = directory
        super().__init__(directory / "weed.log")
        names = [f"{service}.port{kind}" for service in _SERVICES for kind in ("", ".grpc")]
        self._ports = {name: listening_port() for name in [*names, "s3.port.https"]}
        self.endpoint = f"http://127.0.0.1:{self._ports['s3.port']}"
        self.tls_endpoint = f"https://127.0.0.1:{self._ports['s3.port.https']}"
        authority = Authority(directory)
        self.ca, self._certificate = authority.cert, authority.issue("s3")
        identities = [
            {
                "name": name,
                "credentials": [{"accessKey": name, "secretKey": SECRET}],
                "actions": may,
            }
            for name, may in USERS.items()
        ]
        (directory / "users.json").write_text(json.dumps({"identities": identities}))

    def start(self):
        """Start the process, and wait until it serves reads. Writes stall for its first 15 s."""
        options = {
            "ip": "127.0.0.1",
            "ip.bind": "127.0.0.1",
            "dir": ".",
            "master.telemetry": "false",
            "master.electionTimeout": "300ms",
            "master.heartbeatInterval": "100ms",
            "master.volumeSizeLimitMB": 64,
            "volume.max": 32,
            "volume.minFreeSpace": 0,
            "filer.localSocket": "filer.sock",
            "s3.localSocket": "s3.sock",
            "s3.config": "users.json",
            "s3.cert.file": self._certificate.cert,
            "s3.key.file": self._certificate.key,
            "s3.port.iceberg": 0,
            **self._ports,
        }
        self.spawn(
            [self._program, "server", "-s3", *[f"-{k}={v}" for k, v in options.items()]],
            cwd=self._directory,
            env={
                "HOME": str(self._directory),
                "TMPDIR": str(self._directory),
                "WEED_MASTER_VOLUME_GROWTH_COPY_1": "1",
            },
        )
        self.wait(self._is_ready)

    def _is_ready(self):
        """Create the bucket through the filer, whose port needs no signature."""
        filer = f"http://127.0.0.1:{self._ports['filer.port']}"
        with suppress(httpx.TransportError), httpx.Client(verify=False, trust_env=False) as client:
            client.get(self.endpoint)
            client.post(f"{filer}/buckets/{BUCKET}/")
            return client.get(f"{filer}/buckets/{BUCKET}/").is_success
        return False

    def kill(self):
        super().kill()
        for service in _SERVICES:  # no option moves these sockets out of /tmp
            port = self._ports[f"{service}.port.grpc"]
            Path(f"/tmp/seaweedfs-{service}-grpc-{port}.sock").unlink(missing_ok=True)

    def close(self):
        self.kill()
