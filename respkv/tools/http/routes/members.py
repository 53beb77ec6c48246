"""`/cluster`: the member list and membership changes.

The changes are those of `respkv cluster`. A request returns once the metadata group has committed
it; replicas then move in the background.
"""

import asyncio
import json
import os
import time
from collections.abc import Callable
from typing import Annotated, Any, Final, Literal, NotRequired, TypedDict, cast

from fastapi import APIRouter, Body, Request, Response
from pydantic import BaseModel, Field
from starlette.concurrency import run_in_threadpool

from respkv.replication.cluster.health import DOWN, condition_of
from respkv.replication.cluster.topology import METADATA
from respkv.tools.admin.goals import Goal
from respkv.tools.admin.health import member_condition
from respkv.tools.admin.members import submit_change
from respkv.tools.admin.membership import MembershipReader, delays, is_settled, merge_reports
from respkv.tools.admin.replace import NodeReplacement
from respkv.tools.admin.waiting import OperationTimeout
from respkv.tools.http.backend.connection import DEFAULT_USER
from respkv.tools.http.overview.collector import Collector
from respkv.tools.http.problems import Problem
from respkv.tools.http.routes.common import JSON, nodes_of, problems
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.target import Target

router = APIRouter(prefix="/cluster", tags=["cluster"])


REPLY_TIMEOUT_SECONDS: Final = 2.0  # a slower node is left out
COMMIT_TIMEOUT_SECONDS: Final = 5.0
_MEMBERS_COMMAND: Final = "RESPKV.MEMBERS"
PROGRESS_PATH: Final = "/cluster/nodes"  # the Location at which clients poll for progress
NODE_ID: Final = "^([0-9a-f]{40})?$"
# Prefixes of the nodes' error messages that map to 404.
NOT_FOUND_PREFIXES: Final = ("no node of this cluster has the id", "there is no partition")


# --- member list ---------------------------------------------------------------------------------


class MemberRow(TypedDict):
    """A member node.

    `duty` is its state: "holding" (active), "drained" (its replicas move or have moved to other
    nodes) or "leaving". `copies` counts its replicas, and `coming` those being moved to it.
    """

    id: str
    address: str
    zone: str
    duty: str
    up: bool
    condition: str
    copies: int
    coming: int


class WaitingRow(TypedDict):
    """A node that is waiting to join the cluster."""

    id: str
    address: str


# A partition being moved. The byte counts are for the snapshot in transfer; 0 if there is none.
MoveRow = TypedDict(
    "MoveRow",
    {"partition": int, "from": list[str], "to": list[str], "sent_bytes": int, "bytes": int},
)


class Members(TypedDict):
    """The members, joining nodes and replica moves of the cluster.

    `copies` is the replication factor. `is_settled` is true if nothing moves or splits and no node
    is leaving. The response to a change that lowers fault tolerance has `warnings`.
    """

    is_settled: bool
    copies: int
    moving: int  # partitions
    members: list[MemberRow]
    waiting: list[WaitingRow]
    moves: list[MoveRow]  # only partitions whose leader is reachable
    waits_for: list[str]  # what delays the change or the moves, in words
    warnings: NotRequired[list[str]]


class PlannedRow(TypedDict):
    """A partition that would move. `to` is empty if it would only lose a surplus replica."""

    partition: int
    to: list[str]


class Plan(TypedDict):
    """The moves that a rebalance would make."""

    moves: list[PlannedRow]


class Replacement(TypedDict):
    """The progress of replacing a lost node with a new one, in partitions."""

    old: str
    new: str
    partitions: int
    done: int


