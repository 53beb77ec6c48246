"""One connection to the Sentinel port, and the commands that it accepts besides SENTINEL."""

import os
import time
from typing import Any, Final

from respkv import REDIS_VERSION, __version__
from respkv.base.config.tokenizer import to_bytes, to_text
from respkv.base.errors import (
    BadSyntax,
    CommandError,
    HelloWithoutLogin,
    NotForSubscribers,
    WrongArity,
    quoted,
)
from respkv.data.acl.user import DEFAULT
from respkv.data.commands.arguments import parse_int64
from respkv.data.commands.table import unknown_command
from respkv.data.keyspace.cross_slot import client_text
from respkv.data.wire.reply import OK, Reply, encode, one_line
from respkv.data.wire.request import RequestParser
from respkv.data.wire.run import Argv
from respkv.replication.cluster.redirect import ClientEndpoint
from respkv.server.frontend.dispatch import FROM_BROWSERS
from respkv.server.member.replicated.sentinel.group import MonitoredGroup
from respkv.server.member.replicated.sentinel.login import Login
from respkv.server.member.replicated.sentinel.subcommands import (
    DISCOVERY,
    answer_sentinel,
    subcommand_of,
)
from respkv.server.member.replicated.sentinel.subscriptions import Subscriptions
from respkv.server.network.addresses import (
    is_loopback_client,
    local_address,
    remote_address,
)
from respkv.server.network.descriptors import TOO_MANY_CLIENTS
from respkv.server.network.tls.certificates import peer_names
from respkv.server.node.clients.client_info import checked_name
from respkv.server.node.node import PROTECTED_MODE_ERROR, Node

REQUEST_BYTES_MAX: Final = 64 << 10
UNREAD_BYTES_MAX: Final = 1 << 20

# As in the command table, a negative arity is a minimum. A real Sentinel has no SELECT.
_ARITIES: Final = {
    b"AUTH": -2, b"CLIENT": -2, b"HELLO": -1, b"INFO": -1, b"PING": -1, b"PSUBSCRIBE": -2,
    b"PUNSUBSCRIBE": -1, b"QUIT": -1, b"ROLE": 1, b"SELECT": 2, b"SENTINEL": -2, b"SUBSCRIBE": -2,
    b"UNSUBSCRIBE": -1,
}  # fmt: skip
_CLIENT_ARITIES: Final = {b"GETNAME": 2, b"ID": 2, b"INFO": 2, b"LIST": -2, b"SETNAME": 3}
# Clients send these settings when they connect. None makes a difference on this port.
_CLIENT_SETTINGS: Final = frozenset(
    b"CAPA MAINT_NOTIFICATIONS NO-EVICT NO-TOUCH SETINFO TRACKING".split()
)
_BEFORE_LOGIN: Final = (b"AUTH", b"HELLO", b"QUIT")
_NEEDS_TLS: Final = b"DENIED sentinel-require-tls is set: connect with TLS, which needs tls-port"


