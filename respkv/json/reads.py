"""JSON.GET and JSON.MGET."""

from typing import Final

from respkv.commands.table import Argv
from respkv.errors import BadSyntax, CommandError
from respkv.json.budget import Budget
from respkv.json.declarations import read_command
from respkv.json.editing import find_document
from respkv.json.formatting import check_reply_size, indented, print_each
from respkv.json.paths import LEGACY_ROOT, Path, compile_path, compile_paths
from respkv.keyspace.keyspace import Keyspace
from respkv.keyspace.types.document import Document, print_json
from respkv.wire.reply import Reply

_LAYOUT: Final = (b"INDENT", b"NEWLINE", b"SPACE")


@read_command("GET", -2)
def get(keyspace: Keyspace, argv: Argv) -> Reply:
    if len(argv) == 2 or (len(argv) == 3 and argv[2] in (b"$", b".")):
        document = find_document(keyspace, argv[1])
        if document is None:
            return None
        return b"[%b]" % document.dump() if argv[-1] == b"$" and len(argv) == 3 else document.dump()
    paths, layout = _parse_options(argv)
    document = find_document(keyspace, argv[1])
    if document is None:
        return None
    is_legacy, budget = all([path.is_legacy for path in paths]), Budget()
    texts: dict[bytes, bytes] = {}
    size = 0
    for path in paths:
        text = texts[print_json(path.text)] = _selected(document, path, is_legacy, budget)
        if not text:
            raise path.error("does not exist")
        size += len(text)
        check_reply_size(size)
    if len(paths) > 1:
        text = b"{%b}" % b",".join([name + b":" + value for name, value in texts.items()])
    return indented(text, *[layout.get(option, b"") for option in _LAYOUT]) if layout else text


@read_command("MGET", -3, keys=(1, -2, 1))
def get_many(keyspace: Keyspace, argv: Argv) -> Reply:
    path, budget = compile_path(argv[-1]), Budget(len(argv))
    texts: dict[bytes, bytes] = {}
    excess = 0  # over the sizes of the documents, since matches can overlap
    for key in argv[1:-1]:
        value = keyspace.lookup(key)
        if isinstance(value, Document) and key not in texts:
            texts[key] = _selected(value, path, path.is_legacy, budget)
            excess += len(texts[key]) - value.size
            check_reply_size(excess)
    return [texts.get(key) or None for key in argv[1:-1]]


def _parse_options(argv: Argv) -> tuple[list[Path], dict[bytes, bytes]]:
    paths: list[bytes] = []
    layout: dict[bytes, bytes] = {}
    words = iter(argv[2:])
    for word in words:
        option = word.upper()
        if option in _LAYOUT:
            value = next(words, None)
            if value is None:
                raise BadSyntax
            layout[option] = value
        elif word == b"FORMAT":  # in lower case, it is more likely a legacy path
            raise CommandError(b"ERR respkv does not support FORMAT: it returns JSON text")
        elif option != b"NOESCAPE":
            paths.append(word)
    return compile_paths(paths) or [LEGACY_ROOT], layout


def _selected(document: Document, path: Path, is_legacy: bool, budget: Budget) -> bytes:
    """Return the text of the matches; empty if a legacy path has none."""
    if path.is_root:
        return document.dump() if is_legacy else b"[%b]" % document.dump()
    values = path.values(document.holder()[0], budget)
    if is_legacy:
        return print_json(values[0]) if values else b""
    return b"[%b]" % b",".join(print_each(values))
