"""The replica's side of Redis' replication protocol: PSYNC, the snapshot, and then the stream."""

import socket
import threading
import time
from contextlib import suppress
from typing import IO, Final

from respkv.replication.cluster.info_parser import parse_info, parse_info_value
from respkv.tools.backup.times import now_ms
from respkv.tools.migration.errors import MigrationError, ServerUnavailable
from respkv.tools.migration.files.rdb import Progress
from respkv.tools.migration.live.spool import Spool, no_space
from respkv.tools.migration.server import Server, time_ms_of
from respkv.tools.remote.client import ErrorReply, pack_command
from respkv.tools.remote.slot_map import Address

CHUNK_BYTES: Final = 256 << 10
LINE_BYTES_MAX: Final = 4_096
ACK_SECONDS: Final = 0.1
PROBE_SECONDS: Final = 0.5
UNCONFIRMED_MS_MAX: Final = 3_000  # beyond this, a source that does not answer counts as lag
SILENT_SECONDS_MAX: Final = 60  # as repl-timeout; a master sends PING every 10 s
BATCHING_SECONDS: Final = 0.002  # after a short read: else each write of the source costs a call

SCAN_LIMITS: Final = (
    "It is not a snapshot: it misses writes and deletions that happen after it has passed a key, "
    "and may miss keys that are created or renamed meanwhile. Stop the writers first"
)


