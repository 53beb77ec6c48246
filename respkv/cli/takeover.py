"""`respkv cluster takeover`: shows the plan, asks for confirmation, and gives the verdict."""

import argparse
import time
from collections.abc import Callable
from typing import Any, Final

from respkv.base.config.parsers import shown_address
from respkv.cli.confirmation import confirm_explicitly
from respkv.replication.cluster.addresses import is_loopback_host
from respkv.replication.cluster.join import rejoin_steps
from respkv.tools.admin.takeover import plan_takeover, take_over
from respkv.tools.backup.times import format_duration, format_time, now_ms
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.target import Target

NOTHING_LOST: Final = "no acknowledged write is lost, unless the other site has taken over"
MAY_BE_LOST: Final = (
    "acknowledged writes may be lost, and the other site may still take writes: keep clients away "
    "from it"
)
ONLY_ONE_SITE: Final = (
    "only one site may take over. If the other one has, or does later, both take writes and never "
    "meet again"
)


def run_takeover(
    options: argparse.Namespace, target: Target, show: Callable[[str], None]
) -> dict[str, Any]:
    """Show the plan and, once it is confirmed, carry it out; raises like `run_subcommand`."""
    plan = plan_takeover(target, time.monotonic() + options.timeout)
    for node in plan["survivors"]:  # a node that grew from a standalone server may lack its host
        if node["address"].startswith(":"):
            node["address"] = shown_address(target.host, int(node["address"][1:]))
    for line in _plan_lines(plan):
        show(line)
    verdict = MAY_BE_LOST if plan["doubts"] else NOTHING_LOST
    if options.dry_run:
        show(f"nothing was changed. After a takeover, {verdict}")
        return {**plan, "verdict": verdict, "done": False}
    if plan["doubts"] and not options.accept_loss:
        raise ErrorReply(
            f"nothing was changed, because writes may be lost: {'; '.join(plan['doubts'])}. Start "
            "the other site if you can, or else add --accept-loss"
        )
    confirm_explicitly([ONLY_ONE_SITE], options.yes)
    membership = take_over(target, plan, time.monotonic() + options.timeout, show)
    show(f"done: {verdict}")
    if membership["moving"]:
        show("replicas are being rebuilt: respkv cluster check shows the progress")
    show(f"to fail back, stop each old node, {rejoin_steps(_join_address(plan, target))}")
    show("then add those nodes with respkv cluster add; see docs/sites.md#failback")
    return {**plan, "verdict": verdict, "done": True}


def _join_address(plan: dict[str, Any], target: Target) -> str:
    """Return a survivor's address for the old nodes; empty if none is known."""
    host, _, port = plan["join"].rpartition(":")
    if host:
        return f"{host}:{port}"
    # A node that was grown from a standalone server does not know its host.
    is_local = all([is_loopback_host(each["address"].rpartition(":")[0]) for each in plan["lost"]])
    is_usable = is_local or not is_loopback_host(target.host)
    return shown_address(target.host, target.port) if is_usable else ""


def _plan_lines(plan: dict[str, Any]) -> list[str]:
    """Describe a plan to the operator who must confirm it."""
    contact_ms = plan["last_contact_ms"]
    age = format_duration(max(0, now_ms() - contact_ms))
    return [
        f"these nodes go on:         {_nodes(plan['survivors'])}",
        f"these are removed forever: {_nodes(plan['lost'])}",
        f"last contact with them:    {format_time(contact_ms)}, {age} ago",
        *[f"writes may be lost: {doubt}" for doubt in plan["doubts"]],
    ]


def _nodes(nodes: list[dict[str, str]]) -> str:
    names = [each["address"] + (f" ({each['zone']})" if each["zone"] else "") for each in nodes]
    return ", ".join(names) or "none"
