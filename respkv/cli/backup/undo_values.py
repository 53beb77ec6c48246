"""Shows the present and the resulting value of each key in a dry run of `--replay`."""

import json
from typing import Any, Final

import hiredis

from respkv.data.keyspace.rdb.hashes import ExpiringHash
from respkv.data.keyspace.type_table.table import TYPES
from respkv.data.keyspace.types.field_deadlines import NEVER
from respkv.data.wire.reply import encode
from respkv.tools.admin.formatting import SHOWN_BYTES, plural, shown
from respkv.tools.backup.key_state import KeyState
from respkv.tools.backup.times import format_deadline
from respkv.tools.backup.undo.shadow import Shadow
from respkv.tools.backup.undo.trace import Key
from respkv.tools.http.codec.values import text_or_base64

Fields = dict[str, Any]
_SLOT: Final = (0, b"")  # of the shadow, in which a value is read


class Values:
    """Collects an object for each key if `are_whole`, and otherwise a line. It must be closed."""

    def __init__(self, are_whole: bool) -> None:
        self._are_whole = are_whole
        self._shadow = Shadow()
        self._by_key: dict[Key, Any] = {}

    def add(self, key: Key, present: KeyState, result: KeyState) -> None:
        """Add a key."""
        (db, name), one, other = key, self._fields(present), self._fields(result)
        if self._are_whole:
            fields = {"db": db, "key": text_or_base64(name), "present": one, "result": other}
            self._by_key[key] = fields
        else:
            place = f" in database {db}" if db else ""
            texts = _shortened(present, one, other), _shortened(result, other, one)
            self._by_key[key] = f"  {shown(name)}{place}: {' -> '.join(texts)}"

    def listed(self) -> list[Any]:
        """Return the objects or lines, by database and key."""
        return [self._by_key[key] for key in sorted(self._by_key)]

    def close(self) -> None:
        """Delete the temporary files."""
        self._shadow.close()

    def _fields(self, state: KeyState) -> Fields | None:
        if not state.payload:
            return None
        kind, content = state.neutral()
        fields = {
            "type": kind,
            "value": text_or_base64(content) if kind == "string" else self._read(kind, state),
            "expires": format_deadline(state.deadline_ms) if state.deadline_ms else None,
        }
        if isinstance(content, ExpiringHash):
            fields["expiring_fields"] = [
                {"field": text_or_base64(field), "expires": format_deadline(deadline_ms)}
                for field, _, deadline_ms in content.entries()
                if deadline_ms != NEVER
            ]
        return fields

    def _read(self, kind: str, state: KeyState) -> Any:
        """Return a container as the REST API does, but a JSON document as its text."""
        name, *arguments = [str(word).encode() for word in TYPES[kind].read_command]
        self._shadow.put(_SLOT, state)
        reader = hiredis.Reader()
        reader.feed(encode(self._shadow.run(_SLOT, [name, b"", *arguments]), 2))
        reply = reader.gets()
        value = TYPES[kind].as_json(reply if isinstance(reply, list) else [reply], text_or_base64)
        return value.decode() if isinstance(value, bytes) else value


def _shortened(state: KeyState, fields: Fields | None, other: Fields | None) -> str:
    """Return a value in one line. A long one leaves out the elements that the other has too."""
    if fields is None:
        return "absent"
    if fields["type"] == "string":
        text = shown(state.neutral()[1])
    else:
        value = fields["value"]
        text = json.dumps(value)
        if len(text) > SHOWN_BYTES and other and fields["type"] in ("hash", "set", "zset"):
            text = json.dumps(_without(value, other["value"]))
        whole = len(text) <= SHOWN_BYTES and text == json.dumps(value)
        text = f"{fields['type']} {text[:SHOWN_BYTES]}{'' if whole else '...'}"
    if expiring := fields.get("expiring_fields"):
        text += f" ({plural(len(expiring), 'expiring field')})"
    return text + (f" (expires {fields['expires']})" if fields["expires"] else "")


def _without(value: Any, other: Any) -> Any:
    if isinstance(value, dict) and isinstance(other, dict):
        return {field: each for field, each in value.items() if other.get(field) != each}
    if isinstance(value, list) and isinstance(other, list):
        common = set(map(repr, other))
        return [each for each in value if repr(each) not in common]
    return value
