"""Evaluates node health from INFO, for the probes, `respkv cluster` and the HTTP API."""

from collections.abc import Collection
from typing import Any, Final

from respkv.replication.cluster.health import (
    DISK_FULL,
    HEALTHY,
    LOADING,
    RECEIVE,
    UNREACHABLE,
    Condition,
    Health,
    HealthReport,
    condition_of,
)
from respkv.replication.cluster.info_parser import (
    ALARM_PREFIX,
    CLIENT_ADVICE_PREFIX,
    CLIENT_WARNING_PREFIX,
    parse_info_value,
)
from respkv.tools.admin.formatting import plural

type Fields = dict[str, str]  # INFO fields by name
type Problem = dict[str, str]  # "what": the description; "do": the remedy

# The INFO sections that a verdict needs.
SECTIONS: Final = ("clients", "memory", "persistence", "stats", "respkv", "partitions")

AT_MAXCLIENTS: Final = "ERR max number of clients reached"


def _not_ready_code(fields: Fields) -> str:
    return fields.get("not_ready", LOADING if fields.get("loading") == "1" else "")


def not_ready_reason(fields: Fields) -> str:
    """Return why a node is not ready, as a lower-case clause; empty if the node is ready."""
    code = _not_ready_code(fields)
    detail = fields.get("not_ready_detail") or fields.get(ALARM_PREFIX + code)
    condition = condition_of(code)  # a failure has the name of its alarm, which probes may match
    return detail or (code if condition.has_failed else f"the node {condition.description}")


def report_of(fields: Fields) -> HealthReport:
    """Return what a node says of its health. RESPKV.PROBE lists no conditions."""
    disk = DISK_FULL if fields.get("aof_last_write_status") == "err" else ""
    names = fields.get("conditions", f"{_not_ready_code(fields)}/{disk}")
    return HealthReport(names.replace("/", " ").split(), _numbers(fields, "unreachable_nodes"))


def member_condition(member: dict[str, Any]) -> Condition:
    """Return the condition of a row of RESPKV.MEMBERS."""
    return condition_of(member["condition"] if member["up"] else UNREACHABLE)


def state_words(member: dict[str, Any]) -> list[str]:
    """Return `down` or a member's condition, unless it is healthy."""
    name = member_condition(member).name
    return [] if name == HEALTHY.name else ["down" if name == UNREACHABLE else name]


def _health_of(infos: dict[str, Fields]) -> tuple[Health, dict[str, int]]:
    """Return the health of the responding members, and their numbers by node id."""
    fields = best_informed(infos.values(), "voter_sets")
    numbers = {each["id"]: number for number, each in members_in(fields).items()}
    reports = {number: report_of(infos[at]) for at, number in numbers.items() if at in infos}
    return Health(reports, _numbers(fields, "unstable_nodes")), numbers


def conditions_of(infos: dict[str, Fields]) -> dict[str, Condition]:
    """Return the condition of each responding node, by node id."""
    health, numbers = _health_of(infos)
    return {
        at: health.of(numbers[at]) if at in numbers else condition_of(*report_of(each).conditions)
        for at, each in infos.items()
    }


def members_in(fields: Fields) -> dict[int, dict[str, str]]:
    """Return the members that a node lists, by number."""
    names = [name for name in fields if name.startswith("node") and name[4:].isdigit()]
    return {int(name[4:]): parse_info_value(fields[name]) for name in names}


def _numbers(fields: Fields, name: str) -> list[int]:
    return [int(number) for number in fields.get(name, "").split("/") if number]


def alarms_of(fields: Fields) -> dict[str, str]:
    """Return the messages of a node's active alarms, by alarm name."""
    return {
        name.removeprefix(ALARM_PREFIX): text
        for name, text in fields.items()
        if name.startswith(ALARM_PREFIX)
    }


def node_problems(address: str, fields: Fields) -> list[Problem]:
    """Return the problems that a node reports about itself in INFO."""
    alarms, names = alarms_of(fields), report_of(fields).conditions
    condition, reason = condition_of(*names), not_ready_reason(fields)
    advice = {
        f"{address} raised alarm {name}: {text}": "check that node's log"
        for name, text in alarms.items()
    }
    if fields.get("aof_last_write_status") == "err":
        description = f"{address} refuses writes: it cannot write to its WAL"
        advice[description] = "free space on its disk, and check its log"
    if fields.get("rdb_last_bgsave_status") == "err":
        description = f"the last checkpoint or save of {address} failed"
        advice[description] = "find the cause in that node's log, then run BGSAVE"
    if reason and reason not in alarms.values():
        advice[f"{address} is not ready: {reason}"] = condition.advice
    if names and not advice:
        advice[f"{address} {condition.description}"] = condition.advice
    return [{"what": what, "do": do} for what, do in advice.items()]


