"""Finds out from INFO whether nodes that are healthy also serve their clients."""

from collections import Counter
from collections.abc import Callable
from typing import Final

from respkv.replication.cluster.info_parser import RECENT_SECONDS, parse_info_value
from respkv.tools.admin.formatting import plural
from respkv.tools.admin.health import Fields, Problem, members_in
from respkv.tools.admin.survey import Survey

CONNECTIONS_ADVICE: Final = (
    "find the application that holds the connections with respkv top, or raise maxclients and the "
    "open-file limit"
)
NEARLY_FULL_SHARE: Final = 0.9  # of maxclients
PAUSE_MS_MIN: Final = 1000  # a shorter one is over before anybody reads of it
HOLDER_WAIT_MS_MIN: Final = 100  # within one second; a holder that fails causes more
_RECENTLY: Final = f"in the last {RECENT_SECONDS} s"
_MORE_MAXMEMORY: Final = (
    "raise it with CONFIG SET maxmemory, or find keys to delete with respkv top"
)
_MEMORY_LIMITS: Final = {
    "maxmemory": ("the data has reached maxmemory", _MORE_MAXMEMORY),
    "memory-limit": (
        "the process has filled its memory limit",
        "raise memory-limit or the container's limit, or find keys to delete with respkv top",
    ),
}
_REFUSALS: Final = {  # the next step for each error
    "OOM": "the error names the limit: raise maxmemory or the memory limit, or delete keys",
    "MISCONF": "free space on the disk, and check the log",
    "BUSY": "the log names the script: stop it with SCRIPT KILL, and make it shorter",
}


def service_problems(survey: Survey) -> list[Problem]:
    """Return the ways in which clients are refused, the most severe first."""
    found: list[Problem] = []

    def report(measure: Callable[[Fields], int], what: str, do: str) -> None:
        found.extend(_finding(survey, measure, what, do))

    for limit, (cause, advice) in _MEMORY_LIMITS.items():
        if nodes := [at for at, each in survey.infos.items() if _limit_reached(each) == limit]:
            what = f"writes are refused on {_names(survey, nodes)}: {cause}"
            found.append({"what": what, "do": advice})
    errors = [code for code in _REFUSALS if not (code == "OOM" and found)]
    for code in errors:
        found += _errors(survey, code, _REFUSALS[code])
    if any([each.get("respkv_importing") == "1" for each in survey.infos.values()]):
        found += _errors(
            survey, "READONLY", "an import is open: finish it, or run respkv import --abort"
        )
    report(
        lambda fields: _paused_ms(fields) >= PAUSE_MS_MIN,
        "writes are paused on {nodes} by CLIENT PAUSE",
        "wait until the pause ends, or run CLIENT UNPAUSE",
    )
    report(
        lambda fields: _recent(fields, "rejected_connections"),
        f"connections were refused on {{nodes}}: {{count:,}} {_RECENTLY}",
        f"{CONNECTIONS_ADVICE}. If clients get DENIED, set a password",
    )
    report(
        lambda fields: _recent(fields, "closed_clients"),
        f"clients were disconnected for their buffers on {{nodes}}: {{count:,}} {_RECENTLY}",
        "the log names them and the limit: let them read faster, or raise that limit",
    )
    return found


def service_warnings(survey: Survey) -> list[Problem]:
    """Return what may hurt clients. Keys are evicted only if maxmemory-policy asks for that."""
    found = _finding(
        survey,
        _is_nearly_full,
        f"connections have reached {NEARLY_FULL_SHARE:.0%} of maxclients on {{nodes}}",
        CONNECTIONS_ADVICE,
    )
    found += _finding(
        survey,
        lambda fields: int(fields.get("respkv_slow_subscribers", 0)),
        "slow subscribers on {nodes} have unread messages, and may be disconnected",
        "find them with respkv top; let them read faster, or raise client-output-buffer-limit",
    )
    found += _slow_holders(survey)
    return found + _finding(
        survey,
        lambda fields: _recent(fields, "evicted_keys"),
        f"keys were evicted at maxmemory on {{nodes}} {_RECENTLY}",
        f"nothing, if this is a cache. Otherwise {_MORE_MAXMEMORY}",
    )


def _slow_holders(survey: Survey) -> list[Problem]:
    peaks_ms: Counter[str] = Counter()
    for fields in survey.infos.values():
        for number, member in members_in(fields).items():
            follower = parse_info_value(fields.get(f"follower_{number}", ""))
            peaks_ms[member["id"]] += int(follower.get("lease_wait_peak_ms", 0))
    return [
        {
            "what": f"{survey.addresses[at]} has delayed writes as the holder of a read lease, "
            f"by up to {min(peak_ms, 1000):,} ms a second {_RECENTLY}",
            "do": "check its CPU and its link to the leader. If it stays slow or is distant, "
            "restart it with read-consistency readindex",
        }
        for at, peak_ms in peaks_ms.most_common()
        if peak_ms >= HOLDER_WAIT_MS_MIN and at in survey.addresses
    ]


def _finding(survey: Survey, measure: Callable[[Fields], int], what: str, do: str) -> list[Problem]:
    """Return one problem if any node measures above 0. `what` may name `nodes`, and their `count`."""
    counts = {at: count for at, fields in survey.infos.items() if (count := measure(fields))}
    what = what.format(nodes=_names(survey, list(counts)), count=sum(counts.values()))
    return [{"what": what, "do": do}] if counts else []


def _errors(survey: Survey, code: str, advice: str) -> list[Problem]:
    counts = {at: count for at, each in survey.infos.items() if (count := _recent(each, code))}
    if not counts:
        return []
    commands, nodes = plural(sum(counts.values()), "command"), _names(survey, list(counts))
    return [{"what": f"{nodes} refused {commands} with {code} {_RECENTLY}", "do": advice}]


def _names(survey: Survey, node_ids: list[str]) -> str:
    return ", ".join(sorted([survey.addresses[at] for at in node_ids]))


def _recent(fields: Fields, name: str) -> int:
    return int(parse_info_value(fields.get("respkv_recent", "")).get(name, 0))


def _leads(fields: Fields) -> bool:
    return fields.get("partitions_led", "0") != "0" and fields.get("loading") != "1"


def _limit_reached(fields: Fields) -> str:
    """Return the memory limit at which a node refuses writes. Only a leader's limits count."""
    if not _leads(fields):
        return ""
    return fields.get("mem_limit_reached", "")


def _paused_ms(fields: Fields) -> int:
    return int(fields.get("paused_timeout_milliseconds", 0))


def _is_nearly_full(fields: Fields) -> bool:
    limit = int(fields.get("maxclients", 0))
    return 0 < NEARLY_FULL_SHARE * limit <= int(fields.get("connected_clients", 0))