class SentinelSession:
    """Implements the asyncio protocol interface. It is in `sessions` while it is connected."""

    def __init__(self, node: Node, sessions: dict[int, SentinelSession], number: int) -> None:
        self._node = node
        self._sessions = sessions
        self._id = number
        self._parser = RequestParser(REQUEST_BYTES_MAX)
        self._login = Login(node)
        self._subscriptions = Subscriptions()
        self._transport: Any = None
        self._has_tls = False
        self._endpoint = ClientEndpoint("")
        self._resp = 2
        self._name = b""
        self._is_identified = False  # as a named library, or as an operator who fails over
        self.host = ""

    @property
    def may_poll(self) -> bool:
        """Whether the client acts like Redisson, which neither subscribes nor names its library.

        It stays connected to all Sentinels and asks a random one, so this one may have no request.
        """
        return not (self._is_identified or self._subscriptions)

    def connection_made(self, transport: Any) -> None:
        """Accept the client, or refuse it with an error."""
        config = self._node.config
        self._transport = transport
        self.host = remote_address(transport)[0]
        self._has_tls = transport.get_extra_info("ssl_object") is not None
        self._login.certificate_names = peer_names(transport, config["tls-auth-clients-user"])
        # As in Redis, tls-replication selects the TLS port also for clients that ask in plaintext.
        wants_tls = self._has_tls or config["tls-replication"]
        self._endpoint = ClientEndpoint(local_address(transport)[0], has_tls=wants_tls)
        if refusal := self._refusal():
            self._send(CommandError(refusal))
            transport.close()
            return
        self._sessions[self._id] = self

    def _refusal(self) -> bytes:
        node = self._node
        if node.config["sentinel-require-tls"] and not self._has_tls:
            return _NEEDS_TLS
        if node.protected_mode_refuses(is_loopback_client(self.host)):
            return PROTECTED_MODE_ERROR
        if (
            len(self._sessions) >= node.config["maxclients"]
            or not node.descriptors.has_room_for_session()
        ):
            return TOO_MANY_CLIENTS
        return b""

    def data_received(self, data: bytes) -> None:
        """Parse and answer the received commands."""
        for argvs, _ in self._parser.feed(data):
            for argv in argvs:
                if self._transport.is_closing():
                    return
                try:
                    self._run(argv[0].upper(), argv)
                except CommandError as error:
                    self._send(error)
        if self._parser.error is not None:
            if self._parser.is_over_limit:
                self._node.log_limit(f"{self._id} of the Sentinel port", "64 KiB in an argument")
            self._send(self._parser.error)
            self._transport.close()
        elif self._parser.buffered_bytes > 2 * REQUEST_BYTES_MAX:
            self._send(CommandError(b"ERR Protocol error: too big request for a Sentinel"))
            self._transport.close()

    def eof_received(self) -> None:
        """Let the transport close when the client stops sending."""

    def pause_writing(self) -> None:
        """Do nothing: `_send` checks the size of the output buffer itself."""

    def resume_writing(self) -> None:
        """Do nothing; see `pause_writing`."""

    def connection_lost(self, error: Exception | None) -> None:
        """Unregister the session."""
        self._sessions.pop(self._id, None)

    def close_if_subscribed(self) -> None:
        """Close the connection if the client has any subscription."""
        if self._subscriptions:
            self._transport.close()

    def publish_events(self) -> None:
        """Send a subscriber the events that it is due."""
        if self._subscriptions:
            self._send(*self._subscriptions.messages(self._group()))

    def _group(self) -> MonitoredGroup:
        return MonitoredGroup(self._node, self._endpoint)

    def _send(self, *replies: Reply) -> None:
        if not replies or self._transport.is_closing():
            return
        if self._transport.get_write_buffer_size() > UNREAD_BYTES_MAX:
            self._node.log_limit(f"{self._id} of the Sentinel port", "1 MiB of unread replies")
            self._transport.abort()
        else:
            self._transport.write(b"".join([encode(reply, self._resp) for reply in replies]))

    # --- commands ----------------------------------------------------------------------------

    def _run(self, name: bytes, argv: Argv) -> None:
        if name in FROM_BROWSERS:  # the body of the request could hold SENTINEL FAILOVER
            self._transport.abort()
            return
        if name not in _ARITIES:
            raise unknown_command(argv)
        _check_arity(name, _ARITIES[name], argv)
        if name == b"SENTINEL":
            subcommand_of(argv)
        if not (self._login.is_logged_in or name in _BEFORE_LOGIN):
            raise CommandError(b"NOAUTH Authentication required.")
        if name in (b"SUBSCRIBE", b"PSUBSCRIBE"):
            if not self._subscriptions:
                self._subscriptions.note_nodes(self._group())
            self._send(*self._subscriptions.subscribe(name, argv[1:]))
        elif name in (b"UNSUBSCRIBE", b"PUNSUBSCRIBE"):
            self._send(*self._subscriptions.unsubscribe(name, argv[1:]))
        elif name == b"QUIT":
            self._send(OK)
            self._transport.close()
        else:
            self._send(self._answer(name, argv))

    def _answer(self, name: bytes, argv: Argv) -> Reply:
        is_resp2_subscriber = self._resp == 2 and len(self._subscriptions) > 0
        if name == b"PING":
            if len(argv) > 2:
                raise WrongArity(b"ping")
            if is_resp2_subscriber:
                return [b"pong", b"".join(argv[1:])]
            return argv[1] if len(argv) > 1 else "PONG"
        if is_resp2_subscriber:
            shown = b"|".join(argv[: 2 if name in (b"SENTINEL", b"CLIENT") else 1]).lower()
            raise NotForSubscribers(quoted(shown[:128]))
        match name:
            case b"SENTINEL":
                if subcommand_of(argv) in DISCOVERY:
                    self._node.library_warnings.record_sentinel_request(self.host)
                caller = b"", client_text(self._name, self.host)  # this port needs no user
                return answer_sentinel(
                    self._node, argv, self._endpoint, self._check_failover, *caller
                )
            case b"AUTH" if len(argv) > 3:
                raise BadSyntax()
            case b"AUTH":
                self._authenticate(argv[1] if len(argv) == 3 else DEFAULT, argv[-1])
            case b"HELLO":
                return self._hello(argv)
            case b"CLIENT":
                return self._client(argv)
            case b"INFO":
                return self._info([section.lower() for section in argv[1:]])
            case b"ROLE":
                return [b"sentinel", [self._group().name]]
        return OK

    def _authenticate(self, user: bytes, password: bytes) -> None:
        self._login.authenticate(user, password, self._description().decode().rstrip())

    def _check_failover(self) -> None:
        self._is_identified = True
        self._login.check_failover(self._has_tls, self._description().decode().rstrip())

    def _hello(self, argv: Argv) -> Reply:
        try:
            version = parse_int64(argv[1]) if len(argv) > 1 else self._resp
        except CommandError:
            raise CommandError(b"ERR Protocol version is not an integer or out of range") from None
        if version not in (2, 3):
            raise CommandError(b"NOPROTO unsupported protocol version")
        at = 2
        while at < len(argv):
            option = argv[at].upper()
            if option == b"AUTH" and at + 2 < len(argv):
                self._authenticate(argv[at + 1], argv[at + 2])
                at += 3
            elif option == b"SETNAME" and at + 1 < len(argv):
                self._name = checked_name(argv[at + 1])
                at += 2
            else:
                raise CommandError(b"ERR Syntax error in HELLO option '%b'" % quoted(argv[at]))
        if not self._login.is_logged_in:
            raise HelloWithoutLogin()
        self._resp = version
        return {
            b"server": b"redis",
            b"version": REDIS_VERSION.encode(),
            b"proto": version,
            b"id": self._id,
            b"mode": b"sentinel",
            b"modules": [],
        }

    def _client(self, argv: Argv) -> Reply:
        name = argv[1].upper()
        if name in _CLIENT_SETTINGS:
            self._is_identified |= name == b"SETINFO"
            return OK
        if name not in _CLIENT_ARITIES:
            raise CommandError(
                b"ERR unknown subcommand '%b'. The Sentinel port has CLIENT %b."
                % (quoted(argv[1][:128]), b", ".join(_CLIENT_ARITIES))
            )
        _check_arity(b"CLIENT|" + name, _CLIENT_ARITIES[name], argv)
        if name == b"SETNAME":
            self._name = checked_name(argv[2])
            return OK
        if name == b"GETNAME":
            return self._name or None
        if name == b"ID":
            return self._id
        shown = self._sessions.values() if name == b"LIST" else [self]
        return b"".join([session._description() for session in shown])

    def _description(self) -> bytes:
        (host, port), flags = remote_address(self._transport), "P" if self._subscriptions else "N"
        return (
            f"id={self._id} addr={host}:{port} name={self._name.decode()} flags={flags} "
            f"resp={self._resp}\n"
        ).encode()

    def _info(self, wanted: list[bytes]) -> bytes:
        node, group = self._node, self._group()
        master = group.master
        state = "odown,address=:0" if master is None else f"ok,address={master.host}:{master.port}"
        sections: dict[str, dict[str, object]] = {
            "Server": {
                "redis_version": REDIS_VERSION,
                "server_name": "respkv",
                "respkv_version": __version__,
                "redis_mode": "sentinel",
                "process_id": os.getpid(),
                "run_id": group.own.node_id,
                "tcp_port": node.config["sentinel-port"],
                "uptime_in_seconds": int(time.time() - node.started),
            },
            "Clients": {"connected_clients": len(self._sessions)},
            "Sentinel": {
                "sentinel_masters": 1,
                "sentinel_tilt": 0,
                "sentinel_tilt_since_seconds": -1,
                "sentinel_total_tilt": 0,
                "sentinel_running_scripts": 0,
                "sentinel_scripts_queue_length": 0,
                "sentinel_simulate_failure_flags": 0,
                "master0": f"name={to_text(one_line(group.name))},status={state},"
                f"slaves={len(group.peers)},sentinels={1 + len(group.other_sentinels)}",
            },
        }
        wants_all = not wanted or not {b"all", b"default", b"everything"}.isdisjoint(wanted)
        texts = [
            f"# {title}\r\n" + "".join([f"{name}:{value}\r\n" for name, value in fields.items()])
            for title, fields in sections.items()
            if wants_all or title.lower().encode() in wanted
        ]
        return to_bytes("\r\n".join(texts))


def _check_arity(name: bytes, arity: int, argv: Argv) -> None:
    if not (len(argv) == arity or len(argv) >= -arity > 0):
        raise WrongArity(name.lower())
