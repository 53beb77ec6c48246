"""CLIENT TRACKING and the related subcommands for client-side caching (as in Redis 7.0)."""

from typing import Final

from respkv.base.errors import BadSyntax, CommandError, quoted
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.table import CONNECTION, LOADING, NOSCRIPT, STALE, command
from respkv.data.wire.reply import OK, Reply, SetReply
from respkv.data.wire.run import Argv
from respkv.server.frontend.client_session import ClientSession
from respkv.server.node.clients.session import ClientTracking
from respkv.server.node.clients.tracking_prefixes import ClientPrefixes, first_overlapping, overlap

_ALWAYS: Final = CONNECTION | NOSCRIPT | LOADING | STALE
_SWITCH: Final = (
    b"ERR You can't switch %b mode%b before disabling tracking for this client, and then "
    b"re-enabling it with a different mode."
)


class _TrackingOptions:
    """The arguments of CLIENT TRACKING."""

    def __init__(self, session: ClientSession, argv: Argv) -> None:
        self.redirect = 0
        self.flags: set[bytes] = set()
        self.prefixes: list[bytes] = []
        at = 3
        while at < len(argv):
            word = argv[at].upper()
            if word in (b"BCAST", b"OPTIN", b"OPTOUT", b"NOLOOP"):
                self.flags.add(word)
            elif word == b"REDIRECT" and at + 1 < len(argv):
                at += 1
                if self.redirect:
                    raise CommandError(b"ERR A client can only redirect to a single other client")
                self.redirect = parse_int64(argv[at])
                if self.redirect not in session.node.clients:
                    message = b"ERR The client ID you want redirect to does not exist"
                    raise CommandError(message)
            elif word == b"PREFIX" and at + 1 < len(argv):
                at += 1
                self.prefixes.append(argv[at])
            else:
                raise BadSyntax()
            at += 1


@command(name="CLIENT|TRACKING", arity=-3, flags=_ALWAYS, group="connection")
def client_tracking(session: ClientSession, argv: Argv) -> Reply:
    """Turn invalidation messages on or off."""
    options = _TrackingOptions(session, argv)
    switch = argv[2].upper()
    if switch == b"ON":
        _turn_on(session, options)
    elif switch == b"OFF":
        session.node.tracking.request(session, None, [])
    else:
        raise BadSyntax()
    return OK


def _turn_on(session: ClientSession, options: _TrackingOptions) -> None:
    flags = options.flags
    bcast, optin, optout = b"BCAST" in flags, b"OPTIN" in flags, b"OPTOUT" in flags
    if options.prefixes and not bcast:
        raise CommandError(b"ERR PREFIX option requires BCAST mode to be enabled")
    before = session.tracking
    if before is not None and before.bcast != bcast:
        raise CommandError(_SWITCH % (b"BCAST", b" on/off"))
    if bcast and (optin or optout):
        raise CommandError(b"ERR OPTIN and OPTOUT are not compatible with BCAST")
    if optin and optout:
        raise CommandError(b"ERR You can't specify both OPTIN mode and OPTOUT mode")
    if before is not None and ((optin and before.optout) or (optout and before.optin)):
        raise CommandError(_SWITCH % (b"OPTIN/OPTOUT", b""))
    if bcast:
        _check_overlaps(before, options.prefixes)
    state = ClientTracking(redirect=options.redirect, bcast=bcast, optin=optin, optout=optout)
    state.noloop = b"NOLOOP" in flags
    session.node.tracking.request(session, state, options.prefixes)
    session.node.mode.tracking_changed()


def _check_overlaps(before: ClientTracking | None, prefixes: list[bytes]) -> None:
    message = (
        b"ERR Prefix '%b' overlaps with %b prefix '%b'. Prefixes for a single client must not "
        b"overlap."
    )
    first = first_overlapping(prefixes)
    existing = ClientPrefixes() if before is None else before.prefixes
    for prefix in prefixes[: first + 1]:
        known = existing.overlapping(prefix)
        if known is not None:
            raise CommandError(message % (quoted(prefix), b"an existing", quoted(known)))
    for other in prefixes[first + 1 :]:
        if overlap(prefixes[first], other):
            names = (quoted(prefixes[first]), b"another provided", quoted(other))
            raise CommandError(message % names)


@command(name="CLIENT|CACHING", arity=3, flags=_ALWAYS, group="connection")
def client_caching(session: ClientSession, argv: Argv) -> Reply:
    """Choose whether the keys of the next command or transaction are tracked."""
    state = session.tracking
    if state is None:
        raise CommandError(
            b"ERR CLIENT CACHING can be called only when the client is in tracking mode with "
            b"OPTIN or OPTOUT mode enabled"
        )
    choice = argv[2].upper()
    if choice not in (b"YES", b"NO"):
        raise BadSyntax()
    if choice == b"YES" and not state.optin:
        message = b"ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
        raise CommandError(message)
    if choice == b"NO" and not state.optout:
        message = b"ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
        raise CommandError(message)
    state.caching = True
    return OK


@command(name="CLIENT|TRACKINGINFO", arity=2, flags=_ALWAYS, group="connection")
def client_trackinginfo(session: ClientSession, argv: Argv) -> Reply:
    """Report the connection's tracking options."""
    state = session.tracking
    if state is None:
        return {b"flags": SetReply([b"off"]), b"redirect": -1, b"prefixes": []}
    flags = [b"on"]
    if state.bcast:
        flags.append(b"bcast")
    if state.optin:
        flags += [b"optin", b"caching-yes"] if state.caching else [b"optin"]
    if state.optout:
        flags += [b"optout", b"caching-no"] if state.caching else [b"optout"]
    if state.noloop:
        flags.append(b"noloop")
    if state.broken_redirect:
        flags.append(b"broken_redirect")
    return {
        b"flags": SetReply(flags),
        b"redirect": state.redirect,
        b"prefixes": list(state.prefixes.ordered),
    }


@command(name="CLIENT|GETREDIR", arity=2, flags=_ALWAYS, group="connection")
def client_getredir(session: ClientSession, argv: Argv) -> Reply:
    """Return the id of the client that gets invalidations; 0: this one, -1: tracking is off."""
    return -1 if session.tracking is None else session.tracking.redirect
