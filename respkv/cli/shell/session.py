"""The shell's connection: redirects, reconnection, and the state that a new connection needs.

A command is sent again only after a redirect, which proves that it has not run. The shell
itself hides the replies that CLIENT REPLY turns off, because it needs their redirects and errors.
"""

import socket
import ssl
import sys
import time
from collections.abc import Callable
from io import BufferedReader
from itertools import filterfalse
from typing import Final

from respkv.cli.shell.replies import Reply, read_reply
from respkv.tools.remote.client import ErrorReply, Unreachable, pack_command
from respkv.tools.remote.router import RETRY_SECONDS
from respkv.tools.remote.slot_map import Address, Member, parse_members, parse_moved
from respkv.tools.remote.target import Target

FAILOVER_SECONDS: Final = 10.0
STREAMING: Final = (b"SUBSCRIBE", b"PSUBSCRIBE", b"SSUBSCRIBE", b"MONITOR")
_UNSUBSCRIBING: Final = (b"UNSUBSCRIBE", b"PUNSUBSCRIBE", b"SUNSUBSCRIBE")
_FOR_ONE_NODE: Final = (b"SHUTDOWN", b"CONFIG", b"DEBUG", b"CLUSTER", b"FAILOVER", b"REPLICAOF")
_SETTINGS: Final = (b"AUTH", b"HELLO", b"SELECT", b"READONLY", b"READWRITE")
_REPLICATING: Final = (b"SYNC", b"PSYNC", b"REPLCONF")  # these may get no reply, or one without end
_REPLIES_ON: Final = [b"CLIENT", b"REPLY", b"ON"]
_END: Final = "respkv-cli-end"  # an unknown command, whose error quotes it in every state

Argv = list[bytes]


def _reply_mode(argv: Argv) -> bytes:
    """Return the argument of a valid CLIENT REPLY; empty for any other command."""
    words = [word.upper() for word in argv] if len(argv) == 3 else []
    return (
        words[2] if words[:2] == _REPLIES_ON[:2] and words[2] in (b"ON", b"OFF", b"SKIP") else b""
    )


def _is_confirmation(reply: Reply) -> bool:
    items = reply.items
    return len(items) == 3 and items[0].text.endswith(b"subscribe") and items[2].kind == b":"