_OLD: Final = "6f1d4be1c2a9c1b3f0b7c0d5a4e39f28d7c6b5a4"
_NEW: Final = "b52c8e0f7a6d4c3b2a1908f7e6d5c4b3a2918070"
_SETTLED: Final = Members(
    is_settled=True,
    copies=3,
    moving=0,
    members=[
        MemberRow(
            id=_OLD,
            address="10.0.0.1:6379",
            zone="a",
            duty="holding",
            up=True,
            condition="healthy",
            copies=16,
            coming=0,
        )
    ],
    waiting=[WaitingRow(id=_NEW, address="10.0.0.4:6379")],
    moves=[],
    waits_for=[],
)
_MOVING: Final = {
    **_SETTLED,
    "is_settled": False,
    "moving": 1,
    "waiting": [],
    "moves": [
        {"partition": 3, "from": [_OLD], "to": [_NEW], "sent_bytes": 524288, "bytes": 2097152}
    ],
}
_REPLACING: Final = {"old": _OLD, "new": _NEW, "partitions": 16, "done": 4}


def _response(description: str, model: Any, **examples: Any) -> dict[str, Any]:
    """Return the OpenAPI description of a response, with examples."""
    values = {name: {"value": value} for name, value in examples.items()}
    return {"description": description, "model": model, "content": {JSON: {"examples": values}}}


def _change_responses(model: Any = Members, **more: Any) -> dict[int | str, dict[str, Any]]:
    """Return the OpenAPI description of the responses to a membership change."""
    accepted = _response("Accepted; replicas are moving", model, moving=_MOVING, **more)
    accepted["headers"] = {
        "Location": {"description": "URL to poll for progress", "schema": {"type": "string"}}
    }
    return {
        200: _response("The change is complete", model, settled=_SETTLED),
        202: accepted,
        **problems(400, 401, 404, 409, 503, 504),
    }


@router.get(
    "/nodes",
    responses={
        200: _response("The members", Members, settled=_SETTLED, moving=_MOVING),
        **problems(401, 409, 503),
    },
)
async def list_nodes(request: Request) -> Members:
    """List the members with their states and replica counts, joining nodes, and active moves."""
    collector: Collector = request.app.state.collector
    nodes = nodes_of(request)
    rows = [row for row in (await collector.latest())["nodes"] if row["up"]]
    replies = await asyncio.gather(
        *(
            nodes.try_node(REPLY_TIMEOUT_SECONDS, row["host"], row["port"], _MEMBERS_COMMAND)
            for row in rows
        )
    )
    reports = [json.loads(reply) for reply in replies if reply is not None]
    reports = reports or [await _run(request, lambda target: target.call_json(_MEMBERS_COMMAND))]
    membership = merge_reports(reports)
    # List a joining node only once all nodes know it, so that any of them can add it.
    known = set.intersection(*[{row["id"] for row in each["waiting"]} for each in reports])
    membership["waiting"] = [row for row in membership["waiting"] if row["id"] in known]
    return _listed(membership)


def _listed(membership: dict[str, Any], is_pending: bool = False) -> Members:
    moves = {int(number): move for number, move in membership["moves"].items()}
    is_pending = is_pending or not is_settled(membership)
    return Members(
        is_settled=not is_pending,
        copies=membership["copies"],
        moving=membership["moving"],
        members=[row | {"condition": member_condition(row).name} for row in membership["members"]],
        waiting=membership["waiting"],
        moves=[_move_row(number, moves[number]) for number in sorted(moves) if number != METADATA],
        waits_for=delays(membership) if is_pending else [],
    )


def _move_row(partition: int, move: dict[str, Any]) -> MoveRow:
    return {
        "partition": partition,
        "from": [node_id for node_id in move["from"] if node_id],  # skip nodes that were removed
        "to": move["to"],
        "sent_bytes": move["sent_bytes"],
        "bytes": move["bytes"],
    }


# --- membership changes --------------------------------------------------------------------------


class NewNode(BaseModel):
    """A node to add to the cluster."""

    id: str = Field(
        "",
        pattern=NODE_ID,
        description="ID of the new node. A replacement defaults to the node at the old address",
    )
    replaces: str = Field(
        "", pattern=NODE_ID, description="ID of the node whose data is permanently lost"
    )


