"""The commands that set, merge and delete values of any type."""

from typing import Any, Final

from respkv.base.errors import BadSyntax, CommandError, WrongArity
from respkv.base.semantics import JSON_REPLAY_SEMANTICS
from respkv.data.commands.table import DENYOOM, Argv
from respkv.data.keyspace.event_classes import MODULE
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.modules.json.budget import Budget
from respkv.data.modules.json.decorators import report, write_command, written_path
from respkv.data.modules.json.editing import (
    CHANGE_WORK,
    Editor,
    find_document,
    require_document,
    size_of,
)
from respkv.data.modules.json.paths import Location, Path, logged_path
from respkv.data.modules.json.sizes import PARSES, REPLACES
from respkv.data.modules.json.value import Document, canonical, parse_json
from respkv.data.wire.reply import OK, Reply

NOT_AT_ROOT: Final = b"ERR new objects must be created at the root"


@write_command("SET", -4, REPLACES, DENYOOM)
def set_value(keyspace: Keyspace, argv: Argv) -> Reply:
    condition = b""
    if len(argv) > 4:
        options = [word.upper() for word in argv[4:]]
        if b"FPHA" in options:
            raise CommandError(b"ERR respkv does not support FPHA: it keeps all digits of a number")
        condition = options[0]
        if len(options) > 1 or condition not in (b"NX", b"XX"):
            raise BadSyntax
    path, text = logged_path(argv[2]), canonical(argv[3])
    document = find_document(keyspace, argv[1])
    if document is None or path.is_root:
        if condition == (b"XX" if document is None else b"NX"):
            return None
        return _store(keyspace, argv[1], _new_document(path, text), b"json.set")
    editor = Editor(document, path)
    if condition != (b"NX" if editor.matches else b"XX"):
        _set_inside(editor, path, text)
    report(keyspace, argv, editor)
    return OK if editor.has_changed else None


@write_command("MSET", -4, PARSES, DENYOOM, keys=(1, -1, 3))
def set_values(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) % 3 != 1:
        raise WrongArity(b"json.mset")
    changed: dict[bytes, Document] = {}  # copies, so that an error changes nothing
    budget = Budget(len(argv) // 3)
    # One key after the other, since large documents would evict each other's trees.
    for at in sorted(range(1, len(argv), 3), key=argv.__getitem__):
        key, path, text = argv[at], logged_path(argv[at + 1]), canonical(argv[at + 2])
        document = changed.get(key) or find_document(keyspace, key)
        if document is None or path.is_root:
            changed[key] = _new_document(path, text)
            continue
        if key not in changed:
            changed[key] = document.fork()
        editor = Editor(changed[key], path, budget)
        _set_inside(editor, path, text)
        if not editor.has_changed:
            raise path.error("does not exist")
    for key in dict.fromkeys(argv[1::3]):
        _store(keyspace, key, changed[key], b"json.mset")
    return OK


@write_command("MERGE", 4, PARSES, DENYOOM)
def merge(keyspace: Keyspace, argv: Argv) -> Reply:
    path, text = logged_path(argv[2]), canonical(argv[3])
    document = find_document(keyspace, argv[1])
    if document is None:
        return _store(keyspace, argv[1], _new_document(path, text), b"json.merge")
    editor = Editor(document, path)
    locations = editor.outermost() or _new_member(editor, path, text)
    editor.check_room(locations, text)
    if len(locations) > 1 and text.startswith(b"{"):
        editor.budget.charge((len(locations) - 1) * text.count(b'":') * CHANGE_WORK)
    keeps_nulls = keyspace.context.semantics >= JSON_REPLAY_SEMANTICS
    for location in locations:
        if keeps_nulls and (text == b"null" or not editor.matches):  # as in RedisJSON
            editor.put(location, parse_json(text))
        elif text != b"null" or not (location and isinstance(location[-1], str)):
            _merge(editor, location, editor.matches.get(location), parse_json(text))
        elif editor.matches:
            editor.delete(location)
    report(keyspace, argv, editor)
    return OK if locations else None


@write_command("FORGET", -2, REPLACES)
@write_command("DEL", -2, REPLACES)
def delete(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise WrongArity(argv[0].lower())
    path, document = written_path(argv), find_document(keyspace, argv[1])
    if document is None:
        return 0
    if path.is_root:
        keyspace.delete(argv[1])
        keyspace.notify(MODULE, b"json.del", argv[1])
        return 1
    editor = Editor(document, path)
    locations = editor.outermost()
    for location in locations:
        editor.delete(location)
    report(keyspace, argv, editor)
    return len(locations)


@write_command("CLEAR", -2, PARSES)
def clear(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) > 3:
        raise WrongArity(b"json.clear")
    editor = Editor(require_document(keyspace, argv[1]), written_path(argv))
    count = 0
    for location in editor.outermost():
        value = editor.matches[location]
        if value and not isinstance(value, (str, bool)):
            editor.put(location, type(value)() if isinstance(value, (dict, list)) else 0)
            count += 1
    report(keyspace, argv, editor)
    return count


def _new_document(path: Path, text: bytes) -> Document:
    if not path.is_root:
        raise CommandError(NOT_AT_ROOT)
    return Document(text)


def _store(keyspace: Keyspace, key: bytes, document: Document, event: bytes) -> Reply:
    keyspace.set(key, document, keeps_deadline=True)
    keyspace.notify(MODULE, event, key)
    return OK


def _set_inside(editor: Editor, path: Path, text: bytes) -> None:
    locations = editor.outermost()
    editor.check_room(locations, text, sum([size_of(editor.matches[each]) for each in locations]))
    for location in locations or _new_member(editor, path, text):
        editor.put(location, parse_json(text))


def _new_member(editor: Editor, path: Path, text: bytes) -> list[Location]:
    location = path.new_member(editor.tree)
    if location is None:
        return []
    editor.check_room([location], text, -size_of(location[-1]) - 2)
    return [location]


def _merge(editor: Editor, location: Location, target: Any, patch: Any) -> None:
    """Apply a merge patch, as RFC 7396 defines it."""
    if not isinstance(patch, dict):
        editor.put(location, patch)
        return
    if not isinstance(target, dict):
        target = {}
        editor.put(location, target)
    for name, value in patch.items():
        if value is not None:
            _merge(editor, (*location, name), target.get(name), value)
        elif name in target:
            editor.delete((*location, name))
