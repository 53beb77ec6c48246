"""Judges nodes by their INFO, in the same way for the probes, `respkv cluster` and HTTP.

Nodes of earlier releases lack most of these fields, and are judged by those that they have.
"""

from typing import Final, TypeAlias

from respkv.cluster.info_parser import parts_of

Fields: TypeAlias = dict[str, str]  # of INFO
Problem: TypeAlias = dict[str, str]  # "what" is wrong, and what to "do"

SECTIONS: Final = ("persistence", "respkv", "partitions")  # of INFO, which hold the fields

_ALARM: Final = "alarm_"
_NOT_READY: Final = {
    "loading": "it is still loading its data",
    "replaying": "it is still loading its data",
    "no_leader": "it knows no leader yet",
    "catching_up": "it is catching up with its leader",
}


def not_ready_reason(fields: Fields) -> str:
    """Return why a node is not ready, as a clause that begins with "it"; empty if it is ready."""
    code = fields.get("not_ready", "loading" if fields.get("loading") == "1" else "")
    return fields.get(_ALARM + code) or _NOT_READY.get(code, code)


def alarms_of(fields: Fields) -> dict[str, str]:
    """Return the texts of a node's alarms by their names."""
    return {
        name.removeprefix(_ALARM): text for name, text in fields.items() if name.startswith(_ALARM)
    }


def node_problems(address: str, fields: Fields) -> list[Problem]:
    """Return what a node that answers reports about itself."""
    found = []
    alarms = alarms_of(fields)
    for name, text in alarms.items():
        what = f"{address} has the alarm {name}: {text}"
        found.append({"what": what, "do": "see that node's log"})
    if fields.get("aof_last_write_status") == "err":
        what = f"{address} takes no writes: its log cannot be written"
        found.append({"what": what, "do": "free space on its disk, and see its log"})
    if fields.get("rdb_last_bgsave_status") == "err":
        what = f"the last snapshot of {address} has failed"
        found.append({"what": what, "do": "see the cause in its log, then run BGSAVE there"})
    reason = not_ready_reason(fields)
    if reason and reason not in alarms.values():
        what = f"{address} is not ready: {reason}"
        found.append({"what": what, "do": "wait; if this lasts, see that node's log"})
    return found


def cluster_problems(infos: dict[str, Fields], addresses: dict[str, str]) -> list[Problem]:
    """Return the problems of the nodes that answer, and the broken links between them.

    Both arguments are by node id.
    """
    found = []
    for node_id, fields in infos.items():
        found += node_problems(addresses[node_id], fields)
    for node_id, fields in infos.items():
        peers = _node_ids(fields, fields.get("unreachable_nodes", ""))
        # A node that is loading has no links yet, and is reported above.
        running = [peer for peer in peers if peer in infos and infos[peer].get("loading") != "1"]
        if running and fields.get("loading") != "1":
            names = ", ".join(addresses[peer] for peer in running)
            what = f"{addresses[node_id]} does not reach {names}"
            found.append({"what": what, "do": "check the network between them, and their logs"})
    return found


def failures_tolerated(infos: dict[str, Fields]) -> int | None:
    """Return how many more nodes may fail, whichever they are, before a partition loses its quorum.

    `infos` holds the nodes that answer, by node id. One that is not ready, or cannot write its log,
    counts as failed. None: no node reports the voters, as none of release 0.2.0 or earlier does.
    """
    healthy = {
        node_id
        for node_id, fields in infos.items()
        if not not_ready_reason(fields) and fields.get("aof_last_write_status") != "err"
    }
    reporting = [node_id for node_id, fields in infos.items() if fields.get("voter_sets")]
    if not reporting:
        return None
    fields = infos[max(reporting, key=healthy.__contains__)]  # the others may be out of date
    spare = [
        len(healthy.intersection(_node_ids(fields, voters))) - (len(voters.split("/")) // 2 + 1)
        for voters in fields["voter_sets"].split(",")
    ]
    return max(0, min(spare))


def tolerance_text(failures: int) -> str:
    """Return the result of `failures_tolerated` as the object of "tolerates"."""
    return f"{failures or 'no'} more node failure{'' if failures == 1 else 's'}"


def _node_ids(fields: Fields, numbers: str) -> list[str]:
    """Return the ids of the members among node numbers such as `1/3`."""
    names = [f"node{number}" for number in numbers.split("/")]
    return [parts_of(fields[name])["id"] for name in names if name in fields]
