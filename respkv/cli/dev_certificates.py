"""The certificates of `respkv dev-cluster --tls`, for this machine alone."""

import os
import shutil
import subprocess
import time
from typing import Final

from respkv.admin.dev_state import DevError
from respkv.network.tls.certificates import ends_of

DAYS: Final = 825  # more than that, some clients do not believe
KEPT_SECONDS: Final = 86_400  # of a certificate that is used once more
_NAMES: Final = "subjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1"
_KEY: Final = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")


class DevCertificates:
    """An authority, and one certificate for all nodes, in a directory of the cluster's.

    They are made by the program `openssl`, unless they are there from an earlier start.

    Raises:
        DevError: they cannot be made, and what to do.
    """

    def __init__(self, directory: str) -> None:
        self._directory = os.path.join(os.path.abspath(directory), "tls")
        self.authority = self._path("ca.crt")
        if not self._are_there():
            os.makedirs(self._directory, mode=0o700, exist_ok=True)
            self._make()

    def options(self, port: int) -> list[str]:
        """Return those of a server that is reached at this port, by TLS alone."""
        return [
            *("--port", "0", "--tls-port", str(port), "--tls-cluster", "yes"),
            *("--tls-ca-cert-file", self.authority, "--tls-auth-clients", "optional"),
            *("--tls-cert-file", self._path("node.crt"), "--tls-key-file", self._path("node.key")),
        ]

    def _path(self, name: str) -> str:
        return os.path.join(self._directory, name)

    def _are_there(self) -> bool:
        try:
            ends: list[float] = []
            for name in ("ca.crt", "node.crt"):
                with open(self._path(name), encoding="ascii") as file:
                    ends += ends_of(file.read())
        except (OSError, ValueError):
            return False
        return len(ends) == 2 and min(ends) > time.time() + KEPT_SECONDS

    def _make(self) -> None:
        days = ("-days", str(DAYS))
        authority = ("-keyout", self._path("ca.key"), "-out", self.authority)
        _openssl("req", "-x509", *_KEY, *days, "-subj", "/CN=respkv dev-cluster", *authority)
        asked = ("-keyout", self._path("node.key"), "-out", self._path("node.csr"))
        _openssl("req", "-new", *_KEY, "-subj", "/CN=localhost", *asked)
        with open(self._path("names"), "w", encoding="ascii") as file:
            file.write(_NAMES)
        signed = ("-CA", self.authority, "-CAkey", self._path("ca.key"), "-CAcreateserial")
        files = ("-in", self._path("node.csr"), "-out", self._path("node.crt"))
        _openssl("x509", "-req", *files, *signed, *days, "-extfile", self._path("names"))


def _openssl(*arguments: str) -> None:
    program = shutil.which("openssl")
    if program is None:
        raise DevError("--tls needs the program openssl, which makes the certificates: install it")
    done = subprocess.run([program, *arguments], capture_output=True, text=True, check=False)
    if done.returncode:
        why = (done.stderr.strip() or "it failed").splitlines()[-1]
        raise DevError(f"openssl {arguments[0]} makes no certificate: {why}")
