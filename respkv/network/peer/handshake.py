"""How two nodes prove to each other that they belong together; sans-io: bytes in, bytes out.

    dialer                                   acceptor
    HELLO: semantics, cluster, own id,
           whom it wants, nonce        ───►  checks all but the secret
                                       ◄───  CHALLENGE: semantics, cluster, own id, nonce
    PROOF: HMAC as the dialer,
           what it says of itself      ───►  checks it
    checks it                          ◄───  WELCOME: HMAC as the acceptor

What the nodes say to each other is fixed by the semantics in use (`replica/DESIGN.md`). Each side
names those that it uses, and the higher ones count, as news of them may still be on its way. A node
that does not know them ends the conversation.

Both HMACs (SHA-256, keyed with `cluster-secret`) cover the role, these semantics, the cluster id, both
node ids, both nonces and what the dialer says of itself. So an old answer does not fit new nonces,
an answer sent back to its author does not fit the other role, and an answer meant for another node
does not fit the ids. The acceptor proves itself last, so strangers get no HMAC from it. With an
empty secret the ids are still checked.
"""

import hashlib
import hmac
import struct
from collections.abc import Callable
from typing import ClassVar, Final

from respkv.entry import SEMANTICS, UNTOLD_SEMANTICS

NONCE_BYTES: Final = 32
_ID_BYTES_MAX: Final = 255
_HMAC_BYTES: Final = 32
_SEMANTICS: Final = struct.Struct("<H")


class Refused(Exception):
    """The conversation ends here; each subclass has a `code` to tell the other side why."""

    code: ClassVar[int] = 0
    reason: ClassVar[str] = "refused"

    def __init__(self, detail: str = "") -> None:
        super().__init__(f"{self.reason}: {detail}" if detail else self.reason)


class WrongVersion(Refused):
    """One side uses semantics that the other does not know."""

    code = 1
    reason = "wrong protocol version"


class WrongCluster(Refused):
    """The other side belongs to another cluster."""

    code = 2
    reason = "wrong cluster id"


class ForeignNode(Refused):
    """The node id is not one of this cluster's, or not the one expected at that address."""

    code = 3
    reason = "foreign node id"


class WrongSecret(Refused):
    """The answer was not made with this cluster's secret for this handshake."""

    code = 4
    reason = "wrong cluster secret"


class Malformed(Refused):
    """The other side sent something that is not part of a handshake."""

    code = 5
    reason = "malformed handshake"


class ReplacedNode(Refused):
    """The node was replaced for good with `respkv cluster replace`."""

    code = 6
    reason = "replaced node id (another node has its place: start with an empty directory)"


class CopiedNode(Refused):
    """Another process uses this node id, or has since: one of the data directories is a copy."""

    code = 7
    reason = "copied data directory (another one with this node id is, or was since, in use)"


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
    )
}


class Identity:
    """Who this node is, and the secret it shares with its peers, which is never sent nor shown.

    `semantics` are those in use here, `newest` the highest that this node knows. `introduction` is
    what it tells the peers that it dials about itself.
    """

    def __init__(
        self,
        node_id: str,
        cluster_id: str,
        secret: bytes,
        semantics: int = SEMANTICS,
        introduction: bytes = b"",
        newest: int = SEMANTICS,
    ) -> None:
        self.node_id = node_id
        self.cluster_id = cluster_id
        self.semantics = semantics
        self.introduction = introduction
        self.newest = newest
        self._secret = secret

    def prove(
        self,
        semantics: int,
        role: bytes,
        dialer_id: str,
        acceptor_id: str,
        dialer_nonce: bytes,
        nonce: bytes,
        introduction: bytes,
    ) -> bytes:
        """Return the HMAC that the node in this role answers with."""
        ids = (role, self.cluster_id.encode(), dialer_id.encode(), acceptor_id.encode())
        said = _SEMANTICS.pack(semantics) + b"".join(map(_packed, ids)) + dialer_nonce + nonce
        said += introduction
        return hmac.new(self._secret, said, hashlib.sha256).digest()


DIALER: Final = b"respkv dialer"
ACCEPTOR: Final = b"respkv acceptor"


