"""Finds the values that a command selects, and changes them while keeping the document's size exact."""

from typing import Any, Final

from respkv.base.errors import CommandError, WrongType
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.modules.json.budget import Budget
from respkv.data.modules.json.paths import Location, Path
from respkv.data.modules.json.value import (
    BYTES_MAX,
    TOO_LARGE,
    Document,
    check_depth,
    print_json,
)

CHANGE_WORK: Final = 2
NO_KEY: Final = b"ERR could not perform this operation on a key that doesn't exist"
TYPE_NAMES: Final[dict[Any, bytes]] = {
    dict: b"object",
    list: b"array",
    str: b"string",
    int: b"integer",
    float: b"number",
    bool: b"boolean",
    type(None): b"null",
}


def find_document(keyspace: Keyspace, key: bytes) -> Document | None:
    """Return the document at a key, or None; raise WrongType for any other value."""
    value = keyspace.lookup(key)
    if value is None or isinstance(value, Document):
        return value
    raise WrongType


def require_document(keyspace: Keyspace, key: bytes) -> Document:
    """Like `find_document`, but an absent key is an error."""
    document = find_document(keyspace, key)
    if document is None:
        raise CommandError(NO_KEY)
    return document


class Editor:
    """One command's changes to a document. Call `check_room` first: no change can fail."""

    def __init__(self, document: Document, path: Path, budget: Budget | None = None) -> None:
        self.has_changed = False
        self._document = document
        self.tree: Any = document.holder()[0]  # this and `matches` may miss later changes
        self.budget = budget = budget or Budget()
        self.matches: dict[Location, Any] = dict(path.matches(self.tree, budget))
        budget.charge(CHANGE_WORK * len(self.matches))

    def outermost(self) -> list[Location]:
        """Return the matches that are not inside another, in an order in which they can be deleted."""
        found: list[Location] = []
        for location in sorted(self.matches):
            if not found or location[: len(found[-1])] != found[-1]:
                found.append(location)
        return found[::-1]

    def check_room(self, locations: list[Location], text: bytes, freed_bytes: int = 0) -> None:
        """Raise CommandError unless this text fits at each of the locations."""
        check_depth(text, max([len(location) for location in locations], default=0))
        if self._document.size + len(locations) * len(text) - freed_bytes > BYTES_MAX:
            raise CommandError(TOO_LARGE)
        if len(locations) > 1:  # each gets a copy
            values = len(text) - len(text.translate(None, b",[{"))
            self.budget.charge((len(locations) - 1) * (len(text) + 25 * values) // 100)

    def put(self, location: Location, value: Any) -> None:
        """Replace a value, or add a member to an object."""
        parent, at = self._parent_of(location)
        if isinstance(parent, list) or at in parent:
            self._grow(size_of(value) - size_of(parent[at]))
        else:
            self._grow(size_of(at) + 1 + size_of(value) + min(len(parent), 1))
        parent[at] = value

    def delete(self, location: Location) -> None:
        """Remove a member or an element."""
        parent, at = self._parent_of(location)
        name_bytes = size_of(at) + 1 if isinstance(parent, dict) else 0
        self._grow(-name_bytes - size_of(parent.pop(at)) - min(len(parent), 1))

    def splice(self, array: list[Any], start: int, end: int, items: list[Any]) -> None:
        """Replace a range of an array that `writable` has just returned."""
        removed, had_any = array[start:end], min(len(array), 1)
        if removed or items:
            array[start:end] = items
            # Each element takes its text and a comma, except that the last has no comma.
            growth = (size_of(items) - 1 if items else 0) - (size_of(removed) - 1 if removed else 0)
            self._grow(growth + had_any - min(len(array), 1))

    def writable(self, location: Location) -> Any:
        """Return the array or object at a location, which no copy of the document shares."""
        return self._document.writable((0, *location))

    def _parent_of(self, location: Location) -> tuple[Any, Any]:
        steps = (0, *location)
        return self._document.writable(steps[:-1]), steps[-1]

    def _grow(self, growth: int) -> None:
        self._document.changed(growth)
        self.has_changed = True


def size_of(value: Any) -> int:
    """Return the length of a value's text."""
    return len(print_json(value))
