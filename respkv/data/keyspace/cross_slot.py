"""The requests that cluster mode would refuse, as `respkv cluster shard --dry-run` lists them."""

from typing import Final

KINDS_MAX: Final = 256  # of one hour; further ones count under their command alone
CLIENTS_MAX: Final = 5  # that are named for one kind
NAME_BYTES_MAX: Final = 200  # of a key or a client's name

Kind = tuple[str, bytes, bytes]  # the command, its script's SHA1 or function, and the user
ScriptFinding = tuple[str, bytes, list[bytes]]  # the command, the script, and keys of several slots


class Offences:
    """The requests of one kind."""

    def __init__(self) -> None:
        self.count = 0
        self.examples: dict[str, list[bytes]] = {}  # keys, by client; "" if that is unknown

    def needs_example(self, client: str) -> bool:
        """Return whether this is the first request of one of the first clients."""
        return client not in self.examples and len(self.examples) < CLIENTS_MAX

    def add_example(self, client: str, keys: list[bytes]) -> None:
        """Keep an example, if it is needed."""
        if self.needs_example(client):
            self.examples[client] = [key[:NAME_BYTES_MAX] for key in keys]


def offences_in(hour: dict[Kind, Offences], kind: Kind) -> Offences:
    """Return the record of a kind, which is added if it is new."""
    found = hour.get(kind)
    if found is None:
        found = hour.setdefault(kind if len(hour) < KINDS_MAX else (kind[0], b"", b""), Offences())
    return found


def client_text(name: bytes, host: str) -> str:
    """Describe a client without its port, which changes with each connection."""
    return f"{name[:NAME_BYTES_MAX].decode(errors='replace')} at {host}" if name else host
