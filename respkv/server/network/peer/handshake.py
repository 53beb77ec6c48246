"""The peer handshake: mutual challenge-response authentication (sans-io).

    dialer                                   acceptor
    HELLO: semantics, cluster, own id,
           expected id, nonce          ───►  checks all but the secret
                                       ◄───  CHALLENGE: semantics, cluster, own id, nonce
    PROOF: HMAC as the dialer,
           introduction                ───►  verifies the HMAC
    verifies the HMAC                  ◄───  WELCOME: HMAC as the acceptor

The semantics in use fix the peer protocol (`base/SEMANTICS.md`). Each side sends its version and
the higher one applies, as the other side may not have learned of an upgrade yet. A node that does
not support that version closes the connection. No link carries the formats below
`LIVE_SEMANTICS_MIN`: a dialer that still uses them gets no WELCOME. It connects again, and
meanwhile learns the higher version on the link in the other direction.

Both HMACs (SHA-256, keyed with `cluster-secret`) cover the role, the semantics, the cluster id,
both node ids, both nonces and the dialer's introduction. So the nonces prevent replay, the role
prevents reflection, and the ids prevent relaying to another node. The acceptor authenticates last,
so an unauthenticated dialer gets no HMAC from it. With an empty secret the ids are still checked.

While the secret is rotated a node has several. An acceptor answers with the one that the dialer
used, and a dialer that is refused connects again with the next, so the messages stay the same.
"""

import hashlib
import hmac
import struct
from collections.abc import Callable, Sequence
from typing import ClassVar, Final

from respkv.base.errors import copy_of, drop_frames
from respkv.base.semantics import DEFAULT_SEMANTICS, SEMANTICS

NONCE_BYTES: Final = 32
_ID_BYTES_MAX: Final = 255
_HMAC_BYTES: Final = 32
_SEMANTICS: Final = struct.Struct("<H")


class HandshakeFailed(Exception):
    """The handshake failed. Each subclass has a `code` that is sent to the other side."""

    code: ClassVar[int] = 0
    reason: ClassVar[str] = "refused"

    def __init__(self, detail: str = "") -> None:
        super().__init__(f"{self.reason}: {detail}" if detail else self.reason)
        self.signature = b""  # sent after the code


class WrongVersion(HandshakeFailed):
    """One side uses semantics that the other does not support."""

    code = 1
    reason = "wrong protocol version"


class WrongCluster(HandshakeFailed):
    """The other side belongs to another cluster."""

    code = 2
    reason = "wrong cluster id"


class ForeignNode(HandshakeFailed):
    """The node id is not one of this cluster's, or not the one expected at that address."""

    code = 3
    reason = "unexpected node id"


class WrongSecret(HandshakeFailed):
    """The HMAC does not match this cluster's secret and this handshake."""

    code = 4
    reason = "wrong cluster secret"


class Malformed(HandshakeFailed):
    """The other side sent something that is not part of a handshake."""

    code = 5
    reason = "malformed handshake"


class ReplacedNode(HandshakeFailed):
    """The node was permanently replaced or removed.

    The node stops when it learns this, so this refusal alone is signed, together with `survivors`.
    """

    code = 6
    reason = "removed or replaced node id (that node can return only with an empty directory)"
    survivors = b""


class TakenOverNode(ReplacedNode):
    """The node was removed by a takeover. `survivors` follows the signature."""

    code = 8
    reason = "node of a lost site (the other site has taken over)"


class CopiedNode(HandshakeFailed):
    """Another process uses or has since used this node id: a data directory was copied."""

    code = 7
    reason = (
        "copied data directory (another directory with this node id is in use, or was used more "
        "recently)"
    )


class ProtectedMode(HandshakeFailed):
    """The dialer has proved no secret, and comes from a host whose clients are refused too."""

    code = 9
    reason = (
        "protected mode, which accepts a node of another host only with a secret (give all nodes "
        "the same cluster-secret, or set protected-mode no; see docs/security.md#the-cluster-secret)"
    )


REASONS: Final[dict[int, str]] = {
    kind.code: kind.reason
    for kind in (
        WrongVersion,
        WrongCluster,
        ForeignNode,
        WrongSecret,
        Malformed,
        ReplacedNode,
        CopiedNode,
        TakenOverNode,
        ProtectedMode,
    )
}