class Duty(BaseModel):
    """The desired state of a member: "holding" (active) or "drained"."""

    duty: Literal["holding", "drained"]


class Copies(BaseModel):
    """The replication factor: the number of replicas of each partition."""

    copies: int = Field(ge=1, le=1000)


class Move(BaseModel):
    """A request to move one replica of a partition to another node."""

    partition: int = Field(ge=0, lt=METADATA)
    to: str = Field(min_length=1, pattern=NODE_ID, description="ID of the destination node")


def _examples(**values: Any) -> Any:
    return Body(openapi_examples={name: {"value": value} for name, value in values.items()})


@router.post("/nodes", responses=_change_responses(Members | Replacement, replacing=_REPLACING))
async def add_node(
    request: Request,
    response: Response,
    node: Annotated[NewNode, _examples(add={"id": _NEW}, replace={"replaces": _OLD})],
) -> Members | Replacement:
    """Add a node that is waiting to join, or let it replace a node whose data is lost.

    Start the node with `--cluster-join` first. 202 means that the change is committed and data is
    being copied. Repeating the request returns 200 once the change is complete.
    """
    if node.replaces:
        return await _replace(request, response, node.replaces, node.id)
    if not node.id:
        raise _refusal("`id` is required; GET /cluster/nodes lists the nodes waiting to join")
    return await _submit(request, response, "ADD", node.id)


@router.delete(
    "/nodes/{node_id}", responses=_change_responses(Members | Replacement, replacing=_REPLACING)
)
async def remove_node(request: Request, response: Response, node_id: str) -> Members | Replacement:
    """Remove a node permanently. Its replicas move to other nodes, and then its process exits.

    An unreachable node is removed immediately and its data is abandoned. If a new node is waiting
    to join at the same address, it replaces the old one.
    """
    seen = await list_nodes(request)
    if any(row["id"] == node_id and row["up"] for row in seen["members"]):
        return await _submit(request, response, "REMOVE", node_id)
    try:
        return await _replace(request, response, node_id, "")
    except Problem as no_successor:
        if no_successor.status != 409:
            raise
        try:
            return await _submit(request, response, "REMOVE", node_id)
        except Problem as problem:
            problem.detail = (
                f"{no_successor.detail}. Removal without a replacement: {problem.detail}"
            )
            raise


@router.patch("/nodes/{node_id}", responses=_change_responses())
async def change_duty(
    request: Request,
    response: Response,
    node_id: str,
    duty: Annotated[Duty, _examples(drain={"duty": "drained"}, take_back={"duty": "holding"})],
) -> Members:
    """Drain a node, which moves its replicas away but keeps it a member, or reactivate it."""
    subcommand = "DRAIN" if duty.duty == "drained" else "ADD"
    return await _submit(request, response, subcommand, node_id)


@router.put("/copies", responses=_change_responses())
async def set_copies(
    request: Request, response: Response, copies: Annotated[Copies, _examples(three={"copies": 3})]
) -> Members:
    """Set the replication factor. Each replica of a partition is on a different node."""
    return await _submit(request, response, "COPIES", str(copies.copies))


@router.post("/moves", responses=_change_responses())
async def move_copy(
    request: Request,
    response: Response,
    move: Annotated[Move, _examples(one={"partition": 3, "to": _NEW})],
) -> Members:
    """Move one replica of a partition to a node. The next rebalance may move it back."""
    return await _submit(request, response, "MOVE", str(move.partition), move.to)


@router.delete("/moves", responses=_change_responses())
async def cancel_moves(request: Request, response: Response) -> Members:
    """Cancel unfinished moves, splits, drains and removals. A finished drain stays."""
    return await _submit(request, response, "CANCEL")


