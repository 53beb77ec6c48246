"""Finds the ACL user of a request. The nodes check passwords and permissions, not this process.

A node closes this process's connections when their login ends, so an open connection proves a
login. While no node answers, the last verdict holds: operators need the dashboard most then.
"""

import asyncio
import contextlib
from collections import OrderedDict
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from redis.exceptions import ResponseError

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.http.backend.client import Nodes
from respkv.tools.http.backend.connection import ANONYMOUS, DEFAULT_USER, Login, Word
from respkv.tools.http.backend.sessions import Sessions
from respkv.tools.http.backend.topology import Topology
from respkv.tools.http.credentials import Credentials
from respkv.tools.http.problems import Problem, Unauthorized, is_denial, unavailable

LOGINS_MAX: Final = 1_000  # that keep connections open
FIRST_CHECK_SECONDS: Final = 5.0
RECHECK_SECONDS: Final = 1.0  # if there is a verdict to fall back on
SWEEP_SECONDS: Final = 1.0  # between two searches for logins that have ended


class Attempt(NamedTuple):
    """The ways to read the credentials of a request."""

    named: Sequence[Login] = ()  # as a user other than `default`
    passwords: Sequence[bytes] = ()  # as a password of `default`
    is_token: bool = False  # the user name may be just the start of a password with a colon


