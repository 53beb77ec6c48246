"""Users and what they may do, as every replica keeps them.

An item is a user's name, a space, and the user's rules as ACL LIST shows them. What the rules mean is
known in `respkv/acl`. The item without a name tells of the files that users were in.
"""

from respkv.keyspace.cluster_wide.versioned import ALL, DROP, Everywhere


class Users(Everywhere):
    """The rules of each user by name; `default` is missing until somebody changes it."""

    def __init__(self) -> None:
        super().__init__(b"U")
        self.rules: dict[bytes, bytes] = {}
        self.loads = 0  # how often a file has replaced them
        self.files: list[bytes] = []  # digests of those loaded or saved, the latest last

    def has_had(self, digest: bytes, is_edited: bool) -> bool:
        """Return whether a start with this file leaves the users as they are.

        An edit that goes back to an earlier text is an edit too, unless another node was first.
        """
        return digest in (self.files[-1:] if is_edited else self.files)

    def files_with(self, digest: bytes, is_loaded: bool) -> bytes:
        """Return the item that makes a file the latest."""
        others = [each for each in self.files if each != digest]
        return _files_item(self.loads + is_loaded, [*others, digest])

    def _take(self, action: bytes, items: list[bytes]) -> None:
        if action == DROP:
            for name in items:
                self.rules.pop(name, None)
            return
        if action == ALL:
            self.rules = {}
        for item in items:
            name, _, rules = item.partition(b" ")
            if name:
                self.rules[name] = rules
            else:
                loads, *self.files = rules.split()
                self.loads = int(loads)

    def pack(self) -> list[bytes]:
        """Return all users packed."""
        items = [name + b" " + rules for name, rules in self.rules.items()]
        return [*items, _files_item(self.loads, self.files)] if self.files else items


def _files_item(loads: int, files: list[bytes]) -> bytes:
    return b" %d %b" % (loads, b" ".join(files))
