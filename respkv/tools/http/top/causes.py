"""Divides the time of slow requests among its causes.

A node measures a request's execution, and its waits in the inbox. The rest is time in flight, whose
cause may be on another node. It goes to the slow scripts, waits for holders of leases, fsyncs and
commands that overlap it.
"""

from collections import Counter
from itertools import chain, zip_longest
from typing import Any, Final

from respkv.tools.http.overview.model import NodeRow, Overview
from respkv.tools.http.top.tables import ROWS_MAX, Row

MINUTE_MS: Final = 60_000
KEPT_MS: Final = 3_600_000
SYNCS_MAX: Final = 3  # that a request awaits in a row; a busy disk syncs during any longer wait

Reports = list[tuple[NodeRow, dict[bytes, Any]]]  # the replies to RESPKV.TOP
_Request = tuple[int, NodeRow, Any]  # its age in milliseconds, its node, and its row of that reply


def address_of(node: NodeRow) -> str:
    """Return the name under which a node is shown."""
    return f"{node['host']}:{node['port']}"


def slow_requests(overview: Overview, reports: Reports) -> list[Row]:
    """Return the slow requests of the last hour, in the order of `_ranked`."""
    found = [
        (report[b"now-ms"] - request[0], node, request)
        for node, report in reports
        for request in report.get(b"requests", ())
        if report[b"now-ms"] - request[0] < KEPT_MS
    ]
    rows = []
    for age_ms, node, request in _ranked(found)[:ROWS_MAX]:
        _, total_ms, argv, name, peer, *_ = request
        waits = _divided(overview, reports, node, request)
        rows.append({
            "age_seconds": max(age_ms, 0) // 1000, "total_ms": total_ms,
            "cause": next(iter(waits)), "waits_ms": waits, "command": b" ".join(argv),
            "client": (name + b" " + peer).strip(), "node": address_of(node),
        })  # fmt: skip
    return rows


def _ranked(found: list[_Request]) -> list[_Request]:
    """Alternate between the slowest requests of the last minute, and the worst of each minute.

    So neither hides the other in a short table, and the victims of one stall hide no other stall.
    """
    found = sorted(found, key=lambda each: -each[2][1])
    recent = [each for each in found if each[0] <= MINUTE_MS]
    worst: dict[int, _Request] = {}
    for each in found:
        worst.setdefault(each[2][0] // MINUTE_MS, each)
    ranked = chain(*zip_longest(recent, worst.values()), found)
    return list({id(each): each for each in ranked if each is not None}.values())


def _divided(overview: Overview, reports: Reports, own: NodeRow, request: Any) -> dict[str, int]:
    """Return the milliseconds of each cause, largest first. They add up to the request's time."""
    end_ms, total_ms, *_, work_ms, measured = request
    bounds = {reason.decode(): waited_ms for reason, waited_ms in measured}
    scripts, commands, disks = [0], [0], []
    holders: Counter[str] = Counter()
    addresses = {node["id"].encode(): address_of(node) for node in overview["nodes"]}
    for node, report in reports:
        end = end_ms + _offset_ms(node) - _offset_ms(own)
        disks.append(sum(_overlaps(report.get(b"sync-spans"), end, total_ms)[:SYNCS_MAX]))
        for node_id, spans in report.get(b"holder-spans", ()):
            if node_id in addresses:
                holders[f"holder {addresses[node_id]}"] += sum(_overlaps(spans, end, total_ms))
        if node is own or (node["leads"] and len(overview["partitions"]) == 1):
            scripts.append(sum(_overlaps(report.get(b"script-spans"), end, total_ms)))
            commands.append(sum(_overlaps(report.get(b"command-spans"), end, total_ms)))
    executed = bounds.get("execution", 0)
    bounds["script"] = max(max(scripts) - executed, 0)
    # Earlier causes win. A slow script makes writers wait for admission, so it comes first.
    bounds["admission"] = bounds.pop("admission", 0)
    bounds.update(holders.most_common())
    # A quorum leaves out the slowest disks, unless nodes are down.
    followers = max([len(each["followers"]) for each in overview["partitions"]], default=0)
    spare = max(followers // 2 - sum([not node["up"] for node in overview["nodes"]]), 0)
    bounds["disk"] = max(sorted(disks, reverse=True)[spare:], default=0)
    bounds["commands"] = max(max(scripts) + max(commands), work_ms) - executed - bounds["script"]
    bounds["other"] = left = total_ms
    waits = {}
    for cause, bound_ms in bounds.items():
        if bound_ms > 0 and left > 0:
            waits[cause] = min(bound_ms, left)
            left -= bound_ms
    return dict(sorted(waits.items(), key=lambda each: -each[1]))


def _overlaps(spans: list[list[int]] | None, end_ms: int, length_ms: int) -> list[int]:
    start_ms = end_ms - length_ms
    overlaps = [min(end, end_ms) - max(end - ms, start_ms) for end, ms in spans or ()]
    return sorted([each for each in overlaps if each > 0], reverse=True)


def _offset_ms(node: NodeRow) -> int:
    offset = node["clock_offset_ms"] or 0
    return round(offset) if abs(offset) > (node["clock_error_ms"] or 0) else 0
