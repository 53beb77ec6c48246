"""Ends a user's old logins at the nodes that CLIENT KILL USER could not reach.

The log notes each such node and user, among the shared options. When that node sees the note, it
closes the user's clients whose password has been removed. It spares the others, which may have
connected after the command.
"""

from collections.abc import Callable
from typing import Final

from respkv.data.acl.user import digest_of, hash_of
from respkv.data.keyspace.cluster_wide.settings import MISSED_KILL
from respkv.data.wire.reply import OK, Reply
from respkv.server.node.cluster_service import SettingsChange
from respkv.server.node.node import Node

_NOTE: Final = MISSED_KILL + b"%d-%b"  # a node's number, and the digest of a user's name


class MissedKills:
    """Commits this node's notes, and follows those that name it."""

    def __init__(
        self, node: Node, own_number: int, change: Callable[[SettingsChange], None]
    ) -> None:
        self._node = node
        self._own_number = own_number
        self._change = change
        self._notes: dict[bytes, None] = {}  # not submitted yet
        self._is_submitting = False
        node.settings.on_adopted = self._follow

    def note(self, nodes: list[int], user: bytes) -> None:
        """Have these nodes end the user's old logins when they return."""
        self._notes.update(dict.fromkeys([_note(number, user) for number in nodes]))
        self.tick()

    def tick(self) -> None:
        """Submit the notes, until they are committed."""
        if not self._notes or self._is_submitting:
            return
        notes, self._notes, self._is_submitting = self._notes, {}, True

        def done(reply: Reply) -> None:
            self._is_submitting = False
            if reply is not OK:
                self._notes |= notes

        names = [each.decode() for each in notes]
        self._change(SettingsChange(lambda: self._node.settings.reset_command(names), done))

    def _follow(self, version_before: int) -> None:
        changed_at = self._node.settings.state.changed_at
        new = {name for name, version in changed_at.items() if version > version_before}
        if any([name.startswith(_NOTE % (self._own_number, b"")) for name in new]):
            self._node.users.end_old_logins(lambda user: _note(self._own_number, user) in new)


def _note(number: int, user: bytes) -> bytes:
    return _NOTE % (number, digest_of(hash_of(user)))
