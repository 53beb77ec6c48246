"""Asks the nodes about themselves on behalf of the HTTP process, rather than of one request."""

import asyncio
import ssl
import time
from collections.abc import Sequence
from typing import Any, Final

from redis.exceptions import ResponseError

from respkv.tools.http.backend.connection import DEFAULT_USER, Login, Pool, Word
from respkv.tools.http.backend.node_finder import NodeFinder
from respkv.tools.http.credentials import Credentials
from respkv.tools.http.problems import Unauthorized, is_denial
from respkv.tools.remote.slot_map import Address

LOGIN_SECONDS: Final = 0.3  # half the time that a load balancer gives a readiness check
BORROWED_MAX: Final = 8
DENIED_SECONDS: Final = 10.0  # for which a denied command is not tried again with the same login


class Monitor:
    """Uses the process's own login, or that of a recent caller if its own is not permitted.

    That keeps monitoring and routing working while `default` is disabled. A route must check the
    caller's own permissions before it shows a reply.
    """

    def __init__(
        self,
        host: str,
        port: int,
        credentials: Credentials,
        tls: ssl.SSLContext | None,
        own: Pool | None = None,
        others: Sequence[Address] = (),
    ) -> None:
        """`own` replaces the connections as `default`, whose password is in `credentials`.

        `others` are further nodes at which to look for the deployment.
        """
        self.host = host
        self.port = port
        self.tls = tls  # None: plain TCP
        self.finder = NodeFinder([(host, port), *others], tls)
        self.has_used_other_user = False  # so it may know more than `default` may see
        self._was_rejected = False
        self._credentials = credentials
        self._own, self._is_default = own or Pool(None, tls), own is None
        self._rejected: Pool | None = None  # the own pool, once a node has rejected its login
        self._borrowed: list[Pool] = []  # newest first
        self._denied: dict[tuple[Pool, Address, Word], tuple[float, str]] = {}  # until, and why

    def borrow(self, pool: Pool) -> None:
        """Use a caller's connections until they are closed, where the own login is refused."""
        others = [each for each in self._borrowed if each is not pool]
        self._borrowed = [pool, *others][:BORROWED_MAX]
        self._denied = {key: value for key, value in self._denied.items() if key[0] is not pool}

    async def ask(self, address: Address, *argv: Word, also: Pool | None = None) -> Any:
        """Run a read-only command with the first login that may. `also` is one more to try.

        Raises:
            OSError, ResponseError: the node is unreachable, or refuses.
        """
        now = time.monotonic()
        self._denied = {key: value for key, value in self._denied.items() if value[0] > now}
        self._borrowed = [each for each in self._borrowed if not each.is_closed]
        own = self._own_pool()
        pools = [own, *self._borrowed, *([also] if also else [])]
        # Each attempt with a rejected login would show among the node's errors.
        for pool in sorted(pools, key=lambda each: each is self._rejected):
            key = (pool, address, argv[0])
            if key in self._denied:
                reason = self._denied[key][1]
                continue
            try:
                reply = await pool.call(address, *argv)
            except Unauthorized:
                self._rejected = own if pool is own else self._rejected
                reason = "NOPERM the node rejected the password that `respkv http` uses"
                self._borrowed = [each for each in self._borrowed if each is not pool]
            except ResponseError as error:
                if not is_denial(error):
                    raise
                reason = str(error)
            else:
                if pool.login is not None and pool.login.user != DEFAULT_USER:
                    self.has_used_other_user = True
                return reply
            self._denied[key] = (now + DENIED_SECONDS, reason)
        raise ResponseError(reason)

    async def try_node(self, seconds: float, host: str, port: int, *argv: Word) -> Any:
        """Return the reply of `ask`, or None on an error or after `seconds`."""
        try:
            async with asyncio.timeout(seconds):
                return await self.ask((host, port), *argv)
        except OSError, ResponseError:
            return None

    async def has_wrong_password(self, address: Address) -> bool:
        """Return whether the process was given a password that a node rejects.

        A pause or a connection limit can hold up the login. The previous answer then stands.
        """
        if not self._credentials.login:
            return False
        try:
            async with asyncio.timeout(LOGIN_SECONDS):
                await self._own_pool().exchange(address, [])
            self._was_rejected = False
        except Unauthorized:
            self._was_rejected = True
        except OSError:
            pass
        return self._was_rejected

    def close(self) -> None:
        """Close the process's own connections."""
        self._own.close()
        self.finder.close()

    def _own_pool(self) -> Pool:
        login = Login(DEFAULT_USER, self._credentials.login)
        if self._is_default and login != self._own.login:
            self._own.close()
            self._own = Pool(login, self.tls)
        return self._own