class Identity:
    """This node's ids and the cluster secret, which is never sent or logged.

    `semantics` is the version in use, and `newest` the highest that this node supports.
    `introduction` describes this node to the peers that it dials. `older_secrets` are accepted too.
    """

    def __init__(
        self,
        node_id: str,
        cluster_id: str,
        secret: bytes,
        semantics: int = SEMANTICS,
        introduction: bytes = b"",
        newest: int = SEMANTICS,
        older_secrets: Sequence[bytes] = (),
    ) -> None:
        self.node_id = node_id
        self.cluster_id = cluster_id
        self.semantics = semantics
        self.introduction = introduction
        self.newest = newest
        self._secrets = [secret, *older_secrets]

    @property
    def secret_count(self) -> int:
        """The number of secrets; they are numbered from 0, the current one."""
        return len(self._secrets)

    def is_empty(self, secret_number: int) -> bool:
        """Return whether anyone can compute the HMACs of a secret."""
        return not self._secrets[secret_number]

    def prove(
        self,
        secret_number: int,
        semantics: int,
        role: bytes,
        dialer_id: str,
        acceptor_id: str,
        dialer_nonce: bytes,
        nonce: bytes,
        introduction: bytes,
    ) -> bytes:
        """Return the handshake HMAC for the given role."""
        ids = (role, self.cluster_id.encode(), dialer_id.encode(), acceptor_id.encode())
        signed = _SEMANTICS.pack(semantics) + b"".join(map(_packed, ids)) + dialer_nonce + nonce
        signed += introduction
        return hmac.new(self._secrets[secret_number], signed, hashlib.sha256).digest()


DIALER: Final = b"respkv dialer"
ACCEPTOR: Final = b"respkv acceptor"
REMOVER: Final = b"respkv remover"  # an acceptor that knows that the dialer is no longer a member
SUCCESSOR: Final = b"respkv successor"  # likewise, after a takeover


class Dialer:
    """The connecting side of a handshake with `peer_id`; `nonce` must be fresh each time."""

    def __init__(
        self, identity: Identity, peer_id: str, nonce: bytes, secret_number: int = 0
    ) -> None:
        self._identity = identity
        self._secret_number = secret_number
        self._peer_id = peer_id
        self._nonce = nonce
        self._peer_nonce = b""
        self._semantics = identity.semantics

    def hello(self) -> bytes:
        """Return the HELLO message."""
        me = self._identity
        return b"".join(
            (
                _SEMANTICS.pack(self._semantics),
                _packed(me.cluster_id.encode()),
                _packed(me.node_id.encode()),
                _packed(self._peer_id.encode()),
                self._nonce,
            )
        )

    def proof(self, challenge: bytes) -> bytes:
        """Return the PROOF message for the acceptor's CHALLENGE.

        Raises:
            HandshakeFailed: the acceptor has the wrong cluster id, node id or semantics.
        """
        me = self._identity
        self._semantics, cluster_id, ids, self._peer_nonce = _read(
            challenge, self._semantics, me.newest, 1
        )
        if cluster_id != me.cluster_id:
            raise WrongCluster(_shown(cluster_id))
        if ids[0] != self._peer_id:
            raise ForeignNode(_shown(ids[0]))
        if hmac.compare_digest(self._peer_nonce, self._nonce):
            raise WrongSecret("the peer echoed our challenge")
        return self._prove(DIALER) + me.introduction

    def finish(self, welcome: bytes) -> None:
        """Verify the acceptor's HMAC in WELCOME.

        Raises:
            WrongSecret: the HMAC does not match.
        """
        if not self._peer_nonce or not hmac.compare_digest(welcome, self._prove(ACCEPTOR)):
            raise WrongSecret

    def proves_removal(self, refusal: bytes) -> bool:
        """Return whether a REFUSAL is a member's signed statement that this node was removed."""
        expected = bytes([ReplacedNode.code]) + self._prove(REMOVER)
        return bool(self._peer_nonce) and hmac.compare_digest(refusal, expected)

    def proved_survivors(self, refusal: bytes) -> list[int]:
        """Return the members that have taken over, if a REFUSAL is a signed statement of that."""
        survivors = refusal[1 + _HMAC_BYTES :]
        expected = bytes([TakenOverNode.code]) + self._prove(SUCCESSOR, survivors) + survivors
        is_proved = bool(self._peer_nonce) and hmac.compare_digest(refusal, expected)
        return list(map(int, survivors.split())) if is_proved else []

    def _prove(self, role: bytes, statement: bytes = b"") -> bytes:
        me = self._identity
        return me.prove(
            self._secret_number,
            self._semantics,
            role,
            me.node_id,
            self._peer_id,
            self._nonce,
            self._peer_nonce,
            me.introduction + statement,
        )


