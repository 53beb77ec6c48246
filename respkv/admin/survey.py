"""Asks all reachable nodes of a cluster for their health at once."""

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from respkv.admin.client import Refused, Unreachable
from respkv.admin.health import SECTIONS, Fields, Problem, cluster_problems, failures_tolerated
from respkv.admin.target import Target
from respkv.cluster.info_parser import fields_told, nodes_told


@dataclass
class Survey:
    """`problems` leaves out the nodes that the first node already reports as unreachable."""

    problems: list[Problem]
    failures_tolerated: int | None


def survey(target: Target) -> Survey:
    """Ask `target`, and every node that it reaches.

    Raises:
        Refused, Unreachable: `target` does not list the nodes.
    """
    with target.connect() as client:
        nodes = [node for node in nodes_told(str(client.cluster("NODES"))) if node["up"]]
    addresses = {node["id"]: f"{node['host']}:{node['port']}" for node in nodes}
    targets = [
        target if node["asked"] else target.another(node["host"] or target.host, node["port"])
        for node in nodes
    ]
    with ThreadPoolExecutor(max(1, len(targets))) as pool:
        answers = dict(zip(addresses, pool.map(_info, targets), strict=True))
    infos = {node_id: answer for node_id, answer in answers.items() if isinstance(answer, dict)}
    unchecked = [
        {
            "what": f"{addresses[node_id]} could not be checked: {str(answer).rstrip('.?')}",
            "do": "make sure that it runs, and accepts this machine and these credentials",
        }
        for node_id, answer in answers.items()
        if node_id not in infos
    ]
    # A node that refuses this tool may well be healthy.
    is_unknown = any(isinstance(answer, Refused) for answer in answers.values())
    tolerated = None if is_unknown else failures_tolerated(infos)
    return Survey(unchecked + cluster_problems(infos, addresses), tolerated)


def _info(node: Target) -> Fields | Refused | Unreachable:
    try:
        with node.connect() as client:
            return fields_told(client.text("INFO", *SECTIONS))
    except (Refused, Unreachable) as error:
        return error
