"""Any server or cluster that speaks the Redis protocol, named by a URL."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import parse_qsl, unquote, urlsplit

from respkv.data.keyspace.slots import SLOTS
from respkv.replication.cluster.info_parser import parse_info, parse_info_value
from respkv.server.network.tls.client import client_context
from respkv.tools.admin.formatting import number_ranges
from respkv.tools.migration.errors import MigrationError, ServerUnavailable
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable
from respkv.tools.remote.indexes import Definitions, read_indexes
from respkv.tools.remote.refusals import is_login_refused, is_transient
from respkv.tools.remote.reloading_tls import ReloadingContext
from respkv.tools.remote.slot_map import Address, parse_slots
from respkv.tools.remote.target import Target

SOCKET_SECONDS: Final = 30.0
ALL_SLOTS: Final = b"\1" * SLOTS
# The names that redis-py gives these parameters of a URL
_TLS_FILES: Final = ("ssl_ca_certs", "ssl_ca_path", "ssl_certfile", "ssl_keyfile")
_TLS_PARAMETERS: Final = (*_TLS_FILES, "ssl_cert_reqs", "ssl_check_hostname")
_PARAMETERS: Final = ("db", "username", "password", "ssl", *_TLS_PARAMETERS)
# Prefixes of the parameters that only tune an application's client
_IGNORED: Final = (
    "socket_", "retry", "health_check_interval", "max_connections", "timeout", "protocol",
    "decode_responses", "encoding", "client_name", "lib_", "family",
)  # fmt: skip
_FALSE: Final = ("0", "f", "false", "n", "no")


@dataclass(frozen=True)
class Shard:
    """A master and its slots. A server without cluster mode is one shard with all slots."""

    address: Address
    slots: bytes  # a byte for each slot: 1 if the master serves it


def slot_ranges(slots: bytes) -> str:
    """Return a shard's slots as text, which identifies the shard across failovers."""
    return number_ranges([slot for slot in range(SLOTS) if slots[slot]])


class Server:
    """How to reach a server or any node of a cluster. Threads may share it."""

    def __init__(
        self, seed: Target, url: str = "", db: int | None = None, variable: str = ""
    ) -> None:
        self.name = f"{seed.host}:{seed.port}"
        self.url = url  # without the password and the database
        self.db = db  # that the URL names
        self.seed = seed
        self._variable = variable  # of the environment, that may hold the password
        self._known: list[Address] = [(seed.host, seed.port)]
        self._may_be_respkv = True  # until its INFO has shown otherwise

    def connect(self, address: Address, seconds: float = SOCKET_SECONDS) -> RespClient:
        """Return a connection with binary replies, which the caller must close.

        At respkv, its reads are linearizable. Other servers would only log a refused command.
        """
        node = self.seed.peer(*address).with_timeout(seconds)
        connect = node.connect_linearizable if self._may_be_respkv else node.connect
        with self.explaining():
            return connect(binary=True)

    def call(self, address: Address, *argv: str) -> Any:
        """Run a command on a new connection; raises like `explaining`."""
        with self.connect(address) as client, self.explaining():
            return client.call(*argv)

    def info(self, address: Address, section: str) -> dict[str, str]:
        """Return the fields of a section of INFO, which may be stale at a follower."""
        node = self.seed.peer(*address).with_timeout(SOCKET_SECONDS)
        with self.explaining(), node.connect(binary=True) as client:
            reply: Any = client.call("INFO", section)
        return parse_info(reply.decode(errors="replace"))

    def indexes(self, address: Address) -> Definitions | None:
        """Return the definitions of the search indexes; None if the server does not reveal them."""
        with self.connect(address) as client, self.explaining():
            return read_indexes(lambda *argv: client.pipeline([argv])[0])

    def has_absolute_deadlines(self, address: Address) -> bool:
        """Return whether it has PEXPIRETIME, and replicates no relative TTL: since Redis 7.0."""
        return int(self.info(address, "server").get("redis_version", "0").split(".")[0]) >= 7

    def shards(self) -> list[Shard]:
        """Return the current masters in the order of their slots, asking any known node."""
        failure = None
        for address in self._known:
            try:
                return self._shards_at(address)
            except ServerUnavailable as error:
                failure = failure or error
        assert failure is not None
        raise failure

    def _shards_at(self, asked: Address) -> list[Shard]:
        info = self.info(asked, "default")
        self._may_be_respkv = "respkv_version" in info
        if "sentinel_masters" in info:
            masters = [
                parse_info_value(text) for name, text in info.items() if name.startswith("master")
            ]
            known = "".join([f"; {each['name']} is redis://{each['address']}" for each in masters])
            raise MigrationError(f"{self.name} is a Sentinel: give the URL of the master{known}")
        if info.get("cluster_enabled") != "1":
            return [Shard(asked, ALL_SLOTS)]
        slots: dict[Address, bytearray] = {}
        for first, last, addresses in parse_slots(self.call(asked, "CLUSTER", "SLOTS"), asked[0]):
            served = slots.setdefault(addresses[0], bytearray(SLOTS))
            served[first : last + 1] = ALL_SLOTS[first : last + 1]
            self._known = list(dict.fromkeys(self._known + addresses))
        if sum([served.count(1) for served in slots.values()]) != SLOTS:
            raise ServerUnavailable(f"some slots of {self.name} have no master: repair the cluster")
        return [Shard(address, bytes(served)) for address, served in slots.items()]

    @contextmanager
    def explaining(self) -> Iterator[None]:
        """Turn a client's errors into ones that name this server.

        Raises:
            ServerUnavailable: a later attempt may succeed.
            MigrationError: the server has refused the login or a command.
        """
        try:
            yield
        except Unreachable as error:
            raise ServerUnavailable(f"{_with_url_advice(str(error))}. Check the URL") from None
        except ErrorReply as refusal:
            text = str(refusal).rstrip(".")
            if is_transient(refusal):
                raise ServerUnavailable(f"{self.name} is not ready ({text}): try again") from None
            if is_login_refused(refusal):
                raise MigrationError(
                    f"{self.name} refuses the login ({text}): check the user and the password, "
                    f"in redis://USER:PASSWORD@HOST:PORT or in {self._variable}"
                ) from None
            raise MigrationError(f"{self.name} refuses a command ({text})") from None


