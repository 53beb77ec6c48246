"""`respkv cli --pipe`: sends the commands of the input without waiting for their replies."""

import os
import select
import socket
import ssl
import sys
from collections.abc import Iterator
from contextlib import suppress
from io import BufferedReader
from typing import Final, cast

from hiredis import ReplyError

from respkv.cli.shell.input import PipeInput
from respkv.server.network.reply_reader import CHUNK_BYTES, UNFINISHED, ReplyReader
from respkv.tools.admin.formatting import plural
from respkv.tools.remote.client import Unreachable, pack_command

_NOT_READY: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Pipe:
    """One transfer. It reads while it sends, because a server pauses a client that does not."""

    def __init__(self, connection: socket.socket, timeout: float) -> None:
        self._connection = connection
        self._timeout = timeout or None  # in seconds; it applies once all input is sent
        self._input = PipeInput(cast(BufferedReader, sys.stdin.buffer))
        self._reader = ReplyReader(0)
        self._marker = os.urandom(20).hex().encode()
        self._replies = self._errors = 0
        self._is_finished = False

    def run(self) -> int:
        """Return 1 if a command has failed.

        Raises:
            ErrorReply: the input is malformed. The commands before that place have run.
            Unreachable: not all replies have arrived.
        """
        self._connection.setblocking(False)
        try:
            for requests in self._requests():
                self._send(requests)
            print("All data transferred. Waiting for the last reply...", flush=True)
            while not self._is_finished:
                if not select.select([self._connection], [], [], self._timeout)[0]:
                    raise TimeoutError(f"no reply for {self._timeout:g} s (--pipe-timeout)")
                self._receive()
            print("Last reply received from server.")
        except (OSError, EOFError, ValueError) as error:
            reason = "the server closed the connection" if type(error) is EOFError else str(error)
            raise Unreachable(
                f"the transfer has ended early: {reason}; the server has answered "
                f"{plural(self._replies, 'command')}, and the later ones may or may not have run"
            ) from None
        finally:
            print(f"errors: {self._errors}, replies: {self._replies}")
        self._input.check_complete(self._errors)
        return int(self._errors > 0)

    def _requests(self) -> Iterator[bytes]:
        """Yield only whole commands: the marker would otherwise complete a truncated value."""
        yield from self._input
        discard = [(b"DISCARD",)] * self._input.is_in_transaction
        # QUIT ends the wait if the server refuses ECHO, as it does without a password.
        yield b"".join(map(pack_command, [*discard, (b"ECHO", self._marker), (b"QUIT",)]))

    def _send(self, requests: bytes) -> None:
        rest = memoryview(requests)
        while rest:
            select.select([self._connection], [self._connection], [])
            self._receive()
            with suppress(*_NOT_READY):
                rest = rest[self._connection.send(rest[:CHUNK_BYTES]) :]

    def _receive(self) -> None:
        """Count the replies that have arrived, and print their errors."""
        with suppress(*_NOT_READY):
            while not self._is_finished:
                if (reply := self._reader.next_reply()) is UNFINISHED:
                    self._reader.feed(self._connection.recv(CHUNK_BYTES))
                elif reply == self._marker:
                    self._is_finished = True
                else:
                    self._replies += 1
                    for each in reply if isinstance(reply, list) else [reply]:
                        if isinstance(each, ReplyError):
                            self._errors += 1
                            print(each, file=sys.stderr)
