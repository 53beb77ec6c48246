"""The options that CONFIG SET has changed on all nodes, as replicated state.

An item is an option's name, a space, the version that last changed the option, and `=` with the
value. An option that was reset has no `=`. The value of `requirepass` is the password's hash.

The values never affect how an entry is applied: each node copies them into its configuration.
"""

from typing import Final

from respkv.data.keyspace.cluster_wide.versioned import ALL, VersionedState

# Actions of RESPKV.CONFIGURE: CONFIG SET, a start with an edited configuration, and a reset.
SET: Final = b"SET"
EDIT: Final = b"EDIT"
RESET: Final = b"RESET"

# These items are no options.
REMOVED: Final = b"removed-passwords"  # the digests of the passwords that CONFIG SET has replaced
MISSED_KILL: Final = b"missed-kill-"  # and a node and a user; see `coordination/missed_kills.py`


class Settings(VersionedState):
    """The values by option name, and the version at which each option was last set or reset."""

    def __init__(self) -> None:
        super().__init__(b"G")
        self.values: dict[bytes, bytes] = {}
        self.changed_at: dict[bytes, int] = {}

    def copy(self) -> Settings:
        """Return a copy that later changes do not affect."""
        copy = Settings()
        copy.change(self.version, ALL, self.pack())
        return copy

    def _apply(self, action: bytes, items: list[bytes]) -> None:
        if action == ALL:
            self.values, self.changed_at = {}, {}
        for item in items:
            head, equals, value = item.partition(b"=")
            name, _, version = head.partition(b" ")
            self.changed_at[name] = int(version)
            if equals:
                self.values[name] = value
            else:
                self.values.pop(name, None)

    def pack(self) -> list[bytes]:
        return [
            setting_item(name, version, self.values.get(name))
            for name, version in self.changed_at.items()
        ]


def setting_item(name: bytes, version: int, value: bytes | None) -> bytes:
    """Return the item that sets an option at this version, or resets it if `value` is None."""
    head = b"%b %d" % (name, version)
    return head if value is None else head + b"=" + value
