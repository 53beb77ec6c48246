"""Lists the public surface: Python names and signatures, flags, directives, routes and metrics.

python -m tests.releases.surface > tests/releases/surface.txt

A line is a subject, a colon, and some of the subject's items.
"""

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
from respkv.config.ignored_directives import IGNORED
from respkv.config.options import ALIASES, OPTIONS
from respkv.testing import plugin
from tests.harness.dev_cluster import free_ports
from tests.harness.wait import WAIT_TIMEOUT_SECONDS, wait_until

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


if __name__ == "__main__":
    for subject, items in sorted((subject, sorted(set(items))) for subject, items in _surface()):
        for line in textwrap.wrap(" ".join(items), 160, break_on_hyphens=False):
            print(f"{subject}: {line}")
