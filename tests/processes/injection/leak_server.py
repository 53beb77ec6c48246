"""`respkv server` without a cycle collector, whose LOLWUT lists what should have been freed.

python -m tests.processes.injection.leak_server OPTIONS OF respkv server

`LOLWUT` collects, and returns the types in each kind of cycle. `LOLWUT KEPT` counts what no collection
would free: closed connections that are still referenced, and suspended tasks.
"""

import gc
import sys
from collections import Counter
from gc import collect
from types import FrameType

import respkv.server.daemon.commands  # noqa: F401 - declares LOLWUT
from respkv.cli.server import server
from respkv.data.commands.table import Argv, lookup
from respkv.data.scripts.preemption import Task
from respkv.server.frontend.client_session import ClientSession

# python-jsonpath drops this closure at once when it parses a filter, so it never gets old.
OF_JSONPATH = "FilterExpression.cache_tree"


def _name(each: object) -> str:
    named = each.f_code.co_qualname if isinstance(each, FrameType) else type(each).__name__
    return str(getattr(each, "__qualname__", named)) if callable(each) else named


def _reachable(start: int, edges: dict[int, list[int]]) -> set[int]:
    found, pending = set(), list(edges[start])
    while pending:
        if (each := pending.pop()) not in found:
            found.add(each)
            pending += edges[each]
    return found


def cycles_in(unreachable: list[object]) -> list[bytes]:
    """Describe the strongly connected components, without the objects that only hang from them."""
    objects = {id(each): each for each in unreachable}
    edges = {
        at: [id(to) for to in gc.get_referents(each) if id(to) in objects]
        for at, each in objects.items()
    }
    back: dict[int, list[int]] = {at: [] for at in objects}
    for at, targets in edges.items():
        for target in targets:
            back[target].append(at)
    kinds, left = Counter[str](), set(objects)
    while left:
        at = left.pop()
        if at in (forward := _reachable(at, edges)):
            cycle = forward & _reachable(at, back)
            left -= cycle
            names = " ".join(sorted({_name(objects[each]) for each in cycle}))
            is_of_import = any(isinstance(objects[each], type) for each in cycle)
            if not is_of_import and not names.startswith(OF_JSONPATH):
                kinds[names] += 1
    return [f"{count} of: {names}".encode() for names, count in kinds.items()]


def report(session: ClientSession, argv: Argv) -> list[bytes] | list[int]:
    gc.unfreeze()
    if argv[1:]:
        objects, clients = gc.get_objects(), session.node.clients
        closed = sum(type(each) is ClientSession and each.id not in clients for each in objects)
        suspended = sum(type(each) is Task and each.caller is not None for each in objects)
        objects.clear()
        return [closed, suspended]
    gc.set_debug(gc.DEBUG_SAVEALL)
    collect()
    gc.set_debug(0)
    cycles = cycles_in(gc.garbage)
    gc.garbage.clear()
    collect()
    return cycles


def main(arguments: list[str]) -> int:
    """Serve until SIGTERM."""
    gc.collect = lambda generation=2: 0
    command = lookup(b"LOLWUT")
    assert command is not None
    command.handler = report
    return server(arguments)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
