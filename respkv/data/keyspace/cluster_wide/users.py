"""ACL users as replicated state.

An item is a user name, a space, and the user's rules as ACL LIST shows them; `respkv.data.acl`
interprets the rules. The item with an empty name holds the history: the number of loads, and the
digests of removed passwords and of ACL files. Release 0.9.0 takes the former for old files, and so
keeps them too.
"""

from typing import Final

from respkv.data.keyspace.cluster_wide.versioned import ALL, DROP, VersionedState

_REMOVED: Final = b"!"  # before the digest of a password


class Users(VersionedState):
    """Each user's rules by name; `default` is absent until it is first changed."""

    def __init__(self) -> None:
        super().__init__(b"U")
        self.rules: dict[bytes, bytes] = {}
        self.loads = 0  # number of times an ACL file replaced the users
        self.files: list[bytes] = []  # digests of loaded or saved ACL files, newest last
        self.removed: list[bytes] = []  # digests of passwords that commands took from `default`

    def is_known_file(self, digest: bytes, is_edited: bool) -> bool:
        """Return whether startup should skip loading this ACL file because it is already known.

        An edit that reverts the file to earlier content must be loaded too, so an edited file is
        skipped only if it is the latest one: another node has already loaded it.
        """
        return digest in (self.files[-1:] if is_edited else self.files)

    def history(self, removed: list[bytes], file: bytes = b"", is_loaded: bool = False) -> bytes:
        """Return the history item with these removed passwords, and any `file` as the latest."""
        files = [*[each for each in self.files if each != file], *filter(None, [file])]
        words = [*[_REMOVED + each for each in removed], *files]
        return b" %d %b" % (self.loads + is_loaded, b" ".join(words))

    def copy(self) -> Users:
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
            self.rules, self.removed = {}, []
        for item in items:
            name, _, rules = item.partition(b" ")
            if name:
                self.rules[name] = rules
            else:
                loads, *words = rules.split()
                self.loads = int(loads)
                self.files = [each for each in words if not each.startswith(_REMOVED)]
                self.removed = [each[1:] for each in words if each.startswith(_REMOVED)]

    def pack(self) -> list[bytes]:
        items = [name + b" " + rules for name, rules in self.rules.items()]
        return [*items, self.history(self.removed)] if self.files or self.removed else items
