"""Generates the Python reference from the signatures and docstrings of the public names.

python -m tests.manual.python_api           prints it
python -m tests.manual.python_api --write   writes it into docs/python-api.md

The result is plain Markdown, so that GitHub shows it too.
"""

import ast
import inspect
import re
import sys
import textwrap
from collections.abc import Iterator
from typing import Any, Final

import respkv
import respkv.testing
from tests.manual.generated import ROOT, print_or_write

PAGE: Final = ROOT / "docs" / "python-api.md"
BEGIN: Final = "<!-- reference begin: python -m tests.manual.python_api --write -->"
END: Final = "<!-- reference end -->"
COLUMNS_MAX: Final = 76
ORDER: Final = (
    "Server Cluster Node Error connect connect_async __version__ "
    "simulate Simulation SimulationFailed"
).split()
NOT_CONSTRUCTED: Final = {"Node", "Simulation"}  # respkv creates these objects, never the user


def _annotation(node: ast.expr) -> str:
    """Return a type as the source spells it, but with redis-py's names for its clients."""
    text = ast.unparse(node).strip("'").replace("typed.", "redis.")
    return "redis.asyncio.Redis | redis.asyncio.RedisCluster" if text == "Client" else text


def _signature(name: str, function: Any) -> str:
    tree = ast.parse(textwrap.dedent(inspect.getsource(function))).body[0]
    types = {node.arg: node.annotation for node in ast.walk(tree.args) if isinstance(node, ast.arg)}
    parts: list[str] = []
    for each in inspect.signature(function).parameters.values():
        if each.name == "self":
            continue
        if each.kind is each.KEYWORD_ONLY and not any(part[0] == "*" for part in parts):
            parts.append("*")
        stars = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        value = "..." if isinstance(each.default, tuple) else repr(each.default)
        default = "" if each.default is each.empty else f" = {value}"
        parts.append(f"{stars}{each.name}: {_annotation(types[each.name])}{default}")
    result = f" -> {_annotation(tree.returns)}".removesuffix(" -> None")
    name = f"async {name}" if inspect.iscoroutinefunction(function) else name
    text = f"{name}({', '.join(parts)}){result}"
    if len(text) > COLUMNS_MAX:
        text = "\n".join([f"{name}(", *[f"    {part}," for part in parts], f"){result}"])
    return f"```python\n{text}\n```"


def _description(item: Any) -> Iterator[str]:
    """Yield the paragraphs of a Google-style docstring as Markdown."""
    assert item.__doc__, f"{item} is public, and needs a docstring"
    for paragraph in inspect.cleandoc(item.__doc__).split("\n\n"):
        title, _, body = paragraph.partition("\n")
        if title == "Raises:":
            yield re.sub(r"(?m)^(\S+):", r"Raises `\1` if", textwrap.dedent(body))
        elif title in ("Args:", "Attributes:"):
            yield title.replace("Args", "Arguments")
            yield re.sub(r"(?m)^(\w+):", r"- `\1`:", textwrap.dedent(body))
        elif title.startswith("    "):
            yield f"```python\n{textwrap.dedent(paragraph)}\n```"
        else:
            yield paragraph


def _members(cls: type, prefix: str) -> Iterator[str]:
    public = {name: member for name, member in vars(cls).items() if name[0] != "_"}
    if properties := [name for name in public if isinstance(public[name], property)]:
        yield "Properties:"
        yield "\n".join(
            f"- `{name}`: {' '.join(_description(public[name]))}" for name in properties
        )
    for name, member in public.items():
        if name not in properties:
            yield f"### {prefix}{name}"
            yield _signature(name, member)
            yield from _description(member)


def _blocks() -> Iterator[str]:
    for module in respkv, respkv.testing:
        for name in sorted(module.__all__, key=ORDER.index):
            item = getattr(module, name)
            yield f"## `{module.__name__}.{name}`"
            if name == "__version__":
                yield "The installed release, as a string."
            elif inspect.isclass(item):
                if "__init__" in vars(item) and name not in NOT_CONSTRUCTED:
                    yield _signature(name, item.__init__)
                yield from _description(item)
                if respkv.Server.__base__ in item.__bases__:
                    yield "It also has the [common members](#members-of-server-and-cluster)."
                yield from _members(item, f"{name}.")
            else:
                yield _signature(name, item)
                yield from _description(item)
            if item is respkv.Cluster:
                yield "## Members of Server and Cluster"
                yield from _description(item.__base__)
                yield from _members(item.__base__, "")


def reference() -> str:
    """Return the generated part of the page, in Markdown."""
    return "\n\n".join(_blocks())


if __name__ == "__main__":
    sys.exit(print_or_write(__doc__, PAGE, BEGIN, reference, END))
