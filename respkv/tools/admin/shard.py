"""`respkv cluster shard`: turns a replicated deployment into a cluster."""

from collections.abc import Callable
from typing import Any

from respkv.tools.admin.formatting import plural, shown
from respkv.tools.admin.members import submit_change
from respkv.tools.admin.membership import MembershipReader
from respkv.tools.admin.partitions import REBUILDS_INDEXES
from respkv.tools.admin.waiting import REQUEST_TIMEOUT_SECONDS, wait
from respkv.tools.remote.client import ErrorReply
from respkv.tools.remote.target import Target

IRREVERSIBLE = "every application will need a Redis Cluster client, and this cannot be undone"
DAY_SECONDS = 86_400  # the nodes keep their counts for this long
REQUESTS_SHOWN = 50
_REQUEST_NAMES = {"psubscribe": "subscriptions to keyspace notifications"}


def plan_sharding(target: Target, is_dry_run: bool, show: Callable[[str], None]) -> dict[str, Any]:
    """Return what the conversion would give, and what would break.

    Raises:
        ErrorReply, Unreachable: the query failed, or this is no dry run and it would be refused.
    """
    report = _check(target)
    report["ok"] = not report["obstacle"]
    if report["sharded"]:
        show("the nodes are already in cluster mode")
        return report
    if not (report["ok"] or is_dry_run):
        raise ErrorReply(report["obstacle"])
    report["warnings"] += _breakage(report) + _blind_spots(report)
    show(
        f"the cluster will have {report['partitions']} partitions, with replication factor "
        f"{report['replication_factor']}"
    )
    if report["watched_seconds"] == DAY_SECONDS and not report["nodes_not_counted"]:
        show("the nodes have watched the requests of the last 24 hours")
    if is_dry_run:
        _show_findings(report, show)
    return report


def begin_sharding(reader: MembershipReader, deadline: float, show: Callable[[str], None]) -> None:
    """Change the mode, and wait until the splits are planned; raises like `submit_change`."""
    submit_change(reader.target, deadline, "SHARD", show=show)
    line = "waiting for the metadata group to plan the splits"
    wait(lambda: "" if _check(reader.best_informed())["sharded"] else line, deadline, show)


def _check(target: Target) -> dict[str, Any]:
    return target.with_timeout(REQUEST_TIMEOUT_SECONDS).call_json(
        "RESPKV.MEMBERS", "SHARD", "CHECK"
    )


def _breakage(report: dict[str, Any]) -> list[str]:
    found = []
    if not report["serves_cluster_clients"]:
        found.append(
            "the nodes do not answer cluster clients yet, so applications cannot change to one "
            "beforehand: run CONFIG SET report-cluster slots"
        )
    if counts := report["cross_slot"]:
        listed = ", ".join(f"{name.upper()} ({count:,})" for name, count in counts.items())
        found.append(
            f"commands across slots will fail. Seen so far: {listed}. Give keys that are "
            "used together one hash tag, and pass a script its keys in KEYS"
        )
    if count := report["clients_in_other_databases"]:
        found.append(f"{plural(count, 'connection')} to a database other than 0 will be closed")
    if count := report["sentinel_requests"]:
        found.append(f"Sentinel clients will fail. Seen so far: {plural(count, 'request')}")
    if count := report["keyspace_subscribers"]:
        found.append(
            f"{plural(count, 'subscriber')} to keyspace notifications will get only the events of "
            "one node's keys: subscribe at every node, or read the change feed"
        )
    if report["has_feed"]:
        found.append(
            "readers of __feed__ will get an error: see docs/change-feed.md for the new streams"
        )
    if report.get("has_indexes"):
        found.append(f"{REBUILDS_INDEXES}. Transactions and scripts can no longer search")
    if report.get("saves_rdb_file"):  # likewise
        found.append(
            "each node's RDB file will have only the keys of its own slots, and a stop will not "
            "write it: save every master, or back up with respkv backup"
        )
    return found


def _blind_spots(report: dict[str, Any]) -> list[str]:
    """Return the reasons why requests of the last day may be missing from the report."""
    found, seconds = [], report["watched_seconds"]
    if count := report["nodes_not_counted"]:
        found.append(f"the commands of {plural(count, 'node')} that did not answer are not counted")
    if seconds < DAY_SECONDS:
        found.append(
            f"requests have been watched for only {_duration(seconds)}, since a restart, a new or "
            "removed node, or CONFIG RESETSTAT. Commands that would break may be missing: check "
            "again once every application and periodic job has run"
        )
    return found


def _duration(seconds: int) -> str:
    for unit, name in ((3600, "hour"), (60, "minute")):
        if seconds >= 2 * unit:
            return plural(seconds // unit, name)
    return plural(seconds, "second")


def _show_requests(requests: list[dict[str, Any]], show: Callable[[str], None]) -> None:
    if requests:
        show("these requests would break:")
    for each in requests[:REQUESTS_SHOWN]:
        name = _REQUEST_NAMES.get(each["command"], each["command"].upper())
        if each["script"]:
            name += f" of {'function' if name == 'FCALL' else 'script'} {each['script']}"
        user = f" by user {shown(each['user'].encode())}" if each["user"] else ""
        show(f"  {name}{user} ({each['count']:,})")
        for example in each["examples"]:
            keys = " and ".join([shown(key.encode()) for key in example["keys"]])
            show(f"    client {example['client'] or 'unknown'}" + f", with {keys}" * bool(keys))
    if len(requests) > REQUESTS_SHOWN:
        show(f"  and {len(requests) - REQUESTS_SHOWN} rarer kinds, which --json lists")


def _show_findings(report: dict[str, Any], show: Callable[[str], None]) -> None:
    for db, keys in report["databases"].items():
        show(f"database {db} has {plural(keys, 'key')}")
    if report.get("serves_cluster_clients"):
        show("cluster clients can connect already; the option report-cluster decides that")
    for warning in report["warnings"]:
        show(f"warning: {warning}")
    _show_requests(report.get("requests", []), show)  # 0.9.0 does not list them
    if report["obstacle"]:
        show(f"it would be refused: {report['obstacle']}")
    elif not report["warnings"]:
        show(
            "nothing was found in that time that would break. Check rarer jobs yourself, and "
            "MOVE, SWAPDB, and SORT with BY or GET, which are not counted"
        )
    show(f"nothing was changed. Without --dry-run, {IRREVERSIBLE}")