@router.get(
    "/rebalance",
    responses={
        200: _response("The planned moves", Plan, plan={"moves": [{"partition": 3, "to": [_NEW]}]}),
        **problems(401, 409, 503),
    },
)
async def plan_rebalance(request: Request) -> Plan:
    """Return the moves that `POST /cluster/rebalance` would make, without making them."""
    plan = await _run(request, lambda target: target.call_json(_MEMBERS_COMMAND, "PLAN"))
    return Plan(moves=[{"partition": int(each), "to": to} for each, to in plan["moves"].items()])


@router.post("/rebalance", responses=_change_responses())
async def rebalance(request: Request, response: Response) -> Members:
    """Move every replica to its position on the hash ring, undoing manual moves."""
    return await _submit(request, response, "REBALANCE")


async def _submit(request: Request, response: Response, *argv: str) -> Members:
    """Submit an admin request, wait for its commit, and return the member list."""

    def submit(target: Target) -> Members:
        reader = MembershipReader(target)
        try:
            earlier = reader.read().get("changing", ())
            if argv[0] == "REMOVE":
                reader.avoid([argv[1]])
            plan = submit_change(reader.target, time.monotonic() + COMMIT_TIMEOUT_SECONDS, *argv)
            membership = reader.read()
        except Unreachable as error:
            advice = "Check GET /cluster/nodes, and try again if the change is not there"
            raise Problem(504, f"{error}. {advice}") from None
        is_done = Goal(argv, plan, earlier).is_reached(membership)
        _accept_if_pending(response, is_done)
        seen = _listed(membership, not is_done)
        if "warnings" in plan:
            seen["warnings"] = plan["warnings"]
        if "left_out" in plan:
            seen.setdefault("warnings", []).append(f"some moves were left out: {plan['left_out']}")
        return seen

    return await _run(request, submit)


async def _replace(request: Request, response: Response, old_id: str, new_id: str) -> Replacement:
    def replace(target: Target) -> Replacement:
        reader, deadline = MembershipReader(target), time.monotonic() + COMMIT_TIMEOUT_SECONDS
        replacement = NodeReplacement(reader, old_id, new_id, deadline)
        _accept_if_pending(response, replacement.is_reached(reader.read()))
        return cast(Replacement, replacement.summary)

    return await _run(request, replace)


async def _run[T](request: Request, work: Callable[[Target], T]) -> T:
    """Run blocking admin requests, and raise their failure as a `Problem`."""
    try:
        return await run_in_threadpool(work, await _target(request))
    except ErrorReply as error:
        raise _refusal(str(error)) from None
    except (Unreachable, OperationTimeout) as error:  # a change may have been committed
        raise Problem(503, f"{error}. Try again", {"Retry-After": "1"}) from None


async def _target(request: Request) -> Target:
    """Return this HTTP server's own node, unless another one is healthier."""
    nodes = nodes_of(request)
    collector: Collector = request.app.state.collector
    ranks = {(nodes.host, nodes.port): DOWN}
    for row in (await collector.latest())["nodes"]:
        ranks[row["host"], row["port"]] = condition_of(row["condition"]).rank + row["up"]
    host, port = max(ranks, key=ranks.__getitem__)
    user, password = map(os.fsdecode, nodes.login)
    user = "" if nodes.login.user == DEFAULT_USER else user
    return Target(host, port, password, tls=nodes.topology.monitor.tls, user=user)


def _accept_if_pending(response: Response, is_done: bool) -> None:
    if not is_done:
        response.status_code = 202
        response.headers["Location"] = PROGRESS_PATH


def _refusal(text: str) -> Problem:
    """Convert a node's refusal to a 403, 404 or 409 with the node's message."""
    reason = text.removeprefix("ERR ")
    if reason.startswith("NOPERM "):
        return Problem(403, reason)
    if reason.startswith(NOT_FOUND_PREFIXES):
        return Problem(404, f"{reason}; GET /cluster lists the nodes and partitions")
    return Problem(409, reason, title="Conflict with the cluster's state")
