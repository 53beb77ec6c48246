"""Lists the public surface: Python names and signatures, flags, directives, routes and metrics.

python -m tests.releases.surface > tests/releases/surface.txt

A line is a subject, a colon, and some of the subject's items. Only names that the manual shows are
promised, so the others are left out, unless you pass `--all`.
"""

import argparse
import inspect
import io
import re
import sys
import textwrap
from collections.abc import Iterable, Iterator
from contextlib import redirect_stdout, suppress
from typing import Any

import httpx
import redis

import respkv
import respkv.testing
from respkv import cli
from respkv.base.config.ignored_directives import IGNORED
from respkv.base.config.options import ALIASES, OPTIONS
from respkv.testing import plugin
from tests.harness.dev_cluster import free_ports
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until
from tests.manual.links import FENCE
from tests.manual.pages import DOCS

Subjects = Iterator[tuple[str, Iterable[str]]]


def calls_of(function: Any) -> set[str]:
    """Describe the calls that a function accepts, so that a compatible change only adds items.

    `name` is a keyword, `0:name` a position, and `name?` optional. `(2)` means that two arguments
    can be enough.
    """
    items = {"async" if inspect.iscoroutinefunction(function) else "sync"}
    parameters = inspect.signature(function).parameters.values()
    named = required = 0
    for position, each in enumerate(each for each in parameters if each.name != "self"):
        if each.kind in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            items.add("*" if each.kind is each.VAR_POSITIONAL else "**")
            continue
        named += 1
        if each.kind is not each.POSITIONAL_ONLY:
            items.add(each.name)
        if each.kind is not each.KEYWORD_ONLY:
            items.add(f"{position}:{each.name}")
        if each.default is each.empty:
            required += 1
        else:
            items.add(f"{each.name}?")
    return items | {f"({count})" for count in range(required, named + 1)}


def _public(value: object) -> list[str]:
    return [name for name in dir(value) if re.fullmatch("[a-z].*|__a?(enter|exit)__", name)]


def _python() -> Subjects:
    for module in (respkv, respkv.testing):
        yield module.__name__, module.__all__
        for name in module.__all__:
            value, path = getattr(module, name), f"{module.__name__}.{name}"
            if inspect.isfunction(value):
                yield f"{path}()", calls_of(value)
            elif inspect.isclass(value):
                yield path, _public(value)
                for member, method in inspect.getmembers(value, inspect.isfunction):
                    if member == "__init__" or not member.startswith("_"):
                        yield f"{path}.{member}()", calls_of(method)
    yield "pytest fixtures", [name for name in dir(plugin) if name.startswith("respkv_")]
    yield "pytest settings", plugin.SETTINGS


def _flags(*words: str) -> Subjects:
    """Yield the flags in the help of a command, and in that of its subcommands."""
    sys.argv = ["respkv", *words, "--help"]
    with redirect_stdout(io.StringIO()) as output, suppress(SystemExit):
        cli.main()
    text = output.getvalue()
    declared = re.findall(r"\A.*(?:\n +.*)*|^  -\S*(?: \S+)*", text, re.MULTILINE)
    flags = re.findall(r"(?<![\w-])--?[a-z][\w-]*", " ".join(declared))
    yield " ".join(["respkv", *words]), flags
    if len(words) == 1 and words != ("server",):
        for names in re.findall(r"^    ([a-z-]+)(?: \((\S+)\))?(?:  |$)", text, re.MULTILINE):
            for name in filter(None, names):
                yield from _flags(*words, name)


def _is_ready(http):
    """The HTTP process starts after its node."""
    with suppress(httpx.ConnectError):
        return http.get("/health/ready").is_success
    return False


