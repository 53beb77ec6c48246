"""The members of a cluster: who they are, who waits to join, and orders that change them.

Orders are those of `respkv cluster`. They are decided at once, and copies then move by themselves.
"""

import asyncio
import json
import time
from typing import Annotated, Any, Final, Literal

from fastapi import APIRouter, Body, Request, Response
from pydantic import BaseModel, Field
from redis.exceptions import ResponseError
from starlette.concurrency import run_in_threadpool
from typing_extensions import TypedDict  # pydantic reads that of `typing` from Python 3.12 on

from respkv.admin.client import Refused, Unreachable
from respkv.admin.members import give
from respkv.admin.replace import NotDone, decide, progress
from respkv.admin.target import Target
from respkv.cluster.topology import LEAVING, METADATA
from respkv.http.backend.client import NOT_REACHED, Nodes
from respkv.http.backend.collector import Collector
from respkv.http.problems import Problem, text_of, unavailable
from respkv.http.routes.common import JSON, problems

router = APIRouter(prefix="/cluster", tags=["cluster"])

ANSWER_SECONDS: Final = 2.0  # of a node; one that takes longer is left out
DECIDED_SECONDS: Final = 5.0
_ASKED: Final = "RESPKV.MEMBERS"
PLACE: Final = "/cluster/nodes"  # where to look how far it is
NODE_ID: Final = "^([0-9a-f]{40})?$"
UNKNOWN: Final = ("no node of this cluster has the id", "there is no partition")


# --- who there is --------------------------------------------------------------------------------


class MemberRow(TypedDict):
    """A member. `duty` is "holding", "drained" (others have or take its copies) or "leaving"."""

    id: str
    address: str
    zone: str
    duty: str
    up: bool
    copies: int  # of partitions
    coming: int  # copies that it is to get


class WaitingRow(TypedDict):
    """A node that waits to be added."""

    id: str
    address: str


# One partition on its way; the bytes are those of the copy that is being sent, 0 between two.
MoveRow = TypedDict(
    "MoveRow",
    {"partition": int, "from": list[str], "to": list[str], "sent_bytes": int, "bytes": int},
)


class Members(TypedDict):
    """Who there is, and what changes. It is settled once nothing moves and nobody leaves."""

    is_settled: bool
    copies: int  # of each partition
    moving: int  # partitions
    members: list[MemberRow]
    waiting: list[WaitingRow]
    moves: list[MoveRow]  # those whose leader answers


class PlannedRow(TypedDict):
    """A partition that would move. Nobody gets it where there are too many copies."""

    partition: int
    to: list[str]


class Plan(TypedDict):
    """What would move."""

    moves: list[PlannedRow]


class Replacement(TypedDict):
    """How far it is that a new node takes the place of an old one."""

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
            copies=16,
            coming=0,
        )
    ],
    waiting=[WaitingRow(id=_NEW, address="10.0.0.4:6379")],
    moves=[],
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


def _shown(description: str, model: Any, **examples: Any) -> dict[str, Any]:
    """Return how OpenAPI shows an answer."""
    values = {name: {"value": value} for name, value in examples.items()}
    return {"description": description, "model": model, "content": {JSON: {"examples": values}}}


def _orders(model: Any = Members, **more: Any) -> dict[int | str, dict[str, Any]]:
    """Return how OpenAPI shows the answers to an order."""
    under_way = _shown("It is decided, and copies move", model, moving=_MOVING, **more)
    under_way["headers"] = {
        "Location": {"description": "where to see how far it is", "schema": {"type": "string"}}
    }
    return {
        200: _shown("It is done", model, settled=_SETTLED),
        202: under_way,
        **problems(400, 401, 404, 409, 503, 504),
    }


@router.get(
    "/nodes",
    responses={
        200: _shown("The members", Members, settled=_SETTLED, moving=_MOVING),
        **problems(401, 409, 503),
    },
)
async def list_nodes(request: Request) -> Members:
    """The members with their duties and copies, the nodes that wait to join, and what moves."""
    collector: Collector = request.app.state.collector
    nodes: Nodes = request.app.state.nodes
    rows = [row for row in (await collector.latest())["nodes"] if row["up"]]
    replies = await asyncio.gather(
        *(nodes.ask_in_time(ANSWER_SECONDS, row["host"], row["port"], _ASKED) for row in rows)
    )
    told = [json.loads(reply) for reply in replies if reply is not None]
    return _merged(told or [await _told_by_own_node(nodes)])


