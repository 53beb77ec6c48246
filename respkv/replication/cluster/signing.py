"""The cluster secrets that a node accepts, and the signatures of RESPKV.FORM requests (sans-io)."""

import hmac
from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from respkv.base.config import Config
from respkv.base.errors import CommandError

WRONG_SECRET: Final = b"ERR cluster-secret does not match"
MAKE_SECRET: Final = (
    "Make a secret with `(umask 077; openssl rand -hex 32 > cluster-secret)`, and start every node "
    "with --cluster-secret-file cluster-secret"
)
FIRST_SECRET: Final = (
    "To avoid downtime, also set cluster-secret-optional yes until all nodes have it; see "
    "docs/security.md#change-the-cluster-secret"
)
NEEDS_SECRET: Final = (
    "clients need a password, but cluster-secret is empty, so anyone could pose as a node and get "
    f"all data. {MAKE_SECRET}"
)

Sign = Callable[[bytes, bytes, bytes], bytes]  # of a request's kind, digest and data


def accepted_secrets(config: Config) -> list[bytes]:
    """Return `cluster-secret`, followed by the secrets that it is replacing.

    An empty `cluster-secret-previous` means that there is none, so an unset variable in a template
    never opens a cluster. Accepting peers without a secret takes an option of its own.
    """
    secrets = [config["cluster-secret"]]
    if config["cluster-secret-previous"]:
        secrets.append(config["cluster-secret-previous"])
    if config["cluster-secret-optional"]:
        secrets.append("")
    return [secret.encode() for secret in dict.fromkeys(secrets)]


def lacks_secret(config: Config) -> bool:
    """Return whether peers would prove nothing, although the operator has not allowed that."""
    return not (config["cluster-secret"] or config["cluster-secret-optional"])


class Signer:
    """Signs with one accepted secret, and takes the next after a peer has refused it."""

    def __init__(self, config: Config) -> None:
        self._secrets = accepted_secrets(config)
        self._was_refused = False

    def begin_round(self) -> None:
        """Choose the secret for a round of requests.

        It never changes within a round: a peer that refused to say whether it has a password must
        not accept the JOIN that follows.
        """
        if self._was_refused:
            self._secrets.append(self._secrets.pop(0))
            self._was_refused = False

    def note_answers(self, answers: Iterable[object]) -> None:
        """Note whether any peer has refused the secret of this round."""
        if b"-" + WRONG_SECRET in answers:
            self._was_refused = True

    def sign(self, kind: bytes, digest: bytes, data: bytes) -> bytes:
        """Return the signature under the secret of this round."""
        return _signature(self._secrets[0], kind, digest, data)

    def command(self, kind: bytes, digest: bytes, data: bytes) -> list[bytes]:
        """Return a signed RESPKV.FORM command."""
        return [b"RESPKV.FORM", kind, digest, data, self.sign(kind, digest, data)]

    def verify(self, kind: bytes, digest: bytes, data: bytes, signature: bytes) -> Sign:
        """Check a peer's request, and return a function that signs with the same secret.

        Raises:
            CommandError: no accepted secret gives this signature.
        """
        for secret in self._secrets:
            if hmac.compare_digest(signature, _signature(secret, kind, digest, data)):
                return partial(_signature, secret)
        raise CommandError(WRONG_SECRET)


def _signature(secret: bytes, kind: bytes, digest: bytes, data: bytes) -> bytes:
    signed = b"\n".join((b"respkv forming", kind, digest, data))
    return hmac.new(secret, signed, "sha256").hexdigest().encode()
