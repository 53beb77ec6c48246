"""`respkv cluster`: the cluster as one of its nodes sees it, and orders to all of it."""

import argparse
import json
import sys
from typing import Any

from respkv.admin.client import Refused, RespClient, Unreachable
from respkv.admin.health import tolerance_text
from respkv.admin.replace import NotDone, replace_node
from respkv.admin.survey import survey
from respkv.admin.target import Target
from respkv.admin.upgrade import COMMAND, switch_on
from respkv.cli import members
from respkv.cli.access import add_options, tls_of
from respkv.cli.environment import forget_services
from respkv.cluster.info_parser import fields_told, nodes_told, partitions_told

SLOTS = 16384


def nodes_seen(client: RespClient) -> list[dict[str, Any]]:
    """Return what CLUSTER NODES says of each node, by address.

    Raises:
        Refused, Unreachable: the server does not say.
    """
    return nodes_told(str(client.cluster("NODES")))


def owner_seen(client: RespClient, key: str) -> dict[str, Any]:
    """Return a key's slot and the node that leads it (None while no leader is known).

    Raises:
        Refused, Unreachable: the server does not say.
    """
    slot = client.cluster("KEYSLOT", key)
    if not isinstance(slot, int):
        raise Unreachable(
            f"{client.address} answers CLUSTER KEYSLOT in another way than Redis does"
        )
    for node in nodes_seen(client):
        if any(first <= slot <= last for first, last in node["ranges"]):
            owner = {name: node[name] for name in ("id", "host", "port", "up", "term")}
            return {"key": key, "slot": slot, "owner": owner}
    return {"key": key, "slot": slot, "owner": None}


def status_seen(client: RespClient) -> dict[str, Any]:
    """Return whether the cluster is whole.

    Raises:
        Refused, Unreachable: the server does not say.
    """
    fields = fields_told(str(client.cluster("INFO")))
    nodes = nodes_seen(client)
    up = sum(node["up"] for node in nodes)
    led = sum(node["slots"] for node in nodes if node["up"])
    state = "ok" if fields["cluster_state"] == "ok" and led == SLOTS else "fail"
    return {
        "state": state,
        "asked": client.address,
        "nodes": len(nodes),
        "nodes_up": up,
        "slots": SLOTS,
        "slots_led": led,
        "term": int(fields["cluster_current_epoch"]),
        "down": [f"{node['host']}:{node['port']}" for node in nodes if not node["up"]],
        "partitions": partitions_seen(client),
    }


def health_seen(target: Target, status: dict[str, Any]) -> dict[str, Any]:
    """Return the verdict of all reachable nodes, in the words of HTTP's `/status`.

    Raises:
        Refused, Unreachable: the server does not say.
    """
    found = survey(target)
    health = "degraded" if found.problems or status["down"] else "ok"
    return {
        "health": health if status["state"] == "ok" else "down",
        "problems": found.problems,
        "failures_tolerated": found.failures_tolerated,
    }


def partitions_seen(client: RespClient) -> list[dict[str, Any]]:
    """Return what the node that is asked knows of each partition it votes in.

    Raises:
        Refused, Unreachable: the server does not say.
    """
    return partitions_told(client.text("INFO", "partitions"))


def semantics_seen(client: RespClient) -> dict[str, Any]:
    """Return what each node runs and the semantics in use; None for those if the node is too old.

    Raises:
        Unreachable: the server does not say.
    """
    try:
        found = json.loads(client.text("RESPKV.SEMANTICS"))
    except Refused:
        return {"releases": {}, "semantics": None, "upgrade": None}
    in_use, newest = found["semantics"], found["newest"]
    return {
        "releases": {node["address"]: node["release"] for node in found["nodes"]},
        "semantics": in_use,
        "upgrade": COMMAND if in_use < newest else None,
    }


def _show_semantics(found: dict[str, Any]) -> str:
    """Return the lines for the releases that run and the semantics in use."""
    if found["semantics"] is None:
        return "runs   a release that does not say which"
    nodes_of: dict[str, list[str]] = {}
    for address, release in sorted(found["releases"].items()):
        nodes_of.setdefault(release, []).append(address)
    if len(nodes_of) == 1:
        runs = f"{next(iter(nodes_of))} on all nodes"
    else:
        runs = "; ".join(f"{release} on {', '.join(on)}" for release, on in nodes_of.items())
    uses = f"semantics {found['semantics']}"
    if found["upgrade"] is not None:
        once = "" if len(nodes_of) == 1 else "once all nodes run the newest release, "
        uses += f"; {once}switch on what is new, for good, with: {found['upgrade']}"
    return f"runs   {runs}\nuses   {uses}"


def _show_status(status: dict[str, Any]) -> str:
    lines = [
        f"state  {status['state']}, as {status['asked']} sees it",
        f"nodes  {status['nodes_up']} of {status['nodes']} up",
        f"slots  {status['slots_led']} of {status['slots']} with a leader that is up",
        f"term   {status['term']}",
    ]
    lines += [f"down   {address}" for address in status["down"]]
    health = f"health {status['health']}"
    if status["failures_tolerated"] is not None:
        health += f", tolerates {tolerance_text(status['failures_tolerated'])}"
    lines += [health, *[f"       {problem['what']}" for problem in status["problems"]]]
    return "\n".join([*lines, _show_semantics(status)])


