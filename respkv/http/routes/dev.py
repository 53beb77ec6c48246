"""A dev-cluster's nodes may be killed for a look, while a writer counts that nothing gets lost."""

from enum import StrEnum
from typing import Any

from fastapi import APIRouter, Request

from respkv.admin.dev_state import DevError, order
from respkv.http.backend.dev_writer import DevWriter
from respkv.http.problems import Problem, unavailable
from respkv.http.routes.common import problems

router = APIRouter(prefix="/dev", tags=["dev-cluster"])


class Verb(StrEnum):
    """What can be done to a node, as `respkv dev-cluster` does it."""

    kill = "kill"
    pause = "pause"
    resume = "resume"
    start = "start"


@router.post("/nodes/{number}/{verb}", responses=problems(400, 409, 503))
def give_order(request: Request, number: int, verb: Verb) -> dict[str, Any]:
    """Kill (-9), pause, resume or start a node of the dev-cluster; `number` counts from 1."""
    try:
        answer = order(request.app.state.dev_control, verb.value, str(number))
    except DevError as error:
        raise Problem(409, str(error), title="The node cannot do this now") from None
    except OSError:
        raise unavailable("The dev-cluster does not answer") from None
    node: dict[str, Any] = answer["node"]
    return node


@router.get("/writer")
async def writer(request: Request) -> dict[str, int]:
    """How many writes were acknowledged, and how many of them are gone.

    The writer begins when it is first asked, and stops 10 s after it was last asked.
    """
    dev_writer: DevWriter = request.app.state.dev_writer
    return dev_writer.ask()
