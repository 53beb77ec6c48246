"""Checks list-append transactions for strict serializability (Kingsbury and Alvaro, Elle 2020).

A value is the sequence of tokens appended to its key, so a read reveals the order of the writers. A
key's *version order* is the longest value that was read; every other read must be a prefix of it.
It yields the dependencies between transactions (Adya 1999): *ww* (appended the next token), *wr*
(read the token), *rw* (read the value before the token), and *rt* (completed before the other was
invoked). A cycle is an anomaly, and is classified by the kinds of its edges.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import pairwise

from tests.simulation.workloads.append_steps import APPEND, Token, Transaction

WW, WR, RW, RT = "ww", "wr", "rw", "rt"
# Anomaly classes by the kinds of edges in the cycle, the most severe first.
_CLASSES = (("G0", (WW,)), ("G1c", (WW, WR)))

Edges = dict[int, dict[int, set[str]]]


@dataclass
class _History:
    """The transactions, the writer of each token, and each key's version order."""

    transactions: list[Transaction]
    writers: dict[tuple[bytes, Token], int] = field(default_factory=dict)
    orders: dict[bytes, list[Token]] = field(default_factory=dict)
    keys: list[bytes] = field(default_factory=list)


def anomalies(transactions: list[Transaction]) -> list[str]:
    """Return the anomalies of a history; none if it is strictly serializable.

    A transaction with an unknown outcome counts as executed once any of its tokens was read.
    Otherwise it is ignored, since it may still run after all others.
    """
    history = _History(transactions)
    found = list(_index_writers(history))
    found += _find_version_orders(history)
    found += _invalid_reads(history)
    found += _internal_anomalies(history)
    found += _lost_appends(history)
    return found or _cycles(history)


def _index_writers(history: _History) -> Iterator[str]:
    for number, transaction in enumerate(history.transactions):
        for step in transaction.steps:
            if step.key not in history.orders:
                history.orders[step.key] = []
                history.keys.append(step.key)
            if step.kind == APPEND:
                if (step.key, step.token) in history.writers:
                    yield f"the history is unusable: {step.token!r} is appended twice"
                history.writers[step.key, step.token] = number


def _find_version_orders(history: _History) -> Iterator[str]:
    """Find each key's version order; of any two values, one must be a prefix of the other."""
    for transaction in history.transactions:
        for step, _ in transaction.reads():
            value = step.value
            if value is None:
                continue
            longest = history.orders[step.key]
            if len(set(value)) != len(value):
                twice = next(token for token in value if value.count(token) > 1)
                yield f"duplicate append: {step.key!r} holds {twice!r} more than once"
            shared = min(len(value), len(longest))
            if value[:shared] != longest[:shared]:
                yield f"incompatible order: {step.key!r} was {longest} and {value}"
            elif len(value) > len(longest):
                history.orders[step.key] = value


def _invalid_reads(history: _History) -> Iterator[str]:
    """Yield reads of unwritten tokens, aborted reads (G1a) and intermediate reads (G1b)."""
    for number, transaction in enumerate(history.transactions):
        for step, _ in transaction.reads():
            for token in step.value or ():
                writer = history.writers.get((step.key, token))
                if writer is None:
                    yield f"unwritten token: {step.key!r} holds {token!r}, which nobody appended"
                elif history.transactions[writer].refused:
                    yield f"G1a: {step.key!r} holds {token!r} of a refused transaction"
            if not step.value:
                continue
            last = history.writers.get((step.key, step.value[-1]))
            if last is None or last == number:
                continue
            if history.transactions[last].appended(step.key)[-1] != step.value[-1]:
                yield f"G1b: {step.key!r} was read between two appends of one transaction"


def _internal_anomalies(history: _History) -> Iterator[str]:
    """Check that a transaction sees its own appends, and no others between its steps."""
    for transaction in history.transactions:
        before: dict[bytes, list[Token]] = {}
        for step, own in transaction.reads():
            if step.value is None:
                continue
            start = step.value[: len(step.value) - len(own)]
            if step.value[len(start) :] != own or start != before.setdefault(step.key, start):
                yield f"internal: {step.key!r} was {step.value} after its own appends {own}"


def _lost_appends(history: _History) -> Iterator[str]:
    """Yield acknowledged appends that no read contains, although a read began after them."""
    for transaction in history.transactions:
        if not transaction.known:
            continue
        for step in transaction.steps:
            if step.kind != APPEND or step.token in history.orders[step.key]:
                continue
            if any(
                later.known
                and later.invoked > transaction.completed
                and any(read.key == step.key for read, _ in later.reads())
                for later in history.transactions
            ):
                yield f"lost append: {step.token!r} of {step.key!r} was acknowledged"


# --- dependencies ------------------------------------------------------------------------------


def _ran(history: _History) -> list[int]:
    """Return the transactions that have certainly run."""
    seen = {
        history.writers[key, token]
        for key, order in history.orders.items()
        for token in order
        if (key, token) in history.writers
    }
    return [
        n for n, transaction in enumerate(history.transactions) if transaction.known or n in seen
    ]