class Session:
    """Runs commands. Its methods raise `Unreachable` or `ErrorReply` if they get no reply."""

    def __init__(self, target: Target, db: int, is_resp3: bool, finds_peers: bool) -> None:
        self.address: Address = target.host, target.port
        self.db = db
        self.queued: list[Argv] | None = None  # since MULTI; a refused command is an empty list
        self._is_watching = False
        self._reply_mode = b"ON"
        self._target = target
        self._seed = self.address
        self._finds_peers = finds_peers
        self._members: list[Member] = []
        self._settings = [[b"HELLO", b"3"]] * is_resp3 + [[b"SELECT", b"%d" % db]] * bool(db)
        self._socket: socket.socket
        self._stream: BufferedReader
        self._open(self.address, None)

    @property
    def name(self) -> str:
        """The current node's address."""
        return "{}:{}".format(*self.address)

    @property
    def connection(self) -> socket.socket:
        """The socket, for a caller that runs no further command through this session."""
        return self._socket

    def run(self, argv: Argv, show: Callable[[Reply], object]) -> Reply:
        """Run a command, show all that the server sends, and return the last reply."""
        name, mode = argv[0].upper(), _reply_mode(argv)
        if name in _REPLICATING:
            raise ErrorReply(
                "not sent: that command is for replicas; respkv export writes an RDB file"
            )
        is_hidden = (mode if mode and self.queued is None else self._reply_mode) != b"ON"
        if self._reply_mode == b"SKIP":
            self._reply_mode = b"ON"
        while True:
            self._ensure_open(name)
            is_streaming = False
            try:
                reply = self._route(_REPLIES_ON if mode else argv, show)
                if name == b"EXEC" and reply.items:
                    reply = self._complete_exec(reply)
                if not is_hidden or name in (b"RESET", *STREAMING, *_UNSUBSCRIBING):
                    show(reply)
                elif reply.error:
                    print(f"(error) {reply.error}", file=sys.stderr)
                is_streaming = name in STREAMING and self.queued is None and not reply.error
                for _ in argv[2:] if name in _UNSUBSCRIBING and reply.items else ():
                    show(self._exchange())
                while is_streaming:
                    show(reply := self._exchange())
                    if reply.items and reply.items[0].text == b"sunsubscribe":
                        raise Unreachable("the channel has moved")
                self._record(argv, reply)
                return reply
            except (Unreachable, KeyboardInterrupt) as error:
                self.close()
                if name in (b"EXEC", b"DISCARD"):
                    self._end_transaction()
                elif name == b"MULTI":
                    self.queued = []
                elif name == b"WATCH":
                    self._is_watching = True
                if isinstance(error, KeyboardInterrupt):
                    raise
                if name == b"SHUTDOWN":  # its success has no reply
                    return Reply(b"_")
                if not is_streaming:
                    raise Unreachable(f"{error}; the command may or may not have run") from None
                print(f"{error}; messages may be missed while reconnecting", file=sys.stderr)
                time.sleep(RETRY_SECONDS)

    def close(self) -> None:
        """Close the connection. The next command opens another one."""
        self._stream.close()
        self._socket.close()

    def _exchange(self, *argv: bytes) -> Reply:
        """Send a command, if one is given, and return the next reply."""
        try:
            if argv:
                self._socket.sendall(pack_command(argv))
            return read_reply(self._stream)
        except (OSError, ValueError, RecursionError) as error:
            raise Unreachable(f"no reply from {self.name}: {error}") from None

    def _route(self, argv: Argv, show: Callable[[Reply], object]) -> Reply:
        for redirects in range(int(FAILOVER_SECONDS / RETRY_SECONDS)):
            reply = self._exchange(*argv)
            while reply.kind == b">" and not reply.items[0].text.endswith(b"subscribe"):
                show(reply)
                reply = self._exchange()
            if not self._may_follow(argv, reply):
                break
            time.sleep(RETRY_SECONDS if redirects else 0)
            self._reconnect(parse_moved(reply.error, self.address[0])[1])
            if reply.error.startswith("ASK "):
                self._exchange(b"ASKING")
            if self.queued is not None and (error := self._exchange(b"MULTI").error):
                raise Unreachable(error)
        return reply

    def _complete_exec(self, reply: Reply) -> Reply:
        """EXEC announces one reply for each command, but a subscription has one for each channel."""
        names = {each[0].upper() for each in self.queued or () if each}
        if names.isdisjoint(STREAMING + _UNSUBSCRIBING):
            return reply
        items = [*reply.items, self._exchange(_END.encode())]
        while _END not in items[-1].error:
            items.append(self._exchange())
        if names.intersection(STREAMING):  # its messages would be taken for replies
            self.close()
            print("to read messages, enter that command outside a transaction", file=sys.stderr)
        return reply._replace(items=tuple(items[:-1]))

    def _may_follow(self, argv: Argv, reply: Reply) -> bool:
        if not reply.error.startswith(("MOVED ", "ASK ")) or self.queued or self._is_watching:
            return False
        if self.queued is None and argv[0].upper().startswith((b"EVAL", b"FCALL")):
            return self._exchange(b"EXISTS", *argv[3:4]) == reply  # a script can return any error
        return True

    def _record(self, argv: Argv, reply: Reply) -> None:
        """Track what a command has done to the connection."""
        name, queued = argv[0].upper(), self.queued
        if name == b"RESET" and not reply.error:
            self._end_transaction()
            self._target, self._settings, self.db = self._without_login(), [], 0
            self._reply_mode = b"ON"
        elif queued is not None:
            if name == b"EXEC" or (name == b"DISCARD" and not reply.error):
                self._end_transaction()
                sent = [at for at in queued if at and not at[0].upper().endswith(b"SUBSCRIBE")]
                for each in zip(sent, filterfalse(_is_confirmation, reply.items), strict=False):
                    self._record(*each)
            else:
                queued.append([] if reply.error else argv)
        elif reply.error:
            return
        elif name == b"MULTI":
            self.queued = []
        elif mode := _reply_mode(argv):
            if mode == b"ON" or self._reply_mode != b"OFF":
                self._reply_mode = mode
        elif name in (b"WATCH", b"UNWATCH"):
            self._is_watching = name == b"WATCH"
        elif name in _SETTINGS or b" ".join(argv[:2]).upper() == b"CLIENT SETNAME":
            self._settings = [each for each in self._settings if each != argv] + [argv]
            words = [word.upper() for word in argv]
            if name == b"SELECT":
                self.db = int(argv[1])
            elif b"AUTH" in words[:-1]:  # it replaces the earlier login, which may be revoked
                at = words.index(b"AUTH")
                others = [each for each in self._settings if each[0].upper() != b"AUTH"]
                self._target, self._settings = self._without_login(), [argv[at : at + 3], *others]
                self._find_peers()

    def _without_login(self) -> Target:
        return Target(*self._seed, "", tls=self._target.tls)

    def _end_transaction(self) -> None:
        self.queued, self._is_watching = None, False

    def _is_open(self) -> bool:
        """Detect a close before a command is sent, which would make its outcome unknown."""
        if self._stream.closed:
            return False
        self._socket.setblocking(False)
        try:
            if self._stream.peek(1):
                return True
            # Without TLS, `peek` also returns nothing on an idle connection, instead of raising.
            return not self._target.tls and bool(self._socket.recv(1, socket.MSG_PEEK))
        except OSError as error:
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        finally:
            self._socket.setblocking(True)

    def _ensure_open(self, name: bytes) -> None:
        if self._is_open():
            return
        self.close()
        if self.queued is not None or self._is_watching:
            if name in (b"EXEC", b"DISCARD", b"RESET"):
                self._end_transaction()
                raise Unreachable("the transaction was discarded, because its connection was lost")
            raise Unreachable("not sent: the transaction has lost its connection; enter DISCARD")
        before = self.name
        self._reconnect(self.address)
        print(f"reconnected to {self.name}", file=sys.stderr)
        if self.name != before and name in _FOR_ONE_NODE:
            raise Unreachable(f"not sent: the command was meant for {before}")

    def _reconnect(self, preferred: Address) -> None:
        self.close()
        deadline = time.monotonic() + FAILOVER_SECONDS
        peers = [each.address for each in self._members]
        while True:
            for address in dict.fromkeys([preferred, self._seed, *peers]):
                try:
                    return self._open(address, preferred)
                except Unreachable:
                    if time.monotonic() > deadline:
                        raise
            time.sleep(RETRY_SECONDS)

    def _open(self, address: Address, preferred: Address | None) -> None:
        """Connect, and restore the settings. `preferred` is None for the first connection."""
        target = self._target.peer(*address)
        with (target if preferred else target.with_timeout(FAILOVER_SECONDS)).connect() as client:
            try:
                client.call("PING")
            except ErrorReply as refusal:
                if str(refusal).startswith(("DENIED", "ERR max number")):
                    raise
                if preferred and str(refusal).startswith("LOADING"):
                    raise Unreachable(str(refusal)) from None
            self._socket = client.detach()
        self._stream = self._socket.makefile("rb")
        try:
            for argv in self._settings:
                if error := self._exchange(*argv).error:
                    raise ErrorReply(error)
            # Behind a tunnel, another server may be at the address that a member advertises.
            self._find_peers(must_be_known=address not in (preferred, self._seed))
        except BaseException:
            self.close()
            raise
        self._socket.settimeout(None)  # a command may block for any time
        self.address = address

    def _find_peers(self, must_be_known: bool = False) -> None:
        """Learn the nodes to turn to when this one fails."""
        if not self._finds_peers or self._stream.closed:
            return
        reply = self._exchange(b"RESPKV.CLUSTER", b"NODES")
        members = [] if reply.error else parse_members(reply.text.decode(), self.address[0])
        if must_be_known and {m.id for m in members}.isdisjoint([m.id for m in self._members]):
            raise Unreachable("no node of this deployment responds")
        # A node that was down, or has lost its data, may list too few, so none is ever dropped.
        self._members = [*{(m.id, m.address): m for m in [*members, *self._members]}.values()]