class Dialer:
    """The side that opened the connection, to `peer_id`; `nonce` is new for each conversation."""

    def __init__(self, identity: Identity, peer_id: str, nonce: bytes) -> None:
        self._identity = identity
        self._peer_id = peer_id
        self._nonce = nonce
        self._peer_nonce = b""
        self._semantics = identity.semantics

    def hello(self) -> bytes:
        """Return the first message."""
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
        """Return the answer to the acceptor's challenge.

        Raises:
            Refused: it is another cluster's, uses unknown semantics, or is not the expected node.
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
            raise WrongSecret("it sent our own challenge back")
        return self._prove(DIALER) + me.introduction

    def finish(self, welcome: bytes) -> None:
        """Check the acceptor's own proof.

        Raises:
            WrongSecret: it does not fit.
        """
        if not self._peer_nonce or not hmac.compare_digest(welcome, self._prove(ACCEPTOR)):
            raise WrongSecret

    def _prove(self, role: bytes) -> bytes:
        me = self._identity
        return me.prove(
            self._semantics,
            role,
            me.node_id,
            self._peer_id,
            self._nonce,
            self._peer_nonce,
            me.introduction,
        )


class Acceptor:
    """The side that was connected to; `is_peer` says whether a node id belongs to the cluster.

    `is_peer` may raise a `Refused` that says more.
    """

    def __init__(self, identity: Identity, is_peer: Callable[[str], bool], nonce: bytes) -> None:
        self.peer_id = ""  # proved to be true once `welcome` has returned
        self.introduction = b""  # what the dialer says of itself, likewise
        self._identity = identity
        self._is_peer = is_peer
        self._nonce = nonce
        self._peer_nonce = b""
        self._semantics = 0

    def challenge(self, hello: bytes) -> bytes:
        """Return the answer to a dialer's first message.

        Raises:
            Refused: it is another cluster's, uses unknown semantics, is a stranger or wants another
                node.
        """
        me = self._identity
        theirs, cluster_id, ids, self._peer_nonce = _read(hello, UNTOLD_SEMANTICS, me.newest, 2)
        self._semantics = max(theirs, me.semantics)
        if cluster_id != me.cluster_id:
            raise WrongCluster(_shown(cluster_id))
        dialer_id, wanted_id = ids
        if wanted_id != me.node_id:
            raise ForeignNode(f"it looks for {_shown(wanted_id)}, this is {me.node_id}")
        if dialer_id == me.node_id or not self._is_peer(dialer_id):
            raise ForeignNode(_shown(dialer_id))
        self.peer_id = dialer_id
        return b"".join(
            (
                _SEMANTICS.pack(self._semantics),
                _packed(me.cluster_id.encode()),
                _packed(me.node_id.encode()),
                self._nonce,
            )
        )

    def welcome(self, proof: bytes) -> bytes:
        """Check the dialer's proof and return ours.

        Raises:
            WrongSecret: it does not fit.
        """
        self.introduction = proof[_HMAC_BYTES:]
        if not self._peer_nonce or not hmac.compare_digest(
            proof[:_HMAC_BYTES], self._prove(DIALER)
        ):
            raise WrongSecret
        return self._prove(ACCEPTOR)

    def _prove(self, role: bytes) -> bytes:
        me = self._identity
        return me.prove(
            self._semantics,
            role,
            self.peer_id,
            me.node_id,
            self._peer_nonce,
            self._nonce,
            self.introduction,
        )


def _packed(text: bytes) -> bytes:
    if len(text) > _ID_BYTES_MAX:
        raise ValueError(f"an id of {len(text)} bytes")
    return bytes([len(text)]) + text


def _shown(text: str) -> str:
    """Return what a stranger sent in a form that cannot break a log line."""
    return ascii(text)


def _read(data: bytes, oldest: int, newest: int, count: int) -> tuple[int, str, list[str], bytes]:
    """Return semantics, cluster id, `count` node ids and the nonce.

    Nothing is read behind semantics that are not between `oldest` and `newest`.
    """
    if len(data) < _SEMANTICS.size:
        raise Malformed
    (theirs,) = _SEMANTICS.unpack_from(data)
    if theirs > newest:
        raise WrongVersion(
            f"the other side uses semantics {theirs}, this release of respkv knows {newest}: "
            "install a newer one here"
        )
    if theirs < oldest:
        raise WrongVersion(f"the other side speaks {theirs}, this node uses semantics {oldest}")
    at = _SEMANTICS.size
    texts = []
    try:
        for _ in range(count + 1):
            end = at + 1 + data[at]
            texts.append(data[at + 1 : end].decode())
            at = end
    except (IndexError, UnicodeDecodeError) as error:
        raise Malformed from error
    nonce = data[at:]
    if len(nonce) != NONCE_BYTES:
        raise Malformed
    return theirs, texts[0], texts[1:], nonce