class Link:
    """One connection to a master. All methods raise like `Server.explaining`.

    After `synchronize`, the stream begins behind `offset`. Its times are those of the source.
    """

    def __init__(self, server: Server, address: Address, client_name: str) -> None:
        self.replication_id = ""
        self.offset = 0
        self.received = 0  # the offset up to which the stream is spooled
        self.committed = 0  # set by the caller: the offset that the target has committed
        self.spool = Spool()
        self._server = server
        self._address = address
        self._confirmed_ms = 0  # all that the source had written by then is spooled
        self._name = "{}:{}".format(*address)
        self._clock_ahead_ms = 0
        self._buffer = b""
        self._is_closed = False
        self._receiver = threading.Thread(target=self._receive_stream, daemon=True)
        with server.connect(address) as client, server.explaining():
            # The user may lack these commands, and old servers lack some.
            with suppress(ErrorReply):
                asked_ms = now_ms()
                self._clock_ahead_ms = time_ms_of(client.call("TIME")) + 1 - asked_ms
            with suppress(ErrorReply):
                client.call("CLIENT", "SETNAME", client_name)
            with suppress(ErrorReply):
                client.call("REPLCONF", "capa", "eof", "capa", "psync2")
            with suppress(ErrorReply):  # otherwise Valkey writes a format without field deadlines
                client.call("REPLCONF", "version", "9.1.0")
            self._socket = client.detach()
        self._socket.settimeout(ACK_SECONDS)
        self._heard_at = time.monotonic()

    def now_ms(self) -> int:
        """Return the source's time, rounded up."""
        return now_ms() + self._clock_ahead_ms

    def synchronize(self, replication_id: str, offset: int) -> bool:
        """Ask for the stream behind an offset, or with no ID for all; return whether it continues.

        If not, the caller must `receive_snapshot`.
        """
        self._send(b"PSYNC", *((replication_id, offset + 1) if replication_id else ("?", -1)))
        line = self._line()
        word, *rest = line.split(" ")
        if word == "+CONTINUE":
            self.replication_id, self.offset = (rest or [replication_id])[0], offset
            self.committed = offset
            return True
        if word == "+FULLRESYNC" and len(rest) == 2 and rest[1].isdigit():
            self.replication_id, self.offset = rest[0], int(rest[1])
            if not self.offset:
                # FAILOVER would find this link up to date. WAIT adds a GETACK to the stream.
                with suppress(MigrationError):
                    self._server.call(self._address, "WAIT", "1000", "1")
            return False
        if word in ("-ERR", "-NOPERM"):
            raise MigrationError(
                f"{self._name} refuses PSYNC ({line[1:].strip()}). Allow PSYNC and REPLCONF, "
                f"import an RDB file, or add --scan for a one-time copy. {SCAN_LIMITS}"
            )
        with self._server.explaining():
            raise ErrorReply(line[1:])

    def receive_snapshot(self, file: IO[bytes], progressed: Progress) -> None:
        """Store the RDB file. It has a known size, or ends with a mark if the source is diskless."""
        line = self._line()
        mark = line[5:].encode() if line.startswith("$EOF:") else b""
        if not (mark or line[1:].isdigit()):
            raise MigrationError(f"{self._name} sends no snapshot ({line}): see its log")
        size, tail = 0, b""
        try:
            while tail != mark if mark else size < int(line[1:]):
                data, self._buffer = self._buffer or self._receive(), b""
                if mark:  # nothing follows the mark before the first acknowledgement
                    tail = (tail + data[-len(mark) :])[-len(mark) :]
                else:
                    left = int(line[1:]) - size
                    data, self._buffer = data[:left], data[left:]
                size += file.write(data)
                progressed(len(data))
            file.truncate(size - len(mark))
        except OSError as error:
            raise no_space(error) from None

    def start_stream(self) -> None:
        """Spool the stream from now on."""
        self.received, self._confirmed_ms = self.offset, self.now_ms()
        self._receiver.start()
        threading.Thread(target=self._probe, daemon=True).start()

    def unconfirmed_since_ms(self) -> int:
        """Return since when the source may have writes that have not arrived; 0 if it has none."""
        return self._confirmed_ms if self.now_ms() - self._confirmed_ms > UNCONFIRMED_MS_MAX else 0

    def _probe(self) -> None:
        """Poll the source's offset: a stream that is stuck looks like one that is idle."""
        asked_ms, offset = self._confirmed_ms, self.offset
        server = self._server
        while not self._is_closed:
            with (
                suppress(MigrationError),
                server.connect(self._address) as client,
                server.explaining(),
            ):
                while not self._is_closed:
                    time_ms = self.now_ms()
                    info = parse_info(client.pipeline([(b"INFO",)])[0].decode(errors="replace"))
                    if self.received >= offset and info.get("master_link_status") != "down":
                        self._confirmed_ms = asked_ms
                        asked_ms, offset = time_ms, int(info.get("master_repl_offset", 0))
                    if "shutdown_in_milliseconds" in info and self.received >= offset:
                        self.interrupt()  # it would wait for an acknowledgement
                    if _waits_to_promote_an_import(info):
                        client.call("FAILOVER", "ABORT")
                    time.sleep(PROBE_SECONDS)
            time.sleep(PROBE_SECONDS)

    def interrupt(self) -> None:
        """Make every wait for the source fail; any thread may call this."""
        self._is_closed = True

    def close(self) -> None:
        """Close the connection, and delete the spool."""
        self.interrupt()
        if self._receiver.is_alive():
            self._receiver.join()
        self._socket.close()
        self.spool.close()

    def _receive_stream(self) -> None:
        data, acknowledged_at = self._buffer, 0.0
        try:
            while True:
                if data:
                    self.spool.put(self.now_ms(), data)
                    self.received += len(data)
                if time.monotonic() - acknowledged_at >= ACK_SECONDS:
                    # With the true offset, WAIT would count this process, and FAILOVER promote it.
                    self._send(b"REPLCONF", b"ACK", 0)
                    acknowledged_at = time.monotonic()
                if len(data) < LINE_BYTES_MAX and type(self._socket) is socket.socket:
                    time.sleep(BATCHING_SECONDS)  # not with TLS, which returns single records
                data = self._receive()
        except MigrationError as error:
            self.spool.fail(error)

    def _line(self) -> str:
        """Return the next line. A master sends empty ones while it prepares the snapshot."""
        while True:
            self._buffer = self._buffer.lstrip(b"\n")
            line, found, rest = self._buffer.partition(b"\r\n")
            if found:
                self._buffer = rest
                return line.decode(errors="replace")
            if len(line) > LINE_BYTES_MAX:
                raise MigrationError(f"{self._name} is not a Redis server: check the URL")
            self._buffer += self._receive()

    def _send(self, *argv: bytes | str | int) -> None:
        try:
            self._socket.sendall(pack_command(argv))
        except OSError as error:
            raise self._lost(error) from None

    def _receive(self) -> bytes:
        """Return the next bytes, or none after ACK_SECONDS."""
        try:
            data = b"" if self._is_closed else self._socket.recv(CHUNK_BYTES)
        except OSError as error:
            is_recent = time.monotonic() - self._heard_at < SILENT_SECONDS_MAX
            if isinstance(error, TimeoutError) and is_recent:
                return b""
            raise self._lost(error) from None
        if not data:
            raise self._lost("closed")
        self._heard_at = time.monotonic()
        return data

    def _lost(self, cause: object) -> ServerUnavailable:
        return ServerUnavailable(f"the connection to {self._name} is lost: {cause}")


def _waits_to_promote_an_import(info: dict[str, str]) -> bool:
    """Without this link, the source would have refused FAILOVER. Now it holds all writes."""
    if info.get("master_failover_state") != "waiting-for-sync":
        return False
    replicas = [parse_info_value(text) for name, text in info.items() if name.startswith("slave")]
    return all(each.get("port", "0") == "0" for each in replicas)
