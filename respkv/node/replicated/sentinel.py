"""Redis Sentinel emulation, for clients that discover the master through Sentinels.

Each node acts as a Sentinel for the whole group. It reports the Raft leader as the master, although
followers accept writes too. Clients ask for it by `sentinel-master-name`. The Sentinel port does
not require the data port's password.
"""

from typing import Any, Final

from respkv.cluster.redirect import ClientEndpoint, address_of
from respkv.cluster.view import announced_node
from respkv.commands.common.glob import Matcher, matcher
from respkv.commands.table import unknown_command
from respkv.errors import CommandError, WrongArity
from respkv.network.addresses import is_loopback_client, local_address, remote_address
from respkv.network.listener import ListeningPorts
from respkv.node.info import REDIS_VERSION
from respkv.node.node import PROTECTED_MODE_ERROR, Node
from respkv.wire.reply import NULL_ARRAY, OK, Push, Reply, encode
from respkv.wire.request import RequestParser

SWITCH: Final = b"+switch-master"
REQUEST_BYTES_MAX: Final = 64 << 10
UNREAD_BYTES_MAX: Final = 1 << 20
_NO_MASTER: Final = b"ERR No such master with that name"


class SentinelNode:
    """A node as Sentinel's clients see it."""

    def __init__(self, host: str, port: int, node_id: str, up: bool, sentinel_port: int) -> None:
        self.host = host
        self.port = port
        self.node_id = node_id
        self.up = up
        self.sentinel_port = sentinel_port