def _dependencies(history: _History) -> Edges:
    edges: Edges = {number: {} for number in _ran(history)}

    def depend(before: int, after: int, kind: str) -> None:
        if before != after:
            edges[before].setdefault(after, set()).add(kind)

    unread: dict[bytes, list[int]] = {key: [] for key in history.keys}
    for (key, token), writer in history.writers.items():
        if writer in edges and token not in history.orders[key]:
            unread[key].append(writer)  # ran after all appends that were read
    for key in history.keys:
        writers = [history.writers[key, token] for token in history.orders[key]]
        for before, after in pairwise(writers):
            depend(before, after, WW)
        if writers:
            for writer in unread[key]:
                depend(writers[-1], writer, WW)
    for number in edges:
        for step, own in history.transactions[number].reads():
            if step.value is None:
                continue
            length = len(step.value) - len(own)
            order = history.orders[step.key]
            if length:
                depend(history.writers[step.key, order[length - 1]], number, WR)
            if own:
                continue  # the next token is its own
            if length < len(order):
                depend(number, history.writers[step.key, order[length]], RW)
            else:
                for writer in unread[step.key]:
                    depend(number, writer, RW)
    _add_real_time(history, edges)
    return edges


def _add_real_time(history: _History, edges: Edges) -> None:
    """Add real-time edges through a chain of moments, so that n transactions need O(n) edges.

    A moment is an extra node with a negative number. It means "all of these have completed".
    """
    running = sorted(edges, key=lambda number: history.transactions[number].invoked)
    answered = sorted(
        (number for number in running if history.transactions[number].known),
        key=lambda number: history.transactions[number].completed,
    )
    moment = -1
    edges[moment] = {}
    at = 0
    for number in running:
        first = at
        while at < len(answered) and (
            history.transactions[answered[at]].completed < history.transactions[number].invoked
        ):
            at += 1
        if at > first:
            edges[moment - 1] = {}
            edges[moment].setdefault(moment - 1, set()).add(RT)
            moment -= 1
            for earlier in answered[first:at]:
                edges[earlier].setdefault(moment, set()).add(RT)
        edges[moment].setdefault(number, set()).add(RT)


def _cycles(history: _History) -> list[str]:
    """Describe one cycle of each strongly connected component, in its most severe class."""
    edges = _dependencies(history)
    return [_name_cycle(history, edges, set(component)) for component in _components(edges)]


def _name_cycle(history: _History, edges: Edges, component: set[int]) -> str:
    for realtime in (set(), {RT}):
        for name, kinds in _CLASSES:
            cycle = _find_cycle(edges, component, {*kinds, *realtime}, set(kinds))
            if cycle:
                return _describe(history, name, cycle, bool(realtime))
        for before in sorted(component):
            for after, found in sorted(edges[before].items()):
                if RW in found and after in component:
                    back = _path(edges, component, after, before, {WW, WR, *realtime})
                    if back:
                        return _describe(history, "G-single", [before, *back], bool(realtime))
        cycle = _find_cycle(edges, component, {WW, WR, RW, *realtime}, {RW})
        if cycle:
            return _describe(history, "G2", cycle, bool(realtime))
    raise AssertionError("a strongly connected component has no cycle")


def _find_cycle(edges: Edges, component: set[int], kinds: set[str], needed: set[str]) -> list[int]:
    """Return a cycle of `kinds` edges with at least one `needed` edge, or an empty list."""
    for before in sorted(component):
        for after, found in sorted(edges[before].items()):
            if after in component and found & needed:
                back = _path(edges, component, after, before, kinds)
                if back:
                    return [before, *back]
    return []


def _path(edges: Edges, component: set[int], start: int, end: int, kinds: set[str]) -> list[int]:
    """Return the shortest path from start to end, inclusive, or an empty list."""
    came_from = {start: start}
    queue = [start]
    for node in queue:
        if node == end:
            path = [end]
            while path[-1] != start:
                path.append(came_from[path[-1]])
            return path[::-1]
        for after, found in sorted(edges[node].items()):
            if after in component and after not in came_from and found & kinds:
                came_from[after] = node
                queue.append(after)
    return []


def _describe(history: _History, name: str, cycle: list[int], realtime: bool) -> str:
    steps = [history.transactions[number].steps for number in cycle[:-1] if number >= 0]
    return f"{name}{' in real time' if realtime else ''}: {steps}"


def _components(edges: Edges) -> Iterable[list[int]]:
    """Yield the strongly connected components of several nodes (Tarjan 1972, iterative)."""
    order: dict[int, int] = {}
    low: dict[int, int] = {}
    stack: list[int] = []
    on_stack: set[int] = set()
    for root in edges:
        if root in order:
            continue
        work = [(root, iter(edges[root]))]
        order[root] = low[root] = len(order)
        stack.append(root)
        on_stack.add(root)
        while work:
            node, others = work[-1]
            for other in others:
                if other not in order:
                    order[other] = low[other] = len(order)
                    stack.append(other)
                    on_stack.add(other)
                    work.append((other, iter(edges[other])))
                    break
                if other in on_stack:
                    low[node] = min(low[node], order[other])
            else:
                work.pop()
                if work:
                    low[work[-1][0]] = min(low[work[-1][0]], low[node])
                if low[node] == order[node]:
                    component: list[int] = []
                    while not component or component[-1] != node:
                        component.append(stack.pop())
                        on_stack.discard(component[-1])
                    if len(component) > 1:
                        yield component
