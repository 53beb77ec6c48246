"""The state of a connection that a move must restore at another node. Only replies change it."""

from typing import Final

from respkv.data.wire.run import Argv
from respkv.proxy.calls import SETTINGS, UNKNOWN, Call
from respkv.proxy.frames import ERROR, PUSH, items_of, text_of

_MESSAGES: Final = (b"\r\n$7\r\nmessage\r\n", b"\r\n$8\r\npmessage\r\n", b"\r\n$8\r\nsmessage\r\n")
_CONFIRMATION: Final = b"subscribe\r\n"
_KEPT_BY_RESET: Final = (b"CLIENT|SETINFO", b"CLIENT|CAPA")
_BREAKS_TRANSACTION: Final = [b"GET"]  # is refused, in place of a command that was


class SessionState:
    """One connection's login, settings, subscriptions and open transaction."""

    def __init__(self) -> None:
        self.library = b""
        self.library_version = b""
        self.is_logged_in = False  # certainly; the default user may need no password
        self.is_resp3 = False
        self.may_read_stale = False  # a node without a quorum may answer its reads
        self.transaction: list[Call] | None = None  # MULTI, and the queued calls
        self.has_queued_effect = False  # of one of those
        self.has_lost_watch = False
        self.subscriptions: dict[bytes, dict[bytes, None]] = {}  # by subscribing command
        self.caching: Argv = []  # CLIENT CACHING, until the command that it applies to
        self.scripts: set[bytes] = set()  # digests; only at a standalone server
        self._is_watching = False
        self._login: Argv = []
        self._name = b""
        self._settings: dict[tuple[bytes, ...], Argv] = {}  # by what a later command replaces

    @property
    def is_tracking(self) -> bool:
        """Whether the client caches replies until it gets their invalidations."""
        return self.is_resp3 and any([key[0] == b"CLIENT|TRACKING" for key in self._settings])

    @property
    def null_array(self) -> bytes:
        """The reply to a blocking call that has timed out."""
        return b"_\r\n" if self.is_resp3 else b"*-1\r\n"

    def is_unsolicited(self, frame: bytes) -> bool:
        """Return whether a frame is a message or an invalidation, and so answers no command."""
        if frame[0] == PUSH:
            return _CONFIRMATION not in frame[:24]
        return bool(self.subscriptions) and not self.is_resp3 and frame.startswith(_MESSAGES, 2)

    def settings(self) -> list[Argv]:
        """Return the commands that give a new connection the login and the settings."""
        requests = [self._login] if self._login else []
        if self.is_resp3 or self._name:  # HELLO needs no permission, unlike CLIENT SETNAME
            name = [b"SETNAME", self._name] if self._name else []
            requests.append([b"HELLO", b"3" if self.is_resp3 else b"2", *name])
        return requests + list(self._settings.values())

    def take_replay(self) -> list[Argv]:
        """Return the commands that restore the rest. Their replies open the transaction again."""
        requests = [[kind, *names] for kind, names in self.subscriptions.items()]
        requests += [self.caching] if self.caching else []
        requests += [call.argv for call in self.transaction or []]
        self.transaction, self.caching, self.subscriptions = None, [], {}
        return requests

    def note_lost_connection(self) -> None:
        """Record that no node watches the client's keys any more."""
        self.has_lost_watch = self.has_lost_watch or self._is_watching

    def note_confirmation(self, call: Call, frame: bytes) -> bool:
        """Record one reply to SUBSCRIBE or a relative; return whether it is the call's last."""
        kind, name = call.name.replace(b"UN", b""), text_of(items_of(frame)[1])
        names = self.subscriptions.setdefault(kind, {})
        if kind == call.name:
            names[name] = None
        else:
            names.pop(name, None)
        if not names:
            del self.subscriptions[kind]
        if len(call.argv) == 1:
            return not names
        del call.argv[1]  # only the others are sent again
        return len(call.argv) == 1

    def note_reply(self, call: Call, frame: bytes) -> None:
        """Record the effect of a command."""
        name, is_ok = call.name, frame[0] != ERROR
        if self.transaction is not None:
            if name == b"EXEC" or (name == b"DISCARD" and is_ok):
                self.transaction, self.caching = None, []
                self._unwatch()
            else:
                self.has_queued_effect = self.has_queued_effect or call.has_effect
                self.transaction.append(call if is_ok else Call(_BREAKS_TRANSACTION, 0.0))
            return
        if name == b"MULTI" and is_ok:
            self.transaction, self.has_queued_effect, self.is_logged_in = [call], False, True
            return
        self.caching = []
        if name == b"CLIENT|SETINFO" and len(call.argv) == 4:  # even without the permission
            self._note_library(call.argv[2].upper(), call.argv[3])
        if not is_ok:
            return
        if name != b"CLIENT|CAPA" and call.kind != UNKNOWN:  # those may need no login
            self.is_logged_in = True
        if name == b"WATCH":
            self._is_watching = True
        elif name == b"UNWATCH":
            self._unwatch()
        elif name in SETTINGS:
            self._note_setting(name, call.argv)
            self.may_read_stale = (b"READONLY",) in self._settings

    def _unwatch(self) -> None:
        self._is_watching = self.has_lost_watch = False

    def _note_library(self, attribute: bytes, value: bytes) -> None:
        if attribute == b"LIB-NAME":
            self.library = value
        elif attribute == b"LIB-VER":
            self.library_version = value

    def _note_setting(self, name: bytes, argv: Argv) -> None:
        settings = self._settings
        if name == b"AUTH":
            self._login = argv
        elif name == b"HELLO":
            self._note_hello(argv)
        elif name == b"RESET":
            self._login, self._name, self.subscriptions = [], b"", {}
            self.is_logged_in = self.is_resp3 = False
            self._unwatch()
            self._settings = {key: settings[key] for key in settings if key[0] in _KEPT_BY_RESET}
        elif name == b"CLIENT|SETNAME":
            self._name = argv[2]
        elif name == b"CLIENT|CACHING":
            self.caching = argv
        elif name == b"READWRITE":
            settings.pop((b"READONLY",), None)
        elif name == b"CLIENT|TRACKING" and argv[2].upper() == b"OFF":
            self._settings = {key: settings[key] for key in settings if key[0] != name}
        elif name == b"CLIENT|TRACKING":  # each call adds its prefixes
            settings.pop((name, *argv), None)
            settings[(name, *argv)] = argv
        elif name == b"CLIENT|CAPA":
            for each in {b"redirect", b"stop-notice", b"remote"} & {at.lower() for at in argv}:
                settings[name, each] = [*argv[:2], each]
        else:
            settings[(name, argv[2].upper()) if name == b"CLIENT|SETINFO" else (name,)] = argv

    def _note_hello(self, argv: Argv) -> None:
        if len(argv) > 1:
            self.is_resp3 = argv[1] == b"3"
        at = 2
        while at < len(argv):
            if argv[at].upper() == b"AUTH":
                self._login, at = argv[at : at + 3], at + 3
            else:
                self._name, at = argv[at + 1], at + 2