class Users:
    """The clients of the logins that the nodes have accepted."""

    def __init__(self, topology: Topology, credentials: Credentials, sessions: Sessions) -> None:
        self._topology = topology
        self._credentials = credentials
        self._clients: OrderedDict[Login, Nodes] = OrderedDict()  # least recently used first
        self._is_open = True  # `default` needed no password when a node last said so
        self._sessions = sessions
        self._sweeping = asyncio.create_task(self._sweep())

    async def is_unprotected(self) -> bool:
        """Return whether requests need no password."""
        return self._is_open and not self._credentials.hashes and bool(await self._anonymous())

    async def identify(self, attempt: Attempt) -> Nodes:
        """Return the client of the user that an attempt proves.

        While `default` needs no password, an unknown name stands for that user.

        Raises:
            Problem: the credentials are wrong (401), or no node can check them (503).
        """
        if attempt.named:
            found = self._connected(attempt.named) or await self._named(attempt)
        else:
            found = await self._default(attempt.passwords)
        if found is None:
            raise Unauthorized()
        return found

    async def log_in(self, login: Login) -> Nodes:
        """Return the client of exactly this user; raises as `identify` does."""
        if login.user == DEFAULT_USER:
            passwords = [login.password] if login.password else []
            return await self.identify(Attempt(passwords=passwords))
        found = self._connected([login]) or await self._verified([login])
        if found is None:
            raise Unauthorized()
        return found

    async def require(self, nodes: Nodes, rule: str, *argv: Word) -> Any:
        """Check that a user has the ACL `rule`, by running a harmless command that needs it.

        Returns its reply, or None if no node answers.

        Raises:
            Problem: the login has ended (401), the rule is missing (403), or nobody knows (503).
        """
        reply, verdict = None, nodes.permitted.get(rule)
        is_default = nodes.login.user == DEFAULT_USER
        if verdict is None and is_default and not self._topology.monitor.has_used_other_user:
            verdict = True  # all that the process knows, it has read as this user
        try:
            (reply,) = await self._ask(nodes, [argv], verdict is not None)
            verdict = not (isinstance(reply, ResponseError) and is_denial(reply))
            nodes.permitted[rule] = verdict
            if not self._topology.partitions:  # so that other nodes can answer if this one fails
                with contextlib.suppress(ResponseError):
                    await asyncio.wait_for(self._topology.refresh(nodes.pool), RECHECK_SECONDS)
        except OSError:
            if verdict is None:
                raise unavailable("No node is reachable to check the user's permissions") from None
        if not verdict:
            raise _missing(rule)
        return reply

    async def require_overview(self, nodes: Nodes) -> None:
        """Check that a user could collect the overview itself; raises as `require` does."""
        info = await self.require(nodes, "+info", "INFO", "respkv")
        rule = "+cluster|nodes"
        if not isinstance(info, bytes):
            if nodes.permitted.get(rule) is False:
                raise _missing(rule)
        elif int(parse_info(info.decode(errors="replace")).get("nodes", 1)) > 1:
            await self.require(nodes, rule, "RESPKV.CLUSTER", "NODES")

    def drop_logged_out(self) -> None:
        """Stop using the logins whose last session has ended or expired."""
        for login in self._sessions.pop_ended():
            if nodes := self._clients.pop(login, None):
                nodes.pool.close()

    def close(self) -> None:
        """Close all connections."""
        self._sweeping.cancel()
        for nodes in self._clients.values():
            nodes.pool.close()

    async def _sweep(self) -> None:
        """Recheck logins whose connections have closed, or an outage would revive ended ones."""
        while True:
            await asyncio.sleep(SWEEP_SECONDS)
            self.drop_logged_out()
            with contextlib.suppress(OSError):
                for nodes in list(self._clients.values()):
                    if not (nodes.pool.is_connected or nodes.pool.is_closed):
                        with contextlib.suppress(Unauthorized):
                            await self._ask(nodes, [], has_verdict=True)

    def _forget(self, nodes: Nodes) -> None:
        """Drop a login that a node has rejected."""
        if nodes.login in self._clients:
            self._sessions.end_all(nodes.login)
        if nodes.login == ANONYMOUS:
            self._is_open = False
        self._clients.pop(nodes.login, nodes).pool.close()

    async def _named(self, attempt: Attempt) -> Nodes | None:
        """Try the likely reading first, because each wrong one appears in ACL LOG."""
        default = None
        credentials = self._credentials
        if (
            any(map(credentials.knows, attempt.passwords))
            or (attempt.is_token and not credentials.hashes)
            or await self._anonymous()
        ):
            default = await self._default(attempt.passwords)
        if default is None:
            return await self._verified(attempt.named)
        if default.login != ANONYMOUS:  # the whole token is a password of `default`
            return default
        try:
            (user,) = await self._ask(default, [("ACL", "GETUSER", attempt.named[0].user)], False)
        except OSError:
            return await self._verified(attempt.named)
        if user is None:
            return default
        found = await self._verified(attempt.named)
        return (found or default) if isinstance(user, ResponseError) else found

    async def _default(self, passwords: Sequence[bytes]) -> Nodes | None:
        credentials = self._credentials
        logins = [Login(DEFAULT_USER, password) for password in passwords]
        if found := self._connected(logins):
            return found
        if known := [login for login in logins if credentials.knows(login.password)]:
            return await self._verified(known, is_trusted=True)
        if credentials.hashes and not logins:
            return None
        if anonymous := await self._anonymous():  # the node would accept any password
            return None if credentials.hashes else anonymous
        try:
            return await self._verified(logins)
        except Problem:
            if credentials.hashes:  # no node answers, so only these count
                return None
            raise

    async def _anonymous(self) -> Nodes | None:
        """Return the client of `default` if that user needs no password."""
        try:
            found = self._connected([ANONYMOUS]) or await self._verified([ANONYMOUS], self._is_open)
        except Problem:  # no node answers, and the last one that did asked for a password
            return None
        self._is_open = found is not None
        return found

    def _connected(self, logins: Sequence[Login]) -> Nodes | None:
        for login in logins:
            nodes = self._clients.get(login)
            if nodes is not None and nodes.pool.is_connected:
                self._clients.move_to_end(login)
                return nodes
        return None

    async def _verified(self, logins: Sequence[Login], is_trusted: bool = False) -> Nodes | None:
        """Return the client of the first login that a node accepts.

        If no node answers, a login passes if it `is_trusted`, or has been accepted before.
        """
        for login in sorted(logins, key=lambda each: each not in self._clients):
            nodes = self._clients.get(login) or Nodes(self._topology, login)
            has_verdict = is_trusted or login in self._clients
            try:
                await self._ask(nodes, [], has_verdict)
            except Unauthorized:
                continue
            except OSError:
                if not has_verdict:
                    raise unavailable("No node is reachable to check the password") from None
            if nodes.pool.is_closed:  # it was dropped meanwhile, so this request is its last
                return nodes
            kept = self._clients.setdefault(login, nodes)
            if kept is not nodes:  # a concurrent request was faster
                nodes.pool.close()
            if len(self._clients) > LOGINS_MAX:
                self._clients.popitem(last=False)[1].pool.close()
            return kept
        return None

    async def _ask(
        self, nodes: Nodes, commands: Sequence[Sequence[Word]], has_verdict: bool
    ) -> list[Any]:
        """Send commands to the first node that answers; raises as `Pool.exchange` does."""
        tried = set()
        while (address := self._topology.default_node) not in tried:
            tried.add(address)
            try:
                async with asyncio.timeout(RECHECK_SECONDS if has_verdict else FIRST_CHECK_SECONDS):
                    return await nodes.pool.exchange(address, commands)
            except Unauthorized:
                self._forget(nodes)
                raise
            except OSError:
                await self._topology.avoid(address)
        raise ConnectionError("no node is reachable")


def _missing(rule: str) -> Problem:
    return Problem(403, f"NOPERM this route needs the ACL rule {rule}, which the user lacks")