def server_at(url: str, password: str, variable: str) -> Server:
    """Parse `redis[s]://[[USER]:PASSWORD@]HOST[:PORT][/DB][?PARAMETERS]`, or just `HOST:PORT`.

    `password` is the value of `variable`, and is used if the URL has none.

    Raises:
        ValueError: the URL is invalid; the message does not quote it, as it may hold a password.
    """
    url = url.strip()
    if "sentinel" in url.rpartition("://")[0]:
        raise ValueError(
            "this is the URL of a Sentinel: give that of the master, redis://HOST:PORT"
        )
    try:
        parts = urlsplit(url if "://" in url else f"redis://{url}")
        query = dict(parse_qsl(parts.query))
        port, path = parts.port or 6379, query.get("db", parts.path.strip("/"))
        db = int(path) if path else None
        if parts.scheme not in ("redis", "rediss", "valkey", "valkeys") or not parts.hostname:
            raise ValueError
        parts.hostname.encode("idna")
    except ValueError:
        raise ValueError(
            "a URL has the form redis://USER:PASSWORD@HOST:PORT, or rediss:// for TLS; write "
            "special characters of a password as %XX"
        ) from None
    for name in query:
        if name not in _PARAMETERS and not name.startswith(_IGNORED):
            named = f" {name}" * ("@" not in parts.query)  # or it may be part of a password
            raise ValueError(
                f"remove the URL's unknown parameter{named}; known are {', '.join(_PARAMETERS)}"
            )
    has_tls = parts.scheme in ("rediss", "valkeys") or query.get("ssl", "no").lower() not in _FALSE
    if not has_tls and (misplaced := query.keys() & _TLS_PARAMETERS):
        raise ValueError(f"{min(misplaced)} requires a rediss:// URL")
    user = unquote(parts.username or "")
    password = unquote(parts.password or "") or query.get("password") or password
    if user and not password and parts.password is None:  # as redis-cli reads PASSWORD@HOST
        user, password = "", user
    location = f"{parts.username}:@" * bool(user) + parts.netloc.rpartition("@")[2]
    files = [query.get(name, "") for name in _TLS_FILES]
    tls = ReloadingContext(lambda: _tls_context(query), files) if has_tls else None
    seed = Target(parts.hostname, port, password, tls=tls, user=user or query.get("username", ""))
    kept = [
        each
        for each in parts.query.split("&")
        if not unquote(each).startswith(("password=", "db="))
    ]
    stored = parts._replace(netloc=location, path="", query="&".join(kept), fragment="")
    return Server(seed, stored.geturl(), db, variable)


def _tls_context(query: dict[str, str]) -> ssl.SSLContext:
    try:
        context = client_context(*[query.get(name, "") for name in _TLS_FILES])
    except OSError as error:
        raise ValueError(_with_url_advice(str(error))) from None
    required = query.get("ssl_cert_reqs", "required").lower().rpartition("cert_")[2]
    if required not in ("none", "optional", "required"):
        raise ValueError("ssl_cert_reqs must be none, optional or required")
    if "ssl_check_hostname" in query:
        context.check_hostname = query["ssl_check_hostname"].lower() not in _FALSE
    if required == "none":
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def time_ms_of(reply: Any) -> int:
    """Return a reply to TIME as Unix milliseconds."""
    return 1000 * int(reply[0]) + int(reply[1]) // 1000


def _with_url_advice(message: str) -> str:
    """Replace the TLS options in a message by their equivalents in a URL."""
    options = ("--cacertdir", "--cacert", "--cert", "--key", "add --tls", "omit --tls")
    in_url = ("ssl_ca_path", "ssl_ca_certs", *_TLS_FILES[2:], "use rediss://", "use redis://")
    for option, replacement in zip(options, in_url, strict=True):
        message = message.replace(option, replacement)
    return message
