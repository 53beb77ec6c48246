"""Creates the certificates of `respkv init` and `dev-cluster --tls`, with the `openssl` program."""

import ipaddress
import secrets
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Final

CA_DAYS: Final = 3650
NODE_DAYS: Final = 825  # some clients reject certificates that are valid for longer
_NEW_KEY: Final = (
    "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256",
    "-pkeyopt", "ec_param_enc:named_curve",  # LibreSSL's default is a form that TLS clients reject
    "-nodes", "-keyout",
)  # fmt: skip
# Python 3.13 verifies strictly, and requires the key usage and the key identifiers.
_CONFIG: Final = """\
[req]
distinguished_name=subject
[subject]
[ca]
basicConstraints=critical,CA:TRUE
keyUsage=critical,keyCertSign
subjectKeyIdentifier=hash
[node]
basicConstraints=CA:FALSE
extendedKeyUsage=serverAuth,clientAuth
authorityKeyIdentifier=keyid
"""


def is_ip_address(host: str) -> bool:
    """Return whether a host is an address, and not a name."""
    try:
        return bool(ipaddress.ip_address(host))
    except ValueError:
        return False


def create_authority(directory: Path, name: str) -> None:
    """Write `ca.key` and `ca.crt`, or raise an OSError."""
    _openssl(
        _CONFIG, "req", "-x509", *_NEW_KEY, directory / "ca.key", "-out", directory / "ca.crt",
        "-days", CA_DAYS, "-subj", f"/CN={name}", "-extensions", "ca", "-config",
    )  # fmt: skip


def issue(directory: Path, name: str, hosts: list[str]) -> None:
    """Have the directory's CA sign `NAME.crt`, or raise an OSError.

    An existing `NAME.key` is kept, so that a renewal changes only one of a running node's files.
    """
    key = directory / f"{name}.key"
    source = ("-key",) if key.exists() else _NEW_KEY
    request = _openssl(_CONFIG, "req", "-new", *source, key, "-subj", "/CN=respkv", "-config")
    names = ",".join(f"{'IP' if is_ip_address(host) else 'DNS'}:{host}" for host in hosts)
    certificate = _openssl(
        f"{_CONFIG}subjectAltName={names}\n", "x509", "-req", "-CA", directory / "ca.crt",
        "-CAkey", directory / "ca.key", "-set_serial", secrets.randbits(127), "-days", NODE_DAYS,
        "-extensions", "node", "-extfile", given=request,
    )  # fmt: skip
    (directory / f"{name}.crt").write_text(certificate)


def _openssl(config: str, *arguments: object, given: str = "") -> str:
    """Run openssl, with a file of `config` as its last argument, and return its output."""
    program = shutil.which("openssl")
    if program is None:
        raise OSError("generating certificates requires the openssl program; install it")
    with tempfile.TemporaryDirectory() as scratch:
        (path := Path(scratch, "openssl.cnf")).write_text(config)
        command = [program, *map(str, arguments), str(path)]
        result = subprocess.run(command, input=given, capture_output=True, text=True, check=False)
    if result.returncode:
        raise OSError(f"openssl {arguments[0]} failed: {result.stderr.strip()}")
    return result.stdout
