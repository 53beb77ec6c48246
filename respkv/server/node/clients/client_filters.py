"""The filters of CLIENT LIST and CLIENT KILL, as in Valkey 9."""

from collections import deque
from collections.abc import Callable
from typing import Final

from respkv.base.errors import BadSyntax, CommandError, quoted
from respkv.data.commands.arguments import int64_or_none
from respkv.data.wire.run import Argv
from respkv.server.node.clients.client_info import flags_of
from respkv.server.node.clients.session import Session

Test = Callable[[Session], bool]

_NOT: Final = b"NOT-"
_TEXTS: Final[dict[bytes, Callable[[Session], bytes]]] = {
    b"ADDR": lambda client: client.peer.encode(),
    b"LADDR": lambda client: client.socket.local.encode(),
    b"IP": lambda client: client.host.encode(),
    b"NAME": lambda client: client.name,
    b"LIB-NAME": lambda client: client.library.name,
    b"LIB-VER": lambda client: client.library.version,
    b"USER": lambda client: client.login.user_name,
}
# The letters that a filter accepts, and those that a client has.
_LETTERS: Final[dict[bytes, tuple[bytes, Callable[[Session], str]]]] = {
    b"FLAGS": (b"OSMPxbtRBdcuAUreTIiEN", flags_of),
    b"CAPA": (b"r", lambda client: client.library.capabilities),
}
_TYPES: Final = (b"normal", b"pubsub", b"master", b"primary", b"replica", b"slave")
_NEGATABLE: Final = (*_TEXTS, *_LETTERS, b"ID", b"TYPE", b"DB")
_NAMES: Final = {b"SKIPME", b"MAXAGE", b"IDLE", *_NEGATABLE, *[_NOT + each for each in _NEGATABLE]}


class ClientFilters:
    """The filters of one call. A repeated filter replaces the earlier one, but IDs accumulate."""

    def __init__(self, argv: Argv, now: float, databases: int, users: list[bytes]) -> None:
        """Parse the filters.

        Raises:
            CommandError: a filter or its value is invalid.
        """
        self._now = now
        self._databases = databases
        self._users = users
        self._kills = self._skips_caller = argv[1].upper() == b"KILL"
        self._tests: dict[bytes, Test] = {}
        self._ids: dict[bytes, set[int]] = {}
        self._user = b""
        words = deque(argv[2:])
        while words:
            name = words.popleft().upper()
            if not words or name not in _NAMES:
                raise BadSyntax
            if name.removeprefix(_NOT) == b"ID":
                self._tests[name] = self._id_test(name, words)
            elif name != b"SKIPME":
                self._user = words[0] if name == b"USER" else self._user
                self._tests[name] = self._test(name, words.popleft())
            elif words[0].lower() in (b"yes", b"no"):
                self._skips_caller = words.popleft().lower() == b"yes"
            else:
                raise BadSyntax

    @property
    def whole_user(self) -> bytes:
        """The user whose clients all match; empty if there is another filter."""
        return self._user if len(self._tests) == 1 else b""

    def finds_all(self, count: int) -> bool:
        """Return whether these many clients are all that the filters could match on any node."""
        return (b"ADDR" in self._tests and count > 0) or 0 < len(self._ids.get(b"ID", ())) <= count

    def match(self, client: Session, caller: Session) -> bool:
        """Return whether a client passes all filters."""
        if client is caller and self._skips_caller:
            return False
        return not self._tests or all(
            test(client) != name.startswith(_NOT) for name, test in self._tests.items()
        )

    def _id_test(self, name: bytes, words: deque[bytes]) -> Test:
        """Consume the IDs up to the next filter."""
        ids = self._ids.setdefault(name, set())
        while words and not (ids and words[0].upper() in _NAMES):
            number = int64_or_none(words.popleft())
            if number is None and not self._kills:
                raise CommandError(b"ERR Invalid client ID")
            if number is None and ids:
                raise BadSyntax
            if number is None or (number < 1 and (self._kills or name != b"ID")):
                raise CommandError(b"ERR client-id should be greater than 0")
            ids.add(number)
        return lambda client: client.id in ids

    def _test(self, name: bytes, value: bytes) -> Test:
        """Return the test of a filter with one value, regardless of NOT-."""
        kind, now = name.removeprefix(_NOT), self._now
        if kind == b"USER" and value not in self._users:
            raise CommandError(b"ERR No such user '%b'" % quoted(value))
        if kind in _TEXTS:
            return lambda client: _TEXTS[kind](client) == value != b""
        if kind in _LETTERS:
            known, letters_of = _LETTERS[kind]
            if not set(value) <= set(known):
                where = b"provided" if name == kind else name
                message = b"ERR Unknown %b found in the %b filter: %b"
                raise CommandError(message % (kind.lower(), where, quoted(value)))
            return lambda client: set(value) <= set(letters_of(client).encode())
        if kind == b"TYPE":
            if value.lower() not in _TYPES:
                raise CommandError(b"ERR Unknown client type '%b'" % quoted(value))
            return lambda client: _type_of(client) == value.lower()
        if kind == b"DB":
            db, last = _integer(name, value), self._databases - 1
            if not 0 <= db <= last:
                raise CommandError(b"ERR %b number should be between 0 and %d" % (name, last))
            return lambda client: client.db == db
        seconds = _integer(name.lower(), value)
        if seconds < 1:
            raise CommandError(b"ERR %b should be greater than 0" % name.lower())
        if kind == b"IDLE":
            return lambda client: now - client.activity.last_input >= seconds
        return lambda client: now - client.activity.created >= seconds


def _type_of(client: Session) -> bytes:
    return b"normal" if client.subscriptions is None else b"pubsub"


def _integer(subject: bytes, value: bytes) -> int:
    number = int64_or_none(value)
    if number is None:
        raise CommandError(b"ERR %b is not an integer or out of range" % subject)
    return number
