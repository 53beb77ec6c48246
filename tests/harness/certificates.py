"""Test certificates, issued with the `openssl` program: valid, expired or from another CA."""

import subprocess
from pathlib import Path
from typing import NamedTuple

EC = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256")


class Issued(NamedTuple):
    """A certificate and its key."""

    cert: str
    key: str


def openssl(*arguments: object) -> None:
    """Run `openssl`.

    Raises:
        RuntimeError: it failed; the message holds its error output.
    """
    done = subprocess.run(["openssl", *map(str, arguments)], capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"openssl {arguments[0]}: {done.stderr}")


class Authority:
    """A certificate authority that issues certificates for localhost."""

    def __init__(self, directory: Path, name: str = "ca") -> None:
        self._directory = directory
        self._name = name
        self.cert = str(directory / f"{name}.crt")
        self._key = directory / f"{name}.key"
        openssl(
            "req", "-x509", *EC, "-nodes", "-days", 3650, "-subj", f"/CN={name}",
            "-addext", "keyUsage=critical,keyCertSign",  # Python's strict verification requires it
            "-keyout", self._key, "-out", self.cert,
        )  # fmt: skip

    def issue(
        self, name: str, days: int = 365, password: str = "", use: str = "", uris: str = ""
    ) -> Issued:
        """Return a certificate for localhost and 127.0.0.1; with -1 `days` it has expired.

        `use` may limit it to serverAuth or clientAuth.
        """
        base = self._directory / f"{self._name}-{name}"
        issued = Issued(f"{base}.crt", f"{base}.key")
        protection = ("-passout", f"pass:{password}") if password else ("-nodes",)
        openssl(
            "req", "-new", *EC, *protection, "-subj", f"/CN={name}",
            "-addext", "subjectAltName=DNS:localhost,IP:127.0.0.1"
            + "".join([f",URI:{uri}" for uri in uris.split()]),
            *(("-addext", f"extendedKeyUsage={use}") if use else ()),
            "-keyout", issued.key, "-out", f"{base}.csr",
        )  # fmt: skip
        openssl(
            "x509", "-req", "-in", f"{base}.csr", "-CA", self.cert, "-CAkey", self._key,
            "-CAcreateserial", "-copy_extensions", "copyall", "-days", days, "-out", issued.cert,
        )  # fmt: skip
        return issued