async def _told_by_own_node(nodes: Nodes) -> dict[str, Any]:
    """Return what the node of this process says.

    Raises:
        Problem: it refuses, as one that is in no cluster does, or does not answer.
    """
    try:
        told: dict[str, Any] = json.loads(await nodes.ask_node(nodes.host, nodes.port, _ASKED))
    except ResponseError as error:
        raise _refusal(text_of(error)) from None
    except NOT_REACHED:
        raise unavailable("The node does not answer") from None
    return told


def _merged(told: list[dict[str, Any]]) -> Members:
    """Return what all nodes say together: some hear of a change later than others."""
    newest = max(told, key=lambda each: int(each["version"]))
    members: list[MemberRow] = newest["members"]
    known = {row["id"] for row in members}
    # Who waits is heard of by one node after another; all of them, so that it can be added now.
    heard_of = set.intersection(*[{row["id"] for row in each["waiting"]} for each in told]) - known
    moves = {int(number): move for each in told for number, move in each["moves"].items()}
    moves.pop(METADATA, None)
    return Members(
        is_settled=not newest["moving"] and all([row["duty"] != LEAVING for row in members]),
        copies=newest["copies"],
        moving=newest["moving"],
        members=members,
        waiting=[row for row in newest["waiting"] if row["id"] in heard_of],
        moves=[_move_row(number, moves[number]) for number in sorted(moves)],
    )


def _move_row(partition: int, move: dict[str, Any]) -> MoveRow:
    return {
        "partition": partition,
        "from": [node_id for node_id in move["from"] if node_id],  # without those given up
        "to": move["to"],
        "sent_bytes": move["sent_bytes"],
        "bytes": move["bytes"],
    }


# --- orders --------------------------------------------------------------------------------------


class NewNode(BaseModel):
    """A node that is to come into the cluster."""

    id: str = Field(
        "",
        pattern=NODE_ID,
        description="of the new node; a replacement without it is who waits at the old address",
    )
    replaces: str = Field(
        "", pattern=NODE_ID, description="id of the node whose data is lost for ever"
    )


class Duty(BaseModel):
    """What a member is to do."""

    duty: Literal["holding", "drained"]


class Copies(BaseModel):
    """How many copies each partition is to have."""

    copies: int = Field(ge=1, le=1000)


class Move(BaseModel):
    """One copy that is to be on another node."""

    partition: int = Field(ge=0, lt=METADATA)
    to: str = Field(min_length=1, pattern=NODE_ID, description="id of the node that gets it")


def _examples(**values: Any) -> Any:
    return Body(openapi_examples={name: {"value": value} for name, value in values.items()})


@router.post("/nodes", responses=_orders(Members | Replacement, replacing=_REPLACING))
async def add_node(
    request: Request,
    response: Response,
    node: Annotated[NewNode, _examples(add={"id": _NEW}, replace={"replaces": _OLD})],
) -> Members | Replacement:
    """Add a node that waits to join, or have it take the place of one whose data is lost.

    Start it first, with `--cluster-join`. 202 says that it is decided and that data is being copied;
    asked again, 200 that all is done.
    """
    if node.replaces:
        return await _replace(request, response, node.replaces, node.id)
    if not node.id:
        raise _refusal("name the node that is to join in `id`: GET /cluster/nodes lists who waits")
    return await _order(request, response, "ADD", node.id)


@router.delete("/nodes/{node_id}", responses=_orders(Members | Replacement, replacing=_REPLACING))
async def remove_node(request: Request, response: Response, node_id: str) -> Members | Replacement:
    """Remove a node for good: it leaves once others have its copies, and its process ends.

    One that is not reached is given up at once, with its data. If a new node waits at its address,
    that one takes its place.
    """
    seen = await list_nodes(request)
    if any(row["id"] == node_id and row["up"] for row in seen["members"]):
        return await _order(request, response, "REMOVE", node_id)
    try:
        replacement = await _replace(request, response, node_id, "")
    except Problem as no_successor:
        if no_successor.status != 409:
            raise
        try:
            return await _order(request, response, "REMOVE", node_id)
        except Problem as problem:
            problem.detail = f"{no_successor.detail}. Without a new node: {problem.detail}"
            raise
    return replacement if replacement["new"] else seen  # it was removed before


