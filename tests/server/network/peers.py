"""Builds a `PeerNetwork` for a test that looks at few of its events."""

from respkv.server.network.peer.fault_hook import FaultHook
from respkv.server.network.peer.transport import PeerNetwork

EVENTS = ("on_removal", "on_introduction", "on_announcement", "on_publication")


def peer_network(*arguments, **options) -> PeerNetwork:
    """Return a network that ignores the events which `options` do not name."""
    ignored = dict.fromkeys(EVENTS, lambda *_: None)
    return PeerNetwork(*arguments, **{**ignored, "fault_hook": FaultHook(), **options})
