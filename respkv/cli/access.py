"""How the tools reach a server: the options that all of them have, with redis-cli's names for TLS."""

import os
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:  # small verbs wait for neither
    import argparse
    import ssl

TLS_FILES: Final = {  # option: the one of a server on this machine, and its meaning
    "--cacert": ("TLS_CA_CERT_FILE", "certificate of the authority that the server's is of, PEM"),
    "--cacertdir": ("TLS_CA_CERT_DIR", "directory of such certificates"),
    "--cert": ("TLS_CERT_FILE", "certificate to show to the server, PEM"),
    "--key": ("TLS_KEY_FILE", "its private key, PEM"),
}


def attribute(option: str) -> str:
    """Return where the name of a file of TLS is kept; `key` is the name of something else."""
    return option.replace("--", "tls_")


def password_of_server() -> str:
    """Return the password of a server with this environment; empty if it has none."""
    password = os.environ.get("RESPKV_REQUIREPASS", "")
    named = os.environ.get("RESPKV_REQUIREPASS_FILE", "")
    if "RESPKV_REQUIREPASS" in os.environ or not (named or "CREDENTIALS_DIRECTORY" in os.environ):
        return password
    from respkv.config import ConfigError, secrets

    path = secrets.secret_file("requirepass", named)
    try:
        return secrets.read_secret(path) if path else ""
    except ConfigError:  # only the server's account may read it, perhaps: the server says NOAUTH
        return ""


def defaults() -> dict[str, Any]:
    """Return what holds without options: where a server with this environment is reached."""
    port, tls_port = os.environ.get("RESPKV_PORT", "6379"), os.environ.get("RESPKV_TLS_PORT", "0")
    has_tls = int(port) == 0 and int(tls_port) != 0
    return {
        "host": os.environ.get("RESPKV_HOST", "127.0.0.1"),
        "port": int(tls_port if has_tls else port),
        "user": "",
        "password": password_of_server(),
        "tls": has_tls,
        **{
            attribute(name): os.environ.get(f"RESPKV_{variable}", "") if has_tls else ""
            for name, (variable, _) in TLS_FILES.items()
        },
    }


def add_options(parser: "argparse.ArgumentParser") -> None:
    """Declare --host, --port, --user, --password and those of TLS."""
    parser.add_argument("--host")
    parser.add_argument("--port", type=int)
    parser.add_argument("--user")
    parser.add_argument("--password")
    add_tls_options(parser)
    parser.set_defaults(**defaults())


def add_tls_options(parser: "argparse.ArgumentParser") -> None:
    """Declare those of TLS."""
    parser.add_argument("--tls", action="store_true", help="the server is reached by TLS")
    for name, (_, meaning) in TLS_FILES.items():
        parser.add_argument(name, dest=attribute(name), default="", metavar="FILE", help=meaning)


def tls_of(options: Any) -> "ssl.SSLContext | None":
    """Return the context that the options ask for; None: they ask for no TLS.

    Raises:
        ValueError: a file cannot be used, or is named without --tls.
    """
    files = [getattr(options, attribute(name)) for name in TLS_FILES]
    if not options.tls:
        if any(files):
            raise ValueError("--cacert, --cert and --key are for --tls: add it, or leave them out")
        return None
    from respkv.network.tls.client import client_context

    try:
        return client_context(*files)
    except OSError as error:
        raise ValueError(str(error)) from None