def _served() -> Subjects:
    with respkv.Server() as server:
        yield "respkv.Server attributes", set(_public(server)) - set(dir(respkv.Server))
        client = server.client(decode_responses=True)
        yield "commands", client.command_list()
        fields = client.info("everything").items()
        yield "INFO", [name for name, value in fields if not isinstance(value, dict)]
    port = free_ports(1)
    with (
        respkv.Cluster(http_port=port) as cluster,
        httpx.Client(
            base_url=f"http://127.0.0.1:{port}", timeout=WAIT_TIMEOUT_SECONDS, trust_env=False
        ) as http,
    ):
        yield "respkv.Node attributes", set(_public(cluster.nodes[0])) - set(dir(respkv.Node))
        cluster.wait_until_healthy()
        wait_until(lambda: _is_ready(http))
        client = cluster.connect()
        for number in range(100):  # some metrics appear only once the node has keys
            client.set(str(number), "value")
        with suppress(redis.ResponseError):  # or has replied with an error
            cluster.nodes[0].client().execute_command("NO-SUCH-COMMAND")
        for path, operations in http.get("/openapi.json").json()["paths"].items():
            for method, operation in operations.items():
                names = [each["name"] for each in operation.get("parameters", [])]
                yield f"{method.upper()} {path}", [*names, *operation["responses"]]
        yield "metrics", re.findall(r"# TYPE (\w+)", http.get("/metrics").text)


def _surface() -> Subjects:
    yield from _served()
    yield from _python()
    yield "directives", [*OPTIONS, *ALIASES, *IGNORED]
    yield "respkv COMMAND", cli.COMMANDS
    for command in cli.COMMANDS:
        yield from _flags(command)


class Manual:
    """Tells which names a text shows. Only code counts, since many names are also plain words."""

    def __init__(self, text: str) -> None:
        self._text = " ".join(text.replace("&nbsp;", " ").split())
        self._code = " ".join(re.findall(FENCE + "|`[^`]+`", text, re.MULTILINE))

    def shown(self, subject: str, items: Iterable[str]) -> list[str]:
        if not self._shows_subject(subject):
            return []
        if subject == "commands":
            return [item for item in items if self._shows_command(item)]
        if subject == "respkv server":  # every directive is a flag too
            return [item for item in items if _has(item, self._code) or _has(item[2:], self._code)]
        if subject == "pytest settings":
            return [item for item in items if f"--respkv-{item}".replace("_", "-") in self._code]
        return [item for item in items if self._shows_item(item)]

    def _shows_command(self, name: str) -> bool:
        """The pages of modules list their commands without a prefix such as `JSON.`."""
        return _has(name.rpartition(".")[2].upper().replace("|", " "), self._text)

    def _shows_subject(self, subject: str) -> bool:
        name = re.split("[ .]", subject.removesuffix(".__init__()").removesuffix("()"))[-1]
        if subject.endswith("()"):
            return f"{name}(" in self._code
        if name.startswith("/"):
            path = re.sub(r"{\w+}", r"\\w", name) if "{" in name else name + r"(?![\w/:])"
            return bool(re.search(rf"(?:\$H|[ `]){path}", self._code))
        return not re.fullmatch("respkv( [a-z-]+)+", subject) or _has(name, self._code)

    def _shows_item(self, item: str) -> bool:
        if re.fullmatch(r"\(\d+\)|\*+|a?sync|__a?(enter|exit)__", item):  # the form of a call
            return True
        if item.isdigit():  # an HTTP status
            return _has(item, self._text)
        return _has(item.rpartition(":")[2].removesuffix("?"), self._code)


def _has(name: str, text: str) -> bool:
    return bool(re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", text))


def main() -> None:
    parser = argparse.ArgumentParser(description="List the public surface.")
    parser.add_argument("--all", action="store_true", help="also what the manual does not show")
    lists_all = parser.parse_args().all
    pages = [DOCS.parent / "README.md", *DOCS.rglob("*.md")]
    manual = Manual("\n".join(page.read_text("utf-8") for page in pages))
    for subject, items in sorted((subject, sorted(set(items))) for subject, items in _surface()):
        listed = items if lists_all else manual.shown(subject, items)
        for line in textwrap.wrap(" ".join(listed), 160, break_on_hyphens=False):
            print(f"{subject}: {line}")


if __name__ == "__main__":
    main()
