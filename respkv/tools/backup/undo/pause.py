"""Pauses the clients' writes for a moment, so that an UNDO gets ahead of them."""

import time
from contextlib import suppress
from typing import Any, Final

from hiredis import ReplyError

from respkv.replication.cluster.info_parser import parse_info
from respkv.tools.remote.client import ErrorReply, RespClient, Unreachable, pack_command
from respkv.tools.remote.layout import target_status
from respkv.tools.remote.pipeline import replies_to
from respkv.tools.remote.refusals import is_transient
from respkv.tools.remote.router import Router

PAUSES_MS: Final = 900  # for one partition in all; below a second, as the node first drains writes
PAUSE_MS_MIN: Final = 100  # a shorter one would end before the log is read
_ROUNDING_SECONDS: Final = 0.005
_UNPAUSE: Final = ("CLIENT", "UNPAUSE")
# In replicated mode, a plain UNPAUSE waits for the other nodes, whose clients would then come first.
# In MULTI it covers one node. EXEC is a read, which waits too, unless a round has confirmed the
# replica since the chunk arrived; STATUS awaits such a round.
_LOCAL_UNPAUSE: Final = [("RESPKV.BACKUP", "STATUS"), ("MULTI",), _UNPAUSE, ("EXEC",)]
# Waits 20 ms for replicas that do not exist. The node collects the packets that arrive meanwhile,
# and runs them as one chunk. Otherwise it could run UNPAUSE before the whole UNDO has arrived.
_GATHER: Final = ("WAIT", 1_000_000, 20)


class Pause:
    """The pauses of one run. Each ends by itself, so nothing is left to do if the tool fails."""

    def __init__(self, router: Router) -> None:
        self._router = router
        self._is_replicated = target_status(router)["mode"] == "replicated"
        self._spent_ms: dict[int, int] = {}  # by partition
        self._partition = 0  # of the current pause
        self._client: RespClient | None = None  # of the node that has it
        self._began = self._ends_by = 0.0  # monotonic times

    def left_ms(self, partition: int) -> int:
        """Return for how long a partition may still be paused."""
        left_ms = PAUSES_MS - self._spent_ms.get(partition, 0)
        return left_ms if left_ms >= PAUSE_MS_MIN else 0

    def begin(self, partition: int, key: bytes) -> None:
        """Pause the node that serves a key of a partition, unless it is paused or unavailable."""
        self._partition, self._began, self._ends_by = partition, time.monotonic(), 0.0
        duration_ms = self.left_ms(partition)
        try:
            client = self._router.client(self._router.address_of(key))
            if not self._is_foreign(client):
                client.call("CLIENT", "PAUSE", str(duration_ms), "WRITE")
                self._client, self._ends_by = client, time.monotonic() + duration_ms / 1000
        except (ErrorReply, Unreachable) as error:
            if isinstance(error, ErrorReply) and not is_transient(error):
                raise
            self._router.close()

    def end_with(self, commands: list[tuple[bytes, bytes]]) -> list[Any]:
        """End the pause, and run commands before the writes that it has held; see `replies_to`."""
        client, self._client, replies = self._client, None, None
        try:
            if client is not None:
                replies = self._unpause(client, [command for _, command in commands])
        except ErrorReply, Unreachable:
            self._router.close()
        spent_ms = int(1000 * (time.monotonic() - self._began)) + 1
        self._spent_ms[self._partition] = self._spent_ms.get(self._partition, 0) + spent_ms
        if replies is None or any([isinstance(reply, ReplyError) for reply in replies]):
            return replies_to(self._router, commands)  # which never repeats the UNPAUSE
        return replies

    def _unpause(self, client: RespClient, commands: list[bytes]) -> list[Any] | None:
        """Return the commands' replies, or None if they were not sent."""
        if self._is_foreign(client, _GATHER):
            client.receive()
            return None
        prefix = _LOCAL_UNPAUSE if self._is_replicated else [_UNPAUSE]
        client.send(b"".join([*map(pack_command, prefix), *commands]))
        replies = [client.receive() for _ in [_GATHER, *prefix, *commands]]
        if self._is_replicated and not self._is_foreign(client):
            with suppress(ErrorReply):
                client.call(*_UNPAUSE)
        return replies[1 + len(prefix) :]

    def _is_foreign(self, client: RespClient, *then: tuple[object, ...]) -> bool:
        """Return whether the node has a pause that outlasts ours. UNPAUSE would end that too.

        The caller reads the replies to the commands in `then`.
        """
        asked = time.monotonic()
        client.send(b"".join(map(pack_command, [("INFO", "clients"), *then])))
        if isinstance(info := client.receive(), ReplyError):
            raise ErrorReply(str(info))
        left_ms = int(parse_info(info.decode())["paused_timeout_milliseconds"])
        return left_ms > 0 and asked + left_ms / 1000 > self._ends_by + _ROUNDING_SECONDS
