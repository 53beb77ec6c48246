"""What is wrong with a cluster, in words, and what to do."""

from typing import Any

from respkv.admin.client import Refused
from respkv.admin.health import Problem
from respkv.admin.target import Target


def problems(target: Target, seen: dict[str, Any], reported: list[Problem]) -> list[Problem]:
    """Return what is wrong, worst first, each with what to do.

    `seen` is the reply to RESPKV.MEMBERS; `reported` are the problems that a `survey` has found.

    Raises:
        Unreachable: nobody answers.
    """
    found: list[Problem] = []

    def note(what: str, do: str) -> None:
        found.append({"what": what, "do": do})

    members = seen["members"]
    down = [each for each in members if not each["up"]]
    without = seen["without_majority"]
    if without:
        note(
            f"{_count(without, 'partition')} cannot take writes: most nodes with a copy are down",
            "start these nodes again",
        )
    for each in down:
        note(
            f"node {each['id']} at {each['address']} is not reached",
            "start it again, or restart it if it hangs. If its data is lost for ever, start a node "
            f"with an empty directory and run respkv cluster replace {each['id']}, or run "
            f"respkv cluster remove {each['id']}",
        )
    found += reported
    holding = [each for each in members if each["duty"] == "holding"]
    if len(holding) < seen["copies"]:
        note(
            f"there are {len(holding)} nodes for {seen['copies']} copies of everything",
            "add a node, or run respkv cluster copies with a lower number",
        )
    if seen["crowded"]:
        note(
            f"{_count(seen['crowded'], 'partition')} have copies in one zone although there are "
            "more zones",
            "run respkv cluster rebalance",
        )
    for each in seen["waiting"]:
        note(
            f"node {each['id']} at {each['address']} waits to join",
            f"run respkv cluster add {each['id']}",
        )
    if not seen["version"]:
        note("what is new in this release is not switched on", "run respkv cluster upgrade")
    elif not (seen["moving"] or down) and _moves_wanted(target):
        note(
            "copies are not where the ring would place them",
            "see respkv cluster rebalance --dry-run",
        )
    return found


def _moves_wanted(target: Target) -> int:
    try:
        return len(target.ask("RESPKV.MEMBERS", "PLAN")["moves"])
    except Refused:
        return 0


def _count(number: int, what: str) -> str:
    return f"{number} {what}{'' if number == 1 else 's'}"
