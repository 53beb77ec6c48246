"""Runs an agent of six steps with the manual's recipe, and prints each step and the result.

    REDIS_URL=... python -m tests.applications.search.agent [PID]

With a PID, step 2 kills that process, and step 4 kills the agent.
"""

import operator
import os
import signal
import sys
from typing import Annotated, TypedDict

from langgraph.graph import END, START, StateGraph

from tests.manual.pages import examples


class State(TypedDict):
    steps: Annotated[list[int], operator.add]


def step(state):
    number = len(state["steps"])
    print(number, end=" ", flush=True)
    if sys.argv[1:] and number in (2, 4):
        os.kill(int(sys.argv[1]) if number == 2 else os.getpid(), signal.SIGKILL)
    return {"steps": [number]}


if __name__ == "__main__":
    builder = StateGraph(State).add_node(step).add_edge(START, "step")
    builder.add_conditional_edges("step", lambda state: "step" if len(state["steps"]) < 6 else END)
    recipes = {}
    exec(examples("applications.md"), recipes)
    print(recipes["run_agent"](builder, "task-1", {"steps": []})["steps"])