@router.patch("/nodes/{node_id}", responses=_orders())
async def change_duty(
    request: Request,
    response: Response,
    node_id: str,
    duty: Annotated[Duty, _examples(drain={"duty": "drained"}, take_back={"duty": "holding"})],
) -> Members:
    """Drain a node, so that others have its copies while it stays a member, or take it back."""
    verb = "DRAIN" if duty.duty == "drained" else "ADD"
    return await _order(request, response, verb, node_id)


@router.put("/copies", responses=_orders())
async def set_copies(
    request: Request, response: Response, copies: Annotated[Copies, _examples(three={"copies": 3})]
) -> Members:
    """Have as many copies of each partition from now on, each on another node."""
    return await _order(request, response, "COPIES", str(copies.copies))


@router.post("/moves", responses=_orders())
async def move_copy(
    request: Request,
    response: Response,
    move: Annotated[Move, _examples(one={"partition": 3, "to": _NEW})],
) -> Members:
    """Move one copy of a partition to a node, until the next order that places all copies anew."""
    return await _order(request, response, "MOVE", str(move.partition), move.to)


@router.delete("/moves", responses=_orders())
async def cancel_moves(request: Request, response: Response) -> Members:
    """Leave all copies where they are. Nodes that were drained or to leave hold copies again."""
    return await _order(request, response, "CANCEL")


@router.get(
    "/rebalance",
    responses={
        200: _shown("What would move", Plan, plan={"moves": [{"partition": 3, "to": [_NEW]}]}),
        **problems(401, 409, 503),
    },
)
async def plan_rebalance(request: Request) -> Plan:
    """What a POST here would move; this changes nothing."""
    target = await _target(request)
    try:
        plan = await run_in_threadpool(target.ask, _ASKED, "PLAN")
    except Refused as error:
        raise _refusal(str(error)) from None
    except Unreachable as error:
        raise unavailable(str(error)) from None
    return Plan(moves=[{"partition": int(each), "to": to} for each, to in plan["moves"].items()])


@router.post("/rebalance", responses=_orders())
async def rebalance(request: Request, response: Response) -> Members:
    """Have every copy where the ring places it, after copies were moved one by one."""
    return await _order(request, response, "REBALANCE")


async def _order(request: Request, response: Response, *order: str) -> Members:
    """Have an order decided, and return what there is then."""
    target = await _target(request)
    try:
        await run_in_threadpool(give, target, time.monotonic() + DECIDED_SECONDS, *order)
    except Refused as error:
        raise _refusal(str(error)) from None
    except NotDone as error:
        raise Problem(503, f"{error}. Try again", {"Retry-After": "1"}) from None
    except Unreachable as error:
        raise Problem(
            504, f"{error}. GET /cluster/nodes tells whether it was decided; if not, try again"
        ) from None
    seen = await list_nodes(request)
    _show_place(response, seen["is_settled"])
    return seen


async def _replace(request: Request, response: Response, old_id: str, new_id: str) -> Replacement:
    target = await _target(request)

    def replace() -> Replacement:
        newcomer = decide(target, old_id, new_id, time.monotonic() + DECIDED_SECONDS)
        phases, partitions = progress(target, old_id)
        done = sum([phase == "done" for phase in phases.values()])
        return Replacement(old=old_id, new=newcomer, partitions=partitions, done=done)

    try:
        found = await run_in_threadpool(replace)
    except Refused as error:
        raise _refusal(str(error)) from None
    except (Unreachable, NotDone) as error:
        raise unavailable(str(error)) from None
    _show_place(response, not found["new"] or 0 < found["partitions"] == found["done"])
    return found


async def _target(request: Request) -> Target:
    """Return the node of this process, or another one while that is not reached."""
    nodes: Nodes = request.app.state.nodes
    collector: Collector = request.app.state.collector
    own = (nodes.host, nodes.port)
    up = [(row["host"], row["port"]) for row in (await collector.latest())["nodes"] if row["up"]]
    host, port = own if own in up or not up else up[0]
    return Target(host, port, nodes.password, tls=nodes.tls)


def _show_place(response: Response, is_done: bool) -> None:
    if not is_done:
        response.status_code = 202
        response.headers["Location"] = PLACE


def _refusal(text: str) -> Problem:
    """Return the cluster's own reason, which says what to do."""
    reason = text.removeprefix("ERR ")
    if reason.startswith(UNKNOWN):
        return Problem(404, f"{reason}: GET /cluster lists them")
    return Problem(409, reason, title="The cluster cannot do this now")
