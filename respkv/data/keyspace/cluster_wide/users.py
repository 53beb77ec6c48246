"""ACL users as replicated state.

An item is a user name, a space, and the user's rules as ACL LIST shows them; `respkv.data.acl`
interprets the rules. The item with an empty name holds the history of ACL files.
"""

from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, VersionedState


class Users(VersionedState):
    """Each user's rules by name; `default` is absent until it is first changed."""

    def __init__(self) -> None:
        super().__init__(b"U")
        self.rules: dict[bytes, bytes] = {}
        self.loads = 0  # number of times an ACL file replaced the users
        self.files: list[bytes] = []  # digests of loaded or saved ACL files, newest last

    def is_known_file(self, digest: bytes, is_edited: bool) -> bool:
        """Return whether startup should skip loading this ACL file because it is already known.

        An edit that reverts the file to earlier content must be loaded too, so an edited file is
        skipped only if it is the latest one: another node has already loaded it.
        """
        return digest in (self.files[-1:] if is_edited else self.files)

    def files_with(self, digest: bytes, is_loaded: bool) -> bytes:
        """Return the history item that records `digest` as the latest ACL file."""
        others = [each for each in self.files if each != digest]
        return _files_item(self.loads + is_loaded, [*others, digest])

    def copy(self) -> "Users":
        """Return a copy that later changes do not affect."""
        copy = Users()
        copy.change(self.version, ALL, self.pack())
        return copy

    def _apply(self, action: bytes, items: list[bytes]) -> None:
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
        items = [name + b" " + rules for name, rules in self.rules.items()]
        return [*items, _files_item(self.loads, self.files)] if self.files else items


def _files_item(loads: int, files: list[bytes]) -> bytes:
    return b" %d %b" % (loads, b" ".join(files))