def _show_nodes(nodes: list[dict[str, Any]]) -> str:
    rows = [["address", "state", "slots", "ranges", "term", "id"]]
    for node in nodes:
        rows.append(
            [
                f"{node['host']}:{node['port']}" + (" *" if node["asked"] else ""),
                "up" if node["up"] else "down",
                str(node["slots"]),
                str(len(node["ranges"])),
                str(node["term"]),
                node["id"],
            ]
        )
    return table(rows) + "\n* the node that was asked"


def _show_waiting(client: RespClient) -> str:
    """Return a line for each node that waits to join."""
    try:
        waiting = json.loads(client.text("RESPKV.MEMBERS"))["waiting"]
    except Refused:
        return ""  # an older release, or no cluster
    lines = [
        f"\n{each['address']} waits to join: respkv cluster add {each['id']}" for each in waiting
    ]
    return "".join(lines)


def table(rows: list[list[str]]) -> str:
    """Return rows under each other, each column as wide as its longest cell."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(
        "  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip()
        for row in rows
    )


def _show_owner(found: dict[str, Any]) -> str:
    owner = found["owner"]
    if owner is None:
        return f"slot {found['slot']}: no leader is known (an election is under way?)"
    address = f"{owner['host']}:{owner['port']}"
    down = "" if owner["up"] else ", which is down"
    return f"slot {found['slot']}: led by {address}{down}, term {owner['term']}, id {owner['id']}"


def cluster(arguments: list[str]) -> int:
    """Print what was asked for; return 1 if a slot, or the key's, has no leader that is up."""
    forget_services()
    shared = argparse.ArgumentParser(add_help=False)
    add_options(shared)
    shared.add_argument("--json", action="store_true", help="the same facts as one JSON value")
    parser = argparse.ArgumentParser(
        prog="respkv cluster", description="A cluster as one of its nodes sees it."
    )
    verbs = parser.add_subparsers(dest="verb", required=True)
    verbs.add_parser("status", parents=[shared], help="is every slot served?")
    verbs.add_parser("nodes", parents=[shared], help="a row for each node")
    verbs.add_parser("owner", parents=[shared], help="who leads a key").add_argument("key")
    replace = verbs.add_parser(
        "replace", parents=[shared], help="give the place of a node whose data is lost to a new one"
    )
    replace.add_argument("old", metavar="OLD_NODE_ID")
    replace.add_argument("--with", dest="new", default="", metavar="NEW_NODE_ID")
    replace.add_argument("--timeout", type=float, default=600.0, metavar="SECONDS")
    upgrade = verbs.add_parser(
        "upgrade", parents=[shared], help="switch on what is new in this release, for good"
    )
    upgrade.add_argument("--timeout", type=float, default=10.0, metavar="SECONDS")
    members.add_verbs(verbs, shared)
    options = parser.parse_args(arguments)
    try:
        target = Target(
            options.host, options.port, options.password, tls=tls_of(options), user=options.user
        )
    except ValueError as error:
        parser.error(str(error))
    if options.verb in ("replace", "upgrade", *members.VERBS):
        return _order(options, target)
    facts: Any
    try:
        with target.connect() as client:
            if options.verb == "status":
                facts = {**status_seen(client), **semantics_seen(client)}
                facts.update(health_seen(target, facts))
                shown, fine = _show_status(facts), facts["state"] == "ok"
            elif options.verb == "nodes":
                facts = nodes_seen(client)
                shown, fine = _show_nodes(facts) + _show_waiting(client), True
            else:
                facts = owner_seen(client, options.key)
                shown, fine = _show_owner(facts), bool(facts["owner"] and facts["owner"]["up"])
    except (Refused, Unreachable) as error:
        print(f"respkv cluster: {error}", file=sys.stderr)
        if isinstance(error, Unreachable):
            print("Name a node that runs with --host and --port.", file=sys.stderr)
        return 1
    print(json.dumps(facts) if options.json else shown)
    return 0 if fine else 1


def _order(options: argparse.Namespace, target: Target) -> int:
    """Change the members, or switch on what is new; 0 once all of it is done, or all is well."""

    def show(line: str) -> None:
        if not options.json:
            print(line, flush=True)

    try:
        if options.verb == "upgrade":
            facts = switch_on(target, options.timeout, show)
        elif options.verb in members.VERBS:
            facts = members.obey(options, target, show)
        else:
            facts = replace_node(target, options.old, options.new, options.timeout, show)
    except (Refused, Unreachable, NotDone) as error:
        print(f"respkv cluster {options.verb}: {error}", file=sys.stderr)
        return 1
    if options.json:
        print(json.dumps(facts))
    return 0 if facts.get("ok", True) else 1
