"""Surveys all reachable nodes of a cluster in parallel, for the commands of `respkv cluster`."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from respkv.replication.cluster.info_parser import parse_cluster_nodes, parse_info
from respkv.tools.admin.health import SECTIONS, Fields
from respkv.tools.admin.option_differences import read_options
from respkv.tools.admin.survey import Survey
from respkv.tools.remote.client import ErrorReply, Unreachable
from respkv.tools.remote.target import Target


def survey_cluster(target: Target, with_options: bool = False) -> Survey:
    """Query `target` and every node that it reports as up.

    Raises:
        ErrorReply, Unreachable: `target` did not return the node list.
    """
    with target.connect() as client:
        members = parse_cluster_nodes(str(client.cluster("NODES")))
    addresses = {node["id"]: f"{node['host']}:{node['port']}" for node in members}
    targets = {
        node["id"]: target
        if node["asked"]
        else target.peer(node["host"] or target.host, node["port"])
        for node in members
        if node["up"]
    }
    survey = survey_nodes(addresses, targets, with_options)
    with suppress(ErrorReply):  # a node that is loading
        survey.membership = target.call_json("RESPKV.MEMBERS")
    return survey


def survey_nodes(
    addresses: dict[str, str], targets: dict[str, Target], with_options: bool
) -> Survey:
    """Query nodes that are known to run. Both mappings are by node id."""

    def ask(node: Target) -> tuple[Fields, dict[str, str]] | str:
        try:
            with node.connect() as client:
                fields = parse_info(client.call_text("INFO", *SECTIONS))
                return fields, read_options(client) if with_options else {}
        except (ErrorReply, Unreachable) as error:
            return str(error)

    survey = Survey(addresses, {})
    with ThreadPoolExecutor(max(1, len(targets))) as pool:
        for node_id, result in zip(targets, pool.map(ask, targets.values()), strict=True):
            if isinstance(result, str):
                survey.unchecked[node_id] = result
            else:
                survey.infos[node_id], survey.options[node_id] = result
    return survey
