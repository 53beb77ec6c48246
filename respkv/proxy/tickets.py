"""The client ids and sequences of RESPKV.ONCE."""

from respkv.proxy.host import Host


class Tickets:
    """Lends ids to batches, so that the nodes keep a record for each batch in flight, not client."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._free_ids: list[bytes] = []
        self._sequence = 0

    def take_id(self) -> bytes:
        """Return an id under which no command can still run."""
        return self._free_ids.pop() if self._free_ids else self._host.random_bytes(8).hex().encode()

    def release_id(self, client_id: bytes) -> None:
        """Take back an id whose request is answered or sealed."""
        self._free_ids.append(client_id)

    def tick(self) -> None:
        """Let the sequences follow the Unix time, and so stay above those that nodes forget."""
        self._sequence = max(self._sequence, self._host.unix_us())

    def next_sequence(self) -> bytes:
        """Return a sequence above all earlier ones."""
        self._sequence += 1
        return b"%d" % self._sequence

    def note_expired(self, error: bytes) -> None:
        """Go on above the sequence that ends ONCEEXPIRED: this host's clock is behind."""
        self._sequence = max(self._sequence, int(error.split()[-1]))
        self._free_ids.clear()