def cluster_problems(infos: dict[str, Fields], addresses: dict[str, str]) -> list[Problem]:
    """Return the problems of the responding nodes, including broken links between them.

    Both arguments are keyed by node id.
    """
    problems = []
    for node_id, fields in infos.items():
        if not _is_joining(node_id, infos):
            problems += node_problems(addresses[node_id], fields)
    if count := under_replicated(infos):
        problems.append(
            {
                "what": f"{plural(count, 'partition')} {'is' if count == 1 else 'are'} under-replicated",
                "do": "stop no node until the replicas are rebuilt; if one is down, start it",
            }
        )
    for node_id, fields in infos.items():
        peers = node_ids(fields, fields.get("unreachable_nodes", ""))
        # A node that is loading has no links yet, and is reported above.
        running = [peer for peer in peers if peer in infos and infos[peer].get("loading") != "1"]
        if running and fields.get("loading") != "1" and not _is_joining(node_id, infos):
            names = ", ".join(addresses[peer] for peer in running)
            description = f"{addresses[node_id]} cannot reach {names}"
            problems.append(
                {"what": description, "do": "check the network between them, and their logs"}
            )
    return problems


def _is_joining(node_id: str, infos: dict[str, Fields]) -> bool:
    """Return whether a node is unready only because it has yet to get its first replica."""
    own, best = infos[node_id], best_informed(infos.values(), "voter_sets")
    names = report_of(own).conditions
    if not (names and int(best.get("moving_partitions", 0))) or alarms_of(own):
        return False
    is_starting = own.get("loading") == "1" or condition_of(*names).abilities == RECEIVE
    return is_starting and node_id not in voter_ids(infos)


def voter_ids(infos: dict[str, Fields]) -> list[str]:
    """Return the ids of the nodes that vote in some partition; none if no node reports them."""
    best = best_informed(infos.values(), "voter_sets")
    return node_ids(best, best.get("voter_sets", "").replace(",", "/"))


def under_replicated(infos: dict[str, Fields]) -> int:
    """Return how many partitions have fewer replicas than the replication factor."""
    return int(best_informed(infos.values()).get("under_replicated_partitions", 0))


def client_warnings(infos: Collection[Fields]) -> list[Problem]:
    """Return the nodes' warnings about client libraries, without repeats."""
    advice = {
        text: fields[name.replace(CLIENT_WARNING_PREFIX, CLIENT_ADVICE_PREFIX)]
        for fields in infos
        for name, text in fields.items()
        if name.startswith(CLIENT_WARNING_PREFIX)
    }
    return [{"what": what, "do": do} for what, do in advice.items()]


def failures_tolerated(infos: dict[str, Fields]) -> int | None:
    """Return how many more arbitrary nodes may fail before some partition loses its quorum.

    `infos` holds the INFO fields of the responding nodes, by node id. The result is None if no node
    reports the voter sets.
    """
    fields = best_informed(infos.values(), "voter_sets")
    if not fields:
        return None
    sets = [list(map(int, voters.split("/"))) for voters in fields["voter_sets"].split(",")]
    return _health_of(infos)[0].failures_tolerated(sets)


def tolerance_text(failures: int) -> str:
    """Format the result of `failures_tolerated` to follow the word "tolerates"."""
    return f"{failures or 'no'} more node failure{'' if failures == 1 else 's'}"


def node_ids(fields: Fields, numbers: str) -> list[str]:
    """Map a list of node numbers, such as `1/3`, to node ids; skip numbers of non-members."""
    names = [f"node{number}" for number in numbers.split("/")]
    return [parse_info_value(fields[name])["id"] for name in names if name in fields]


def best_informed(infos: Collection[Fields], field: str = "splits_left") -> Fields:
    """Of the nodes that report `field`, prefer a healthy one: any other may be out of date."""
    return min([each for each in infos if each.get(field)], key=doubt, default={})


def doubt(fields: Fields) -> tuple[bool, int]:
    """Return a sort key by which the nodes that may be out of date come last."""
    report = report_of(fields)
    return bool(report.conditions), len(report.unreached)
