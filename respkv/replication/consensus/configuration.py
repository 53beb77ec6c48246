"""Raft membership: the voters and learners of a group (thesis, chapter 4)."""

import json

from respkv.base.entry import CONFIGURATION, Entry


class Configuration:
    """An immutable Raft configuration; `replacements` is a string that is opaque to Raft.

    A non-empty `outgoing` marks a joint configuration (thesis 4.3). Every decision then needs both
    a majority of `voters` and a majority of `outgoing`, the previous voters.
    """

    def __init__(
        self,
        voters: list[int],
        learners: list[int],
        replacements: str = "",
        outgoing: list[int] | None = None,
        origin: list[int] | None = None,
    ) -> None:
        self.voters = voters
        self.learners = learners
        self.replacements = replacements
        self.outgoing = outgoing or []
        self.origin = origin or []  # term and index of another group's entry that created this one

    def electorates(self) -> list[list[int]]:
        """Return the voter sets that must each reach a majority: two during joint consensus."""
        return [self.voters, self.outgoing] if self.outgoing else [self.voters]

    def all_voters(self) -> list[int]:
        """Return the incoming and outgoing voters, without duplicates."""
        return list(dict.fromkeys([*self.voters, *self.outgoing]))

    def encode(self) -> bytes:
        """Return the configuration as the payload of an entry."""
        fields: dict[str, list[int] | str] = {
            "voters": self.voters,
            "learners": self.learners,
            "replacements": self.replacements,
        }
        if self.outgoing:
            fields["outgoing"] = self.outgoing
        if self.origin:
            fields["origin"] = self.origin
        return json.dumps(fields, separators=(",", ":")).encode()

    def may_become(self, other: Configuration) -> bool:
        """Return whether a single entry may safely replace this configuration with `other`.

        If only one voter joins or leaves, any old and any new majority intersect (thesis 4.1).
        Larger changes must pass through a joint configuration (thesis 4.3).
        """
        if set(other.all_voters()) & set(other.learners):
            return False
        if self.outgoing:
            return other.voters == self.voters and not other.outgoing
        if other.outgoing:
            return other.outgoing == self.voters
        return len(set(self.voters) ^ set(other.voters)) <= 1

    def __repr__(self) -> str:
        outgoing = f" outgoing {self.outgoing}" if self.outgoing else ""
        return f"voters {self.voters}{outgoing} learners {self.learners}"


def decode_configuration(payload: bytes) -> Configuration:
    """Decode the payload of a CONFIGURATION entry.

    Raises:
        ValueError: the payload is not a configuration.
    """
    try:
        fields = json.loads(payload)
        voters = [int(number) for number in fields["voters"]]
        learners = [int(number) for number in fields["learners"]]
        outgoing = [int(number) for number in fields.get("outgoing", [])]
        origin = [int(number) for number in fields.get("origin", [])]
        return Configuration(voters, learners, str(fields["replacements"]), outgoing, origin)
    except (KeyError, TypeError) as error:
        raise ValueError(f"not a configuration: {error!r}") from None


class ConfigurationHistory:
    """The configuration at the log's base index, and every later one in the log."""

    def __init__(self, base_index: int, base: Configuration, entries: list[Entry]) -> None:
        self._known: list[tuple[int, Configuration]] = [(base_index, base)]
        for entry in entries:
            if entry.kind == CONFIGURATION:
                self.append(entry)

    @property
    def latest(self) -> Configuration:
        """The last configuration in the log; it takes effect as soon as it is appended."""
        return self._known[-1][1]

    @property
    def latest_index(self) -> int:
        """Index of the entry that holds the latest configuration."""
        return self._known[-1][0]

    def at(self, index: int) -> Configuration:
        """Return the configuration in effect at `index`, which must not precede the log's base."""
        for first, configuration in reversed(self._known):
            if first <= index:
                return configuration
        return self._known[0][1]

    def members_since(self, index: int) -> list[int]:
        """Return the voters and learners of the configuration at `index`, and of all later ones."""
        later = [self.at(index), *[each for first, each in self._known if first > index]]
        return sorted({member for each in later for member in each.all_voters() + each.learners})

    def append(self, entry: Entry) -> None:
        """Add the configuration of a newly appended CONFIGURATION entry."""
        self._known.append((entry.index, decode_configuration(entry.payload)))

    def truncate(self, index: int) -> bool:
        """Drop configurations of entries from `index` on; return whether the latest has changed."""
        count = len(self._known)
        while self._known[-1][0] >= index:
            self._known.pop()
        return len(self._known) < count

    def compact(self, index: int) -> None:
        """Drop the configurations that were superseded at or before `index`."""
        while len(self._known) > 1 and self._known[1][0] <= index:
            del self._known[0]

    def restart(self, index: int, configuration: Configuration, last_index: int) -> None:
        """Restart from a snapshot's configuration, retaining later ones up to `last_index`."""
        later = [known for known in self._known if index < known[0] <= last_index]
        self._known = [(index, configuration), *later]
