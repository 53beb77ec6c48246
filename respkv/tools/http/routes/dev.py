"""Routes of a dev-cluster: fault injection, and a demo writer that detects lost writes."""

from enum import StrEnum
from typing import Any

from fastapi import APIRouter, Request

from respkv.tools.admin.dev_state import DevError, send_request
from respkv.tools.http.overview.dev_writer import DevWriter
from respkv.tools.http.problems import Problem, unavailable
from respkv.tools.http.routes.common import nodes_of, problems

router = APIRouter(prefix="/dev", tags=["dev-cluster"])


class Verb(StrEnum):
    """An action on a node, as in `respkv dev-cluster`."""

    kill = "kill"
    pause = "pause"
    resume = "resume"
    start = "start"


@router.get("/nodes", responses=problems(503))
def list_processes(request: Request) -> list[dict[str, Any]]:
    """List the nodes that the dev-cluster has started: their number, port and process state."""
    nodes: list[dict[str, Any]] = _ask_supervisor(request, "status")["nodes"]
    return nodes


# The names `Verb`, `verb` and `give_order` are part of the OpenAPI document.
@router.post("/nodes/{number}/{verb}", responses=problems(400, 409, 503))
def give_order(request: Request, number: int, verb: Verb) -> dict[str, Any]:
    """Kill (SIGKILL), pause, resume or start a node of the dev-cluster; `number` starts at 1."""
    node: dict[str, Any] = _ask_supervisor(request, verb.value, str(number))["node"]
    return node


def _ask_supervisor(request: Request, *words: str) -> dict[str, Any]:
    try:
        return send_request(request.app.state.dev_control, *words)
    except DevError as error:
        raise Problem(409, str(error), title="Invalid action for the node's state") from None
    except OSError:
        raise unavailable("The dev-cluster is unreachable") from None


@router.get("/writer")
async def writer(request: Request) -> dict[str, int]:
    """Return how many writes of the demo writer were acknowledged, and how many were lost.

    The writer starts with the first request, and stops 10 seconds after the last one.
    """
    dev_writer: DevWriter = request.app.state.dev_writer
    return dev_writer.poll(nodes_of(request))
