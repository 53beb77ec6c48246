"""The verdict on a deployment, which the dashboard, `respkv top` and `respkv cluster` all show.

The tools differ only in how they collect a `Survey`. To add a finding, write a function of the
survey, and add its result to one of the lists in `judge`.
"""

from dataclasses import dataclass
from typing import Final

from respkv.replication.cluster.health import DOWN
from respkv.replication.cluster.repair.status import REPAIRED
from respkv.replication.cluster.takeover import AUTOMATIC, RESTORE, SERVING, TAKEOVER
from respkv.tools.admin.backup_status import (
    BackupStatus,
    backup_problems,
    backup_status,
    backup_warnings,
)
from respkv.tools.admin.check import unreachable_advice
from respkv.tools.admin.formatting import partitions_text
from respkv.tools.admin.health import (
    AT_MAXCLIENTS,
    Problem,
    client_warnings,
    cluster_problems,
    failures_tolerated,
    tolerance_text,
    under_replicated,
    voter_ids,
)
from respkv.tools.admin.operations import operation_lines, repairs_of
from respkv.tools.admin.option_differences import option_differences
from respkv.tools.admin.quorum import quorum_problems
from respkv.tools.admin.service import CONNECTIONS_ADVICE, service_problems, service_warnings
from respkv.tools.admin.survey import Survey

_NO_BACKUP: Final = "the deployment has no backup; respkv backup follow URL starts one"
_ZONE_LOSSES: Final = {
    AUTOMATIC: "the other nodes fail over by themselves, and no acknowledged write is lost",
    SERVING: "clients are still served, but changing the members needs respkv cluster takeover",
    TAKEOVER: "writes stop until you run respkv cluster takeover, which loses none",
    RESTORE: "the deployment must be restored, and the latest writes may be lost",
}


@dataclass
class Verdict:
    """A deployment's state, and all that was found."""

    state: str  # "ok"; "degraded" if there is a problem; "down" if keys are unavailable
    reason: str
    problems: list[Problem]  # the most severe first
    has_faults: bool  # some problem concerns the nodes or the backup, and not only the clients
    warnings: list[Problem]  # they leave the state as it is
    operations: list[str]  # repairs, moves and splits
    notes: list[str]  # what the deployment would survive
    failures_tolerated: int | None
    backup: BackupStatus


def judge(survey: Survey) -> Verdict:
    """Return the verdict."""
    infos = survey.infos.values()
    backup = backup_status(infos)
    faults = _absent_nodes(survey) + cluster_problems(survey.infos, survey.addresses)
    late_backup = backup_problems(backup)
    problems = faults + service_problems(survey) + late_backup
    outage = _outage(survey)
    # A node that refuses this tool may still be healthy, so fault tolerance is unknown.
    tolerated = None if survey.unchecked else failures_tolerated(survey.infos)
    return Verdict(
        state="down" if outage else "degraded" if problems else "ok",
        reason=outage or _reason(survey, problems),
        problems=problems,
        has_faults=bool(faults or late_backup),
        warnings=[
            *service_warnings(survey),
            *option_differences(survey),
            *backup_warnings(backup),
            *client_warnings(infos),
        ],
        operations=operation_lines(infos, survey.addresses),
        notes=_notes(survey, backup, None if outage else tolerated),
        failures_tolerated=tolerated,
        backup=backup,
    )


def _absent_nodes(survey: Survey) -> list[Problem]:
    membership = survey.membership
    problems = quorum_problems(membership) if membership else []
    for node_id in survey.unreachable:
        what = f"{survey.addresses[node_id]} is unreachable"
        do = unreachable_advice(node_id, membership)
        problems.append({"what": f"node {node_id} at {what}" if membership else what, "do": do})
    for node_id, error in survey.unchecked.items():
        if AT_MAXCLIENTS in error:
            what = "refuses connections: it has reached maxclients or the open-file limit"
            do = CONNECTIONS_ADVICE
        else:
            what = f"could not be checked: {error.rstrip('.?')}"
            do = "make sure that the node is running, and accepts this host and these credentials"
        problems.append({"what": f"{survey.addresses[node_id]} {what}", "do": do})
    return problems


def _notes(survey: Survey, backup: BackupStatus, tolerated: int | None) -> list[str]:
    notes = [_NO_BACKUP] if survey.infos and backup.age_seconds is None else []
    if tolerated is not None:
        notes.append(f"the cluster tolerates {tolerance_text(tolerated)}")
    outcomes = (survey.membership or {}).get("zones", {})
    if zones := (survey.membership or {}).get("critical_zones"):
        notes.append(f"the cluster does not survive the loss of host or zone {' or '.join(zones)}")
    return notes + [f"if {zone} is lost, {_ZONE_LOSSES[it]}" for zone, it in outcomes.items()]


def _unreachable_text(survey: Survey) -> str:
    names = [survey.addresses[at] for at in survey.unreachable]
    return f"{', '.join(names)} {'is' if len(names) == 1 else 'are'} unreachable"


def _outage(survey: Survey) -> str:
    """Return why keys are unavailable; empty if all are available."""
    addresses, infos = survey.addresses, survey.infos
    if len(survey.unreachable) == len(addresses):
        return _unreachable_text(survey)
    loading = [addresses[at] for at, fields in infos.items() if fields.get("loading") == "1"]
    if len(addresses) == 1 and loading:
        return "The server is still loading its data"
    if survey.leaderless:
        is_total = len(survey.leaderless) == survey.partitions > 1
        which = (
            f"No leader for {'any partition' if is_total else partitions_text(survey.leaderless)}"
        )
    elif survey.membership and survey.membership["without_majority"]:
        which = "Some partitions have no quorum"
    else:
        return ""
    causes = [_unreachable_text(survey)] if survey.unreachable else []
    for node_id, condition in survey.conditions.items():
        if condition.rank == DOWN:
            causes.append(f"{addresses[node_id]} {condition.description}")
    if loading:  # INFO does not tell a wiped node from one that reads its log
        causes.append(f"loading or waiting to join: {', '.join(loading)}")
    if causes:
        return "; ".join([which, *causes])
    if any([fields.get("unreachable_nodes") for fields in infos.values()]):
        return f"{which}: some nodes cannot reach each other"
    return f"{which}: an election is in progress"


def _reason(survey: Survey, problems: list[Problem]) -> str:
    if survey.unreachable:
        repaired = {each.id for each in repairs_of(survey.infos.values()) if each.state == REPAIRED}
        failed = [at for at, each in survey.conditions.items() if each.has_failed]
        voters = voter_ids(survey.infos) or survey.addresses  # a drained node is none of them
        missed = set(failed + survey.unreachable).intersection(voters) - repaired
        level = "reduced" if missed or under_replicated(survey.infos) else "full"
        return f"{_unreachable_text(survey)}. All keys are available, with {level} redundancy"
    if problems:
        return problems[0]["what"]
    if len(survey.addresses) == 1:
        return "The server is up"
    return f"All {len(survey.addresses)} nodes are up, and every partition has a leader"
