"""`respkv cluster add`, `remove` and the like: who the members are, and where copies lie."""

import argparse
import time
from collections.abc import Callable
from typing import Any

from respkv.admin.check import problems
from respkv.admin.health import tolerance_text
from respkv.admin.members import give, megabytes, members_seen, watch
from respkv.admin.survey import survey
from respkv.admin.target import Target

VERBS = ("grow", "add", "remove", "drain", "copies", "move", "rebalance", "cancel", "check")


def add_verbs(verbs: Any, shared: argparse.ArgumentParser) -> None:
    """Declare them."""
    waits = argparse.ArgumentParser(add_help=False)
    waits.add_argument("--timeout", type=float, default=3600.0, metavar="SECONDS")
    waits.add_argument("--no-wait", action="store_true", help="return once it is decided")
    parents = [shared, waits]
    node = "its id, or its address as respkv cluster nodes shows it"
    verbs.add_parser("grow", parents=[shared], help="make a single server the first of several")
    add = verbs.add_parser("add", parents=parents, help="take in a node that waits, or was drained")
    add.add_argument("node", metavar="NODE", help=node)
    remove = verbs.add_parser("remove", parents=parents, help="take a node out for good")
    remove.add_argument("node", metavar="NODE", help=node)
    drain = verbs.add_parser("drain", parents=parents, help="move all copies away from a node")
    drain.add_argument("node", metavar="NODE", help=node)
    copies = verbs.add_parser("copies", parents=parents, help="have so many copies of everything")
    copies.add_argument("number", type=int, metavar="NUMBER")
    move = verbs.add_parser("move", parents=parents, help="move one copy of a partition")
    move.add_argument("partition", type=int, metavar="PARTITION")
    move.add_argument("--to", required=True, metavar="NODE", help=node)
    balance = verbs.add_parser(
        "rebalance", parents=parents, help="move copies to where they belong"
    )
    balance.add_argument("--dry-run", action="store_true", help="only say what would move")
    verbs.add_parser("cancel", parents=[shared], help="leave all copies where they are now")
    verbs.add_parser("check", parents=[shared], help="what is wrong, and what to do")


def obey(
    options: argparse.Namespace, target: Target, show: Callable[[str], None]
) -> dict[str, Any]:
    """Give an order, and watch until it is done.

    Raises:
        Refused, Unreachable, NotDone: it is not, and why.
    """
    verb = options.verb
    if verb == "grow":
        return _grow(target, show)
    if verb == "check":
        return _check(target, show)
    if verb == "rebalance" and options.dry_run:
        plan = target.ask("RESPKV.MEMBERS", "PLAN")
        _show_plan(plan, members_seen(target), show)
        return plan
    deadline = time.monotonic() + getattr(options, "timeout", 10.0)
    plan = give(target, deadline, verb.upper(), *_words(options))
    _show_plan(plan, members_seen(target), show)
    if verb == "cancel" or options.no_wait:
        return plan
    if verb == "remove":
        target = _another(target, options.node)
    seen = watch(target, deadline, show)
    show("done")
    return {**plan, "members": seen["members"]}


def _grow(target: Target, show: Callable[[str], None]) -> dict[str, Any]:
    with target.connect() as client:
        client.ask("RESPKV.GROW")
    join = f"respkv server --cluster-join {target.host}:{target.port}"
    show("this server is the first of several now; its data and its clients stay")
    show(f"start two more, each with a --dir and a --port of its own: {join}")
    show("give them this server's requirepass and cluster-secret: without these they do not join")
    show("then run, for each of them: respkv cluster add HOST:PORT")
    if not target.ask("RESPKV.MEMBERS").get("has_secret", True):
        show(
            "warning: cluster-secret is empty, so whoever reaches this server's ports can pose as a "
            "node and needs no password. Restart it with --cluster-secret before you add nodes"
        )
    return {"join": join}


def _words(options: argparse.Namespace) -> list[str]:
    if options.verb == "copies":
        return [str(options.number)]
    if options.verb == "move":
        return [str(options.partition), options.to]
    return [options.node] if "node" in options else []


def _another(target: Target, leaving: str) -> Target:
    """Return a node to ask that stays."""
    members = members_seen(target)["members"]
    gone = [each["address"] for each in members if leaving in (each["id"], each["address"])]
    others = [node for node in target.all_nodes() if f"{node.host}:{node.port}" not in gone]
    return others[0] if others else target


def _show_plan(plan: dict[str, Any], seen: dict[str, Any], show: Callable[[str], None]) -> None:
    moves = plan["moves"]
    if not moves:
        show("nothing moves")
        return
    address = {each["id"]: each["address"] for each in seen["members"]}
    moved = [partition for partition, newcomers in moves.items() if newcomers]
    size = sum(seen["bytes"].get(partition, 0) for partition in moved)
    if len(moved) < len(moves):
        show(f"{len(moves) - len(moved)} partitions keep fewer copies")
    if moved:
        show(f"{len(moved)} partitions move, about {megabytes(size)}")
    for partition, newcomers in moves.items():
        if newcomers:
            show(f"  {partition} to {', '.join(address.get(node, node) for node in newcomers)}")


def _check(target: Target, show: Callable[[str], None]) -> dict[str, Any]:
    seen = target.ask("RESPKV.MEMBERS")
    health = survey(target)
    found = problems(target, seen, health.problems)
    for problem in found:
        show(f"{problem['what']}.\n  {problem['do']}")
    if not found:
        show(
            f"nothing is wrong: {len(seen['members'])} nodes, {seen['copies']} copies of everything"
        )
    if health.failures_tolerated is not None:
        show(f"the cluster tolerates {tolerance_text(health.failures_tolerated)}")
    return {"ok": not found, "problems": found, "failures_tolerated": health.failures_tolerated}