class Acceptor:
    """The accepting side of a handshake; `is_peer` checks that a node id is a member's.

    `is_peer` may raise `ReplacedNode`, which is sent once the dialer has proved the secret.
    """

    def __init__(self, identity: Identity, is_peer: Callable[[str], bool], nonce: bytes) -> None:
        self.peer_id = ""  # authenticated once `welcome` has returned
        self.introduction = b""  # the dialer's; authenticated at the same time
        self.peer_semantics = 0  # those of its HELLO
        self._identity = identity
        self._is_peer = is_peer
        self._nonce = nonce
        self._peer_nonce = b""
        self._semantics = 0
        self._removal: ReplacedNode | None = None

    def challenge(self, hello: bytes) -> bytes:
        """Return the CHALLENGE message for a dialer's HELLO.

        Raises:
            HandshakeFailed: the dialer has the wrong cluster id or semantics, is not a member, or expects
                another node.
        """
        me = self._identity
        theirs, cluster_id, ids, self._peer_nonce = _read(hello, DEFAULT_SEMANTICS, me.newest, 2)
        self.peer_semantics, self._semantics = theirs, max(theirs, me.semantics)
        if cluster_id != me.cluster_id:
            raise WrongCluster(_shown(cluster_id))
        dialer_id, wanted_id = ids
        if wanted_id != me.node_id:
            raise ForeignNode(
                f"the peer expects {_shown(wanted_id)}, but this node is {me.node_id}"
            )
        self._check_member(dialer_id)
        self.peer_id = dialer_id
        return b"".join(
            (
                _SEMANTICS.pack(self._semantics),
                _packed(me.cluster_id.encode()),
                _packed(me.node_id.encode()),
                self._nonce,
            )
        )

    def _check_member(self, node_id: str) -> None:
        try:
            if node_id == self._identity.node_id or not self._is_peer(node_id):
                raise ForeignNode(_shown(node_id))
        except ReplacedNode as removal:
            self._removal = drop_frames(removal)

    def welcome(self, proof: bytes, is_protected: bool = False) -> bytes:
        """Verify the dialer's PROOF and return our HMAC.

        Raises:
            WrongSecret: the HMAC does not match.
            ProtectedMode: the secret is empty, and `is_protected` is set.
            ReplacedNode: the dialer is no longer a member.
        """
        self.introduction = proof[_HMAC_BYTES:]
        matching = [
            number
            for number in range(self._identity.secret_count)
            if hmac.compare_digest(proof[:_HMAC_BYTES], self._prove(DIALER, number))
        ]
        if not (self._peer_nonce and matching):
            raise WrongSecret
        if is_protected and self._identity.is_empty(matching[0]):
            raise ProtectedMode
        self._check_member(self.peer_id)  # it may have been removed since its HELLO
        if self._removal is not None:
            survivors = self._removal.survivors
            role = SUCCESSOR if survivors else REMOVER
            self._removal.signature = self._prove(role, matching[0], survivors) + survivors
            raise copy_of(self._removal)
        return self._prove(ACCEPTOR, matching[0])

    def _prove(self, role: bytes, secret_number: int, statement: bytes = b"") -> bytes:
        me = self._identity
        return me.prove(
            secret_number,
            self._semantics,
            role,
            self.peer_id,
            me.node_id,
            self._peer_nonce,
            self._nonce,
            self.introduction + statement,
        )


def _packed(value: bytes) -> bytes:
    if len(value) > _ID_BYTES_MAX:
        raise ValueError(f"an id of {len(value)} bytes")
    return bytes([len(value)]) + value


def _shown(value: str) -> str:
    """Escape untrusted input so that it cannot break a log line."""
    return ascii(value)


def _read(data: bytes, oldest: int, newest: int, count: int) -> tuple[int, str, list[str], bytes]:
    """Parse HELLO or CHALLENGE into semantics, cluster id, `count` node ids and the nonce.

    The semantics are checked first, as the rest of the format may depend on them.
    """
    if len(data) < _SEMANTICS.size:
        raise Malformed
    (theirs,) = _SEMANTICS.unpack_from(data)
    if theirs > newest:
        raise WrongVersion(
            f"the other side uses semantics {theirs}, this release of respkv knows {newest}: "
            "upgrade this node"
        )
    if theirs < oldest:
        raise WrongVersion(
            f"the other side uses semantics {theirs}, this node needs at least {oldest}"
        )
    at = _SEMANTICS.size
    ids = []
    try:
        for _ in range(count + 1):
            end = at + 1 + data[at]
            ids.append(data[at + 1 : end].decode())
            at = end
    except (IndexError, UnicodeDecodeError) as error:
        raise Malformed from error
    nonce = data[at:]
    if len(nonce) != NONCE_BYTES:
        raise Malformed
    return theirs, ids[0], ids[1:], nonce
