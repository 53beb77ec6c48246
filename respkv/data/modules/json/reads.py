"""JSON.GET and JSON.MGET."""

from collections.abc import Callable
from functools import partial
from typing import Final

from respkv.base.errors import BadSyntax, CommandError
from respkv.data.commands.table import Argv
from respkv.data.keyspace.keyspace import Keyspace
from respkv.data.modules.json.budget import PausingBudget
from respkv.data.modules.json.decorators import read_command
from respkv.data.modules.json.editing import find_document
from respkv.data.modules.json.formatting import check_reply_size, indented, print_each
from respkv.data.modules.json.paths import LEGACY_ROOT, Path, QueryPath, compile_path, compile_paths
from respkv.data.modules.json.sizes import GETS, RETURNS_VALUES
from respkv.data.modules.json.value import Document, print_json
from respkv.data.scripts.preemption import in_steps, is_running
from respkv.data.wire.reply import Reply, SteppedReply

STEPPED_BYTES: Final = 64 << 10
_LAYOUT: Final = (b"INDENT", b"NEWLINE", b"SPACE")


@read_command("GET", -2, GETS)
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
    return evaluated(document, paths, partial(_text_of, paths, layout))


def evaluated(document: Document, paths: list[Path], read: Callable[[Document], Reply]) -> Reply:
    """Return the reply of a read. If it may take long, it gets a copy and runs in steps."""
    if _is_long(document, paths):
        return _in_steps(partial(read, document.fork()))
    return read(document)


def _is_long(document: Document, paths: list[Path]) -> bool:
    """Return whether to evaluate in steps. A script or a speculative batch pauses by itself."""
    is_large = document.size > STEPPED_BYTES and not is_running()
    return is_large and any([isinstance(path, QueryPath) for path in paths])


def _in_steps(work: Callable[[], Reply]) -> Reply:
    return SteppedReply(in_steps(work), [])


def _text_of(paths: list[Path], layout: dict[bytes, bytes], document: Document) -> bytes:
    is_legacy, budget = all([path.is_legacy for path in paths]), PausingBudget()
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


@read_command("MGET", -3, RETURNS_VALUES, keys=(1, -2, 1))
def get_many(keyspace: Keyspace, argv: Argv) -> Reply:
    path, keys = compile_path(argv[-1]), argv[1:-1]
    documents: dict[bytes, Document] = {}
    for key in keys:
        value = keyspace.lookup(key)
        if isinstance(value, Document):
            documents[key] = value
    if any([_is_long(each, [path]) for each in documents.values()]):
        copies = {key: each.fork() for key, each in documents.items()}
        return _in_steps(partial(_texts_of, keys, copies, path))
    return _texts_of(keys, documents, path)


def _texts_of(keys: list[bytes], documents: dict[bytes, Document], path: Path) -> Reply:
    budget = PausingBudget(len(keys) + 2)
    texts: dict[bytes, bytes] = {}
    excess = 0  # over the sizes of the documents, since matches can overlap
    for key, document in documents.items():
        texts[key] = _selected(document, path, path.is_legacy, budget)
        excess += len(texts[key]) - document.size
        check_reply_size(excess)
    return [texts.get(key) or None for key in keys]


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


def _selected(document: Document, path: Path, is_legacy: bool, budget: PausingBudget) -> bytes:
    """Return the text of the matches; empty if a legacy path has none."""
    if path.is_root:
        return document.dump() if is_legacy else b"[%b]" % document.dump()
    if isinstance(path, QueryPath):
        budget.allow(document.size)
    values = path.values(document.holder()[0], budget)
    if is_legacy:
        return print_json(values[0]) if values else b""
    return b"[%b]" % b",".join(print_each(values))
