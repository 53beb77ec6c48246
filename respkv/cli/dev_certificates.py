"""Generates the localhost-only certificates of `respkv dev-cluster --tls`."""

import os
import ssl
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from respkv.base.system import system
from respkv.cli.init.certificates import create_authority, issue
from respkv.server.network.tls.certificates import parse_expiries
from respkv.tools.admin.dev_state import DevError

MIN_REMAINING_SECONDS: Final = 86_400  # validity that a certificate must have left to be reused
_NAMES: Final = "subjectAltName=DNS:localhost,IP:127.0.0.1,IP:::1"
_CA_NAME: Final = "respkv dev-cluster"
_FILES: Final = ("ca.crt", "ca.key", "node.crt", "node.key", "names")


class DevCertificates:
    """A CA and one certificate shared by all nodes, in the cluster's `tls` directory.

    The `openssl` program generates them, unless an earlier start left valid ones.

    Raises:
        DevError: `openssl` is missing or failed, or the directory has the user's certificates.
    """

    def __init__(self, directory: str) -> None:
        self._directory = os.path.join(os.path.abspath(directory), "tls")
        self.ca_file = self._path("ca.crt")
        if not self._are_valid():
            self._refuse_foreign_files()
            os.makedirs(self._directory, mode=0o700, exist_ok=True)
            self._generate()

    def options(self, port: int) -> list[str]:
        """Return the server options for a node that accepts only TLS, on `port`."""
        return [
            *("--port", "0", "--tls-port", str(port), "--tls-cluster", "yes"),
            *("--tls-ca-cert-file", self.ca_file, "--tls-auth-clients", "optional"),
            *("--tls-cert-file", self._path("node.crt"), "--tls-key-file", self._path("node.key")),
        ]

    def _path(self, name: str) -> str:
        return os.path.join(self._directory, name)

    def _are_valid(self) -> bool:
        try:
            expiry_times: list[float] = []
            for name in ("ca.crt", "node.crt"):
                with open(self._path(name), encoding="ascii") as file:
                    expiry_times += parse_expiries(file.read())
        except OSError, ValueError:
            return False
        return len(expiry_times) == 2 and min(expiry_times) > time.time() + MIN_REMAINING_SECONDS

    def _refuse_foreign_files(self) -> None:
        """The CA's name shows whose files these are. Until there is a CA, the file `names` does."""
        taken = [path for path in map(self._path, _FILES) if os.path.lexists(path)]
        if os.path.lexists(self._directory) and not os.path.isdir(self._directory):
            taken = [self._directory]
        with suppress(OSError, ValueError):
            if os.path.exists(self.ca_file) and os.path.getsize(self.ca_file):
                pem = Path(self.ca_file).read_text("ascii")
                if _CA_NAME.encode() in ssl.PEM_cert_to_DER_cert(pem):
                    return
            elif Path(self._path("names")).read_text("ascii") == _NAMES:
                return
        if taken:
            raise DevError(
                f"--tls would overwrite {taken[0]}, which dev-cluster did not generate; "
                f"move {self._directory} away, or choose another --dir"
            )

    def _generate(self) -> None:
        Path(self._path("names")).write_text(_NAMES, "ascii")
        directory = Path(self._directory)
        (directory / "node.key").unlink(missing_ok=True)
        try:
            create_authority(directory, _CA_NAME)
            issue(directory, "node", ["localhost", "127.0.0.1", "::1"])
            for name in _FILES:
                system.sync_file(self._path(name))
            system.sync_directory(self._directory)
        except OSError as error:
            raise DevError(f"--tls: {error}") from None
