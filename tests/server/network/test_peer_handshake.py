"""The peer handshake: which nodes are accepted or refused, and that the secret never leaks."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from respkv.base.semantics import DEFAULT_SEMANTICS, SEMANTICS
from respkv.server.network.peer.handshake import (
    NONCE_BYTES,
    REASONS,
    Acceptor,
    Dialer,
    ForeignNode,
    HandshakeFailed,
    Identity,
    Malformed,
    WrongCluster,
    WrongSecret,
    WrongVersion,
)

SECRET = b"correct horse"


def nonce(number: int) -> bytes:
    return bytes([number]) * NONCE_BYTES


def pair(
    dialer: Identity | None = None, acceptor: Identity | None = None, wanted: str = "b"
) -> tuple[Dialer, Acceptor]:
    """Return a dialer for node a and an acceptor for node b, which knows a and c."""
    return (
        Dialer(dialer or Identity("a", "cluster", SECRET), wanted, nonce(1)),
        Acceptor(acceptor or Identity("b", "cluster", SECRET), ("a", "c").__contains__, nonce(2)),
    )


def of_release(semantics: int, node_id: str) -> Identity:
    """Return the identity of a node whose newest known semantics is `semantics`."""
    return Identity(node_id, "cluster", SECRET, semantics, newest=semantics)


def run_handshake(dialer: Dialer, acceptor: Acceptor) -> list[bytes]:
    """Run the handshake to completion; return the messages that were exchanged."""
    hello = dialer.hello()
    challenge = acceptor.challenge(hello)
    proof = dialer.proof(challenge)
    welcome = acceptor.welcome(proof)
    dialer.finish(welcome)
    return [hello, challenge, proof, welcome]


@pytest.mark.parametrize("secret", [SECRET, b"", b"\0" * 100])
def test_nodes_with_the_same_secret_and_cluster_accept_each_other(secret: bytes) -> None:
    dialer, acceptor = pair(Identity("a", "cluster", secret), Identity("b", "cluster", secret))
    wire = run_handshake(dialer, acceptor)
    assert acceptor.peer_id == "a"
    assert not secret or not any(secret in message for message in wire)


def test_secret_appears_in_no_message_that_could_be_logged() -> None:
    identity = Identity("a", "cluster", SECRET)
    dialer, acceptor = pair(identity, Identity("b", "cluster", b"other"))
    with pytest.raises(WrongSecret) as refusal:
        run_handshake(dialer, acceptor)
    for shown in (str(refusal.value), repr(refusal.value), repr(identity), repr(dialer)):
        assert "correct" not in shown


@pytest.mark.parametrize("wrong", [b"", b"Correct horse", SECRET + b"\n"])
def test_wrong_secret_is_refused_by_the_acceptor(wrong: bytes) -> None:
    dialer, acceptor = pair(Identity("a", "cluster", wrong))
    proof = dialer.proof(acceptor.challenge(dialer.hello()))
    with pytest.raises(WrongSecret):
        acceptor.welcome(proof)


def test_a_dialed_node_that_does_not_know_the_secret_is_refused() -> None:
    dialer, acceptor = pair()
    dialer.proof(acceptor.challenge(dialer.hello()))
    for forged in (b"", bytes(32)):
        with pytest.raises(WrongSecret):
            dialer.finish(forged)


def test_another_cluster_is_refused_by_both_sides() -> None:
    foreign = Identity("b", "other", SECRET)
    dialer, acceptor = pair(acceptor=foreign)
    with pytest.raises(WrongCluster, match="wrong cluster id: 'cluster'"):
        acceptor.challenge(dialer.hello())
    challenge = acceptor.challenge(pair(Identity("a", "other", SECRET))[0].hello())
    with pytest.raises(WrongCluster, match="wrong cluster id: 'other'"):
        dialer.proof(challenge)


def test_unknown_semantics_are_refused_by_both_sides_whatever_follows_them() -> None:
    dialer, acceptor = pair()
    for handle in (acceptor.challenge, dialer.proof):
        with pytest.raises(WrongVersion, match="upgrade this node"):
            handle(b"\xff\x00 of a layout unknown today")


def test_release_that_lacks_the_active_semantics_is_refused_in_both_directions() -> None:
    dialer, acceptor = pair(dialer=of_release(DEFAULT_SEMANTICS, "a"))
    with pytest.raises(WrongVersion):
        dialer.proof(acceptor.challenge(dialer.hello()))
    dialer, acceptor = pair(acceptor=of_release(DEFAULT_SEMANTICS, "b"))
    with pytest.raises(WrongVersion):
        acceptor.challenge(dialer.hello())


def test_node_that_supports_the_active_semantics_but_has_not_activated_them_is_accepted() -> None:
    run_handshake(*pair(dialer=Identity("a", "cluster", SECRET, DEFAULT_SEMANTICS)))
    run_handshake(*pair(acceptor=Identity("b", "cluster", SECRET, DEFAULT_SEMANTICS)))


def test_previous_release_is_accepted_until_newer_semantics_are_active() -> None:
    upgraded = Identity("b", "cluster", SECRET, DEFAULT_SEMANTICS)
    wire = run_handshake(*pair(dialer=of_release(DEFAULT_SEMANTICS, "a"), acceptor=upgraded))
    assert {message[:2] for message in wire[:2]} == {b"\x03\x00"}


def test_unknown_node_id_is_refused() -> None:
    dialer, acceptor = pair(Identity("stranger", "cluster", SECRET))
    with pytest.raises(ForeignNode, match="unexpected node id: 'stranger'"):
        acceptor.challenge(dialer.hello())


def test_unexpected_node_is_refused_by_both_sides() -> None:
    dialer, acceptor = pair(wanted="c")
    with pytest.raises(ForeignNode, match="the peer expects 'c', but this node is b"):
        acceptor.challenge(dialer.hello())
    challenge = acceptor.challenge(pair()[0].hello())
    with pytest.raises(ForeignNode, match="'b'"):
        dialer.proof(challenge)


def test_a_node_does_not_accept_itself() -> None:
    me = Identity("b", "cluster", SECRET)
    acceptor = Acceptor(me, lambda node_id: True, nonce(2))
    with pytest.raises(ForeignNode):
        acceptor.challenge(Dialer(me, "b", nonce(1)).hello())


def test_replayed_proof_does_not_match_a_new_challenge() -> None:
    hello, _, proof, welcome = run_handshake(*pair())
    again = Acceptor(Identity("b", "cluster", SECRET), {"a"}.__contains__, nonce(3))
    again.challenge(hello)
    with pytest.raises(WrongSecret):
        again.welcome(proof)
    dialer = Dialer(Identity("a", "cluster", SECRET), "b", nonce(4))
    dialer.proof(pair()[1].challenge(hello))
    with pytest.raises(WrongSecret):
        dialer.finish(welcome)


def test_reflected_challenge_and_proof_are_refused() -> None:
    dialer, acceptor = pair()
    proof = dialer.proof(acceptor.challenge(dialer.hello()))
    with pytest.raises(WrongSecret):
        dialer.finish(proof)  # the dialer's own proof, reflected as the acceptor's
    mirror = Acceptor(Identity("b", "cluster", b"unknown"), {"a"}.__contains__, nonce(1))
    with pytest.raises(WrongSecret, match="echoed our challenge"):
        dialer.proof(mirror.challenge(dialer.hello()))


def test_proof_for_one_node_is_refused_by_another() -> None:
    """Node b relays node a's proof to node c, impersonating node a."""
    dialer, b = pair()
    c = Acceptor(Identity("c", "cluster", SECRET), {"a"}.__contains__, nonce(2))
    c.challenge(Dialer(Identity("a", "cluster", SECRET), "c", nonce(1)).hello())
    with pytest.raises(WrongSecret):
        c.welcome(dialer.proof(b.challenge(dialer.hello())))


def test_a_proof_before_a_challenge_is_refused() -> None:
    dialer, acceptor = pair()
    for early in (acceptor.welcome, dialer.finish):
        with pytest.raises(WrongSecret):
            early(bytes(32))


@given(st.binary(max_size=120), st.booleans())
def test_random_bytes_are_refused_with_a_known_reason(noise: bytes, of_this_release: bool) -> None:
    data = SEMANTICS.to_bytes(2, "little") + noise if of_this_release else noise
    dialer, acceptor = pair()
    for handle in (acceptor.challenge, dialer.proof):
        with pytest.raises(HandshakeFailed) as refusal:
            handle(data)
        assert refusal.value.code in REASONS


@given(st.integers(0, 64))
def test_truncated_hello_is_malformed(cut: int) -> None:
    dialer, acceptor = pair()
    hello = dialer.hello()
    with pytest.raises(Malformed):
        acceptor.challenge(hello[: cut % len(hello)])