class Sentinel:
    """Answers SENTINEL commands and publishes +switch-master to the clients of `sentinel-port`."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.sessions: set[SentinelSession] = set()
        self._last_master: tuple[str, int] | None = None
        self._ports = ListeningPorts(
            lambda: SentinelSession(self),  # type: ignore[arg-type,return-value]
            "--sentinel-port or --bind",
        )

    def close_subscribers(self) -> None:
        """Close subscribers so that they try another node: this one would miss a failover."""
        for session in list(self.sessions):
            session.close_if_subscribed()

    def listen(self) -> None:
        """Listen on `sentinel-port`, if it is set.

        Raises:
            OSError: the address cannot be bound.
        """
        port = self.node.config["sentinel-port"]
        self._ports.listen(self.node.config["bind"].split() if port else [], port)

    def close(self) -> None:
        """Stop listening."""
        self._ports.close()

    @property
    def name(self) -> bytes:
        """The name under which clients ask for the master."""
        return str(self.node.config["sentinel-master-name"]).encode()

    def client_endpoint(self, host: str) -> ClientEndpoint:
        """Return the endpoint for Sentinel clients; tls-replication selects TLS, as in Redis."""
        return ClientEndpoint(host, has_tls=self.node.config["tls-replication"])

    def instances(
        self, client_endpoint: ClientEndpoint
    ) -> tuple[SentinelNode | None, list[SentinelNode]]:
        """Return the master (None while there is no leader) and all other nodes."""
        node, cluster = self.node, self.node.cluster
        own_port = node.config["sentinel-port"]
        if cluster is None:
            address = address_of(announced_node(node.run_id, node.config), client_endpoint)
            return SentinelNode(address.host, address.port, node.run_id, True, own_port), []
        view = cluster.view
        leader = view.live_leader(0)
        master, others = None, []
        for number, info in sorted(view.nodes.items()):
            is_own = number == view.own_number
            sentinel_port = own_port if is_own else cluster.sentinel_port(number)
            host, port, _ = address_of(info, client_endpoint)
            instance = SentinelNode(host, port, info.node_id, is_own or info.up, sentinel_port)
            if number == leader:
                master = instance
            else:
                others.append(instance)
        return master, others

    def leader_changed(self) -> None:
        """Publish +switch-master if the master's address has changed."""
        master, _ = self.instances(self.client_endpoint("127.0.0.1"))
        if master is None:
            return
        now = master.host, master.port
        last, self._last_master = self._last_master, now
        if last is None or last == now:
            return
        message = b"%b %b %d %b %d" % (
            self.name,
            last[0].encode(),
            last[1],
            now[0].encode(),
            now[1],
        )
        for session in list(self.sessions):
            session.publish(SWITCH, message)

    def answer(self, argv: list[bytes], client_endpoint: ClientEndpoint) -> Reply:
        """Answer a SENTINEL command, with the addresses that suit `client_endpoint`.

        Raises:
            CommandError: there is no such subcommand or master.
        """
        if len(argv) < 2:
            raise WrongArity(b"sentinel")
        subcommand, names = argv[1].upper(), argv[2:]
        master, others = self.instances(client_endpoint)
        if subcommand == b"MASTERS":
            return [] if master is None else [self._master(master, others)]
        if subcommand == b"MYID":
            return _id_of(self.node)
        if subcommand == b"IS-MASTER-DOWN-BY-ADDR":
            return [int(master is None), b"*", 0]
        if subcommand == b"GET-MASTER-ADDR-BY-NAME" and len(names) == 1:
            if names[0] != self.name or master is None:
                return NULL_ARRAY
            return [master.host.encode(), b"%d" % master.port]
        if subcommand not in (b"MASTER", b"REPLICAS", b"SLAVES", b"SENTINELS", b"CKQUORUM"):
            raise CommandError(b"ERR unknown subcommand '%b'. Try SENTINEL HELP." % argv[1][:128])
        if len(names) != 1:
            raise WrongArity(b"sentinel|" + subcommand.lower())
        if names[0] != self.name:
            raise CommandError(_NO_MASTER)
        if subcommand == b"MASTER":
            if master is None:
                raise CommandError(_NO_MASTER)
            return self._master(master, others)
        if subcommand in (b"REPLICAS", b"SLAVES"):
            return [self._replica(instance, master) for instance in others]
        peers = [*others, *([] if master is None else [master])]
        peers = [instance for instance in peers if instance.node_id != _id_of(self.node).decode()]
        if subcommand == b"SENTINELS":
            return [_sentinel_fields(instance) for instance in peers if instance.sentinel_port]
        return self._quorum(1 + sum([instance.up for instance in peers]), 1 + len(peers))

    @staticmethod
    def _quorum(up: int, nodes: int) -> Reply:
        if up > nodes // 2:
            return f"OK {up} usable Sentinels. Quorum and failover authorization can be reached"
        raise CommandError(
            b"NOQUORUM %d usable Sentinels. Not enough available Sentinels to reach the majority "
            b"and authorize a failover" % up
        )

    def _master(self, master: SentinelNode, others: list[SentinelNode]) -> Reply:
        nodes = 1 + len(others)
        sentinels = [instance for instance in (master, *others) if instance.sentinel_port]
        return _fields(master, self.name.decode(), "master") | {
            b"config-epoch": b"%d" % self._term(),
            b"num-slaves": b"%d" % len(others),
            b"num-other-sentinels": b"%d" % max(len(sentinels) - 1, 0),
            b"quorum": b"%d" % (nodes // 2 + 1),
            b"failover-timeout": b"180000",
            b"parallel-syncs": b"1",
        }

    def _term(self) -> int:
        cluster = self.node.cluster
        return 0 if cluster is None else cluster.view.terms[0]

    def _replica(self, instance: SentinelNode, master: SentinelNode | None) -> Reply:
        return _fields(instance, f"{instance.host}:{instance.port}", "slave") | {
            b"master-link-down-time": b"0",
            b"master-link-status": b"ok" if instance.up and master is not None else b"err",
            b"master-host": b"?" if master is None else master.host.encode(),
            b"master-port": b"0" if master is None else b"%d" % master.port,
            b"slave-priority": b"100",
            b"slave-repl-offset": b"0",
            b"replica-announced": b"1",
        }


class SentinelSession:
    """One client connection on `sentinel-port`; implements the asyncio protocol interface."""

    def __init__(self, sentinel: Sentinel) -> None:
        self._sentinel = sentinel
        self._parser = RequestParser(REQUEST_BYTES_MAX)
        self._transport: Any = None
        self._resp = 2
        self._client_endpoint = ClientEndpoint("")
        self._channels: set[bytes] = set()
        self._patterns: dict[bytes, Matcher] = {}

    def connection_made(self, transport: Any) -> None:
        """Accept the client, unless protected mode refuses it."""
        self._transport = transport
        self._client_endpoint = self._sentinel.client_endpoint(local_address(transport)[0])
        if self._sentinel.node.protected_mode_refuses(
            is_loopback_client(remote_address(transport)[0])
        ):
            transport.write(encode(CommandError(PROTECTED_MODE_ERROR), 2))
            transport.close()
            return
        self._sentinel.sessions.add(self)

    def data_received(self, data: bytes) -> None:
        """Parse and answer the received commands."""
        for argvs, _ in self._parser.feed(data):
            for argv in argvs:
                try:
                    reply = self._answer(argv)
                except CommandError as error:
                    reply = error
                for one in reply if isinstance(reply, _Replies) else [reply]:
                    self._write(encode(one, self._resp))
        if self._parser.error is not None:
            self._write(encode(self._parser.error, self._resp))
            self._transport.close()

    def eof_received(self) -> None:
        """Let the transport close when the client stops sending."""

    def pause_writing(self) -> None:
        """Do nothing: `_write` checks the size of the output buffer itself."""

    def resume_writing(self) -> None:
        """Do nothing; see `pause_writing`."""

    def connection_lost(self, error: Exception | None) -> None:
        """Unregister the session."""
        self._sentinel.sessions.discard(self)

    def close_if_subscribed(self) -> None:
        """Close the connection if the client has any subscription."""
        if self._channels or self._patterns:
            self._transport.close()

    def publish(self, channel: bytes, message: bytes) -> None:
        """Send a message, if the client has subscribed to the channel."""
        if channel in self._channels:
            self._write(encode(Push([b"message", channel, message]), self._resp))
        for pattern, matches in self._patterns.items():
            if matches(channel):
                self._write(encode(Push([b"pmessage", pattern, channel, message]), self._resp))

    def _write(self, data: bytes) -> None:
        if self._transport.get_write_buffer_size() > UNREAD_BYTES_MAX:
            self._transport.abort()
        else:
            self._transport.write(data)

    # --- commands ----------------------------------------------------------------------------

    def _answer(self, argv: list[bytes]) -> Reply:
        name = argv[0].upper()
        if name == b"SENTINEL":
            return self._sentinel.answer(argv, self._client_endpoint)
        if name == b"PING":
            return argv[1] if len(argv) > 1 else "PONG"
        if name in (b"SUBSCRIBE", b"PSUBSCRIBE", b"UNSUBSCRIBE", b"PUNSUBSCRIBE"):
            return self._subscribe(name, argv[1:])
        if name == b"INFO":
            return self._info().encode()
        if name == b"ROLE":
            return [b"sentinel", [self._sentinel.name]]
        if name == b"HELLO":
            return self._hello(argv)
        if name in (b"AUTH", b"CLIENT", b"SELECT"):  # clients send them before anything else
            return OK
        if name == b"QUIT":
            self._transport.write(encode(OK, self._resp))
            self._transport.close()
            return _Replies()
        raise unknown_command(argv)

    def _hello(self, argv: list[bytes]) -> Reply:
        if len(argv) > 1:
            if argv[1] not in (b"2", b"3"):
                raise CommandError(b"NOPROTO unsupported protocol version")
            self._resp = int(argv[1])
        return {
            b"server": b"redis",
            b"version": REDIS_VERSION.encode(),
            b"proto": self._resp,
            b"id": id(self) & 0xFFFFFF,
            b"mode": b"sentinel",
            b"modules": [],
        }

    def _subscribe(self, name: bytes, channels: list[bytes]) -> Reply:
        unsubscribes, by_pattern = b"UNSUB" in name, name[:1] == b"P"
        known: Any = self._patterns if by_pattern else self._channels
        if not (unsubscribes or channels):
            raise WrongArity(name.lower())
        replies = _Replies()
        wanted: list[bytes | None] = [*(channels or known)]
        for channel in wanted or [None]:
            if channel is not None and unsubscribes:
                if by_pattern:
                    self._patterns.pop(channel, None)
                else:
                    self._channels.discard(channel)
            elif channel is not None and by_pattern:
                self._patterns[channel] = matcher(channel)
            elif channel is not None:
                self._channels.add(channel)
            count = len(self._channels) + len(self._patterns)
            replies.append(Push([name.lower(), channel, count]))
        return replies

    def _info(self) -> str:
        master, others = self._sentinel.instances(self._client_endpoint)
        address = ":0" if master is None else f"{master.host}:{master.port}"
        status = "ok" if master is not None else "odown"
        lines = [
            "# Server",
            f"redis_version:{REDIS_VERSION}",
            "redis_mode:sentinel",
            "",
            "# Sentinel",
            "sentinel_masters:1",
            "sentinel_tilt:0",
            f"master0:name={self._sentinel.name.decode()},status={status},address={address},"
            f"slaves={len(others)},sentinels={1 + len(others)}",
            "",
        ]
        return "\r\n".join(lines)


class _Replies(list[Reply]):
    """Any number of separate replies to one command."""


def _id_of(node: Node) -> bytes:
    return (node.run_id if node.cluster is None else node.cluster.view.own.node_id).encode()


def _fields(instance: SentinelNode, name: str, role: str) -> dict[bytes, bytes]:
    flags = role if instance.up else f"{role},s_down,disconnected"
    return {
        b"name": name.encode(),
        b"ip": instance.host.encode(),
        b"port": b"%d" % instance.port,
        b"runid": instance.node_id.encode(),
        b"flags": flags.encode(),
        b"link-pending-commands": b"0",
        b"link-refcount": b"1",
        b"last-ping-sent": b"0",
        b"last-ok-ping-reply": b"0",
        b"last-ping-reply": b"0",
        b"down-after-milliseconds": b"1000",
        b"info-refresh": b"0",
        b"role-reported": role.encode(),
        b"role-reported-time": b"0",
    }


def _sentinel_fields(instance: SentinelNode) -> dict[bytes, bytes]:
    fields = _fields(instance, instance.node_id, "sentinel")
    for field in (b"info-refresh", b"role-reported", b"role-reported-time"):
        del fields[field]
    return fields | {
        b"port": b"%d" % instance.sentinel_port,
        b"last-hello-message": b"0",
        b"voted-leader": b"?",
        b"voted-leader-epoch": b"0",
    }
